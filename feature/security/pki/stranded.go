package pki

import (
	"crypto/tls"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A node that has missed a CA rotation rejects the voters before they see its certificate. It shows the
// certificate when it asks for the time, and this file records that for the operator. Such a certificate
// cannot be verified, so the record must never grant anything.

// strandedMemory is how long a node stays listed. It asks about once in each refreshPeriod.
const strandedMemory = 3 * refreshPeriod

// A strandedNode is a known node that has shown a certificate with which it can neither connect nor renew.
type strandedNode struct {
	seen       time.Time
	rejectedBy *Credentials
	problem    string
}

// noteStranded records whether the peer of a request for the time is stranded, and logs when it becomes so.
func (k *Keeper) noteStranded(cs tls.ConnectionState) {
	if len(cs.PeerCertificates) == 0 {
		return
	}
	name, err := NameOf(cs.PeerCertificates[0])
	if err != nil {
		return
	}
	n, files := strandedNode{seen: time.Now(), rejectedBy: k.Current()}, k.cfg.CertFile != ""
	err = n.rejectedBy.verify(cs.PeerCertificates, k.Now())
	switch dates, _ := errors.AsType[*datesError](err); {
	case !files && errors.Is(err, errUntrustedCA) && k.cfg.isMember(name.Node):
		n.problem = command.RetiredCA + ": " + command.RetiredCARemedy
	case files && dates != nil && dates.expired:
		n.problem = "its certificate has expired: replace its certificate files"
	default:
		return
	}
	if k.StrandedProblem(name.Node) == "" {
		k.cfg.Log.Warn("a node cannot connect", "node", name.Node, "because", n.problem)
	}
	k.stranded.Store(name.Node, n)
}

// StrandedProblem returns why a node cannot connect, or "" if it is not known to be stranded. node is the
// ID or the name in its certificate.
func (k *Keeper) StrandedProblem(node string) string {
	stored, _ := k.stranded.Load(node)
	if n, ok := stored.(strandedNode); ok && n.rejectedBy == k.Current() && time.Since(n.seen) < strandedMemory {
		return n.problem
	}
	return ""
}

// withRetiredCA returns the value of command.TLSState.WithRetiredCA.
func (k *Keeper) withRetiredCA() (names []string) {
	if k.cfg.CertFile != "" {
		return nil
	}
	for id := range k.stranded.Range {
		if k.StrandedProblem(id.(string)) != "" {
			names = append(names, command.NameOfID(id.(string)))
		}
	}
	slices.Sort(names)
	return names
}
