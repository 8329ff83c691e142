package pki

import (
	"crypto/x509"
	"slices"

	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// A caOrder lists the key IDs of the CAs that a node trusts, starting with the signing CA.
// Operators rotate the secret one host at a time, so the lists of nodes differ for a while. A node
// without the secret must follow the nodes that are furthest along in the rotation.
type caOrder []string

func (c *Credentials) caOrder() (s caOrder) {
	for _, a := range c.Authorities {
		s = append(s, string(a.SubjectKeyId))
	}
	return s
}

// hasCA reports whether the node trusts the CA with the given fingerprint.
func (c *Credentials) hasCA(fingerprint string) bool {
	return slices.ContainsFunc(c.Authorities, func(a *x509.Certificate) bool { return Fingerprint(a) == fingerprint })
}

// HasSameCAs reports whether both credentials trust the same CAs in the same order.
func (c *Credentials) HasSameCAs(other *Credentials) bool {
	sameKey := func(a, b *x509.Certificate) bool { return Fingerprint(a) == Fingerprint(b) }
	return c == other || slices.EqualFunc(c.Authorities, other.Authorities, sameKey)
}

// CatchUpWith triggers a renewal if a verified peer is further along in a rotation. The renewal that its handshake has
// triggered may have reached only voters that were not.
func (k *Keeper) CatchUpWith(p Peer) {
	if _, enrolled := k.source.(*enrolledSource); !enrolled {
		return
	}
	if theirs := caOrderOf(p.Chain); len(theirs) > 0 && k.Current().caOrder().olderThan(theirs) {
		wake.TrySend(k.stale, struct{}{})
	}
}

// caOrderOf extracts the issuer's caOrder from a chain that Authorities.Issue created.
func caOrderOf(chain []*x509.Certificate) (s caOrder) {
	for _, cert := range chain[:len(chain)-1] {
		s = append(s, string(cert.AuthorityKeyId))
	}
	return s
}

// olderThan reports whether the receiver belongs to an earlier stage of a CA rotation than the
// argument. The stages are, in order: the old CA alone, the new CA followed by the old one, and the
// new CA alone.
func (s caOrder) olderThan(other caOrder) bool {
	if s[0] == other[0] {
		return len(s) > len(other)
	}
	return slices.Contains(other, s[0]) && !slices.Contains(s, other[0])
}
