package pki

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// validity is the period in which every certificate on a path to a trusted CA is valid. It is empty
// if their periods do not overlap.
type validity struct{ from, until time.Time }

func (v validity) contains(t time.Time) bool { return !t.Before(v.from) && !t.After(v.until) }

// validityOf verifies a chain in every respect but its dates, and returns its validity. If there are
// several paths to a CA, it prefers one that is valid at the time now, and then the one that expires last.
func (t *Trust) validityOf(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (best validity, err error) {
	// Package x509 cannot skip the dates. It verifies signatures on the encoded certificates, so it
	// accepts copies whose parsed dates have been changed.
	originals := map[*x509.Certificate]*x509.Certificate{}
	undated := func(c *x509.Certificate) *x509.Certificate {
		copied := *c
		copied.NotBefore, copied.NotAfter, originals[&copied] = now, now, c
		return &copied
	}
	pool := func(list []*x509.Certificate) *x509.CertPool {
		p := x509.NewCertPool()
		for _, c := range list {
			p.AddCert(undated(c))
		}
		return p
	}
	leaf := chain[0]
	paths, err := undated(leaf).Verify(x509.VerifyOptions{Roots: pool(t.Authorities), Intermediates: pool(chain[1:]), CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{usage}})
	if err != nil {
		return best, explain(leaf, err)
	}
	if paths = slices.DeleteFunc(paths, t.revoked); len(paths) == 0 {
		return best, fmt.Errorf("the certificate of %s was revoked by its CA", subjectName(leaf))
	}
	for i, path := range paths {
		v := validity{leaf.NotBefore, leaf.NotAfter}
		for _, copied := range path[1:] {
			c := originals[copied]
			if c.NotBefore.After(v.from) {
				v.from = c.NotBefore
			}
			if c.NotAfter.Before(v.until) {
				v.until = c.NotAfter
			}
		}
		if valid := v.contains(now); i == 0 || valid && !best.contains(now) || valid == best.contains(now) && v.until.After(best.until) {
			best = v
		}
	}
	return best, nil
}

// A datesError means that a certificate is correct in every respect but its dates, or those of its CA.
type datesError struct {
	leaf *x509.Certificate
	validity
	// expired is false if the certificate is not yet valid.
	expired bool
}

// IsMisdated reports whether err means that a certificate has expired or is not yet valid.
func IsMisdated(err error) bool { return errors.As(err, new(*datesError)) }

// checkDates returns a *datesError unless v, which is the validity of leaf, contains the time now.
func (v validity) checkDates(leaf *x509.Certificate, now time.Time) error {
	if v.contains(now) {
		return nil
	}
	return &datesError{leaf: leaf, validity: v, expired: now.After(v.until)}
}

// Error implements error. The text does not change as time passes, so that it is logged only once.
func (e *datesError) Error() string {
	subject := "the certificate of " + subjectName(e.leaf)
	if e.expired && e.until.Before(e.leaf.NotAfter) || !e.expired && e.from.After(e.leaf.NotBefore) {
		subject = "the CA of " + subject
	}
	if e.expired {
		return fmt.Sprintf("%s has expired: it was valid until %s, which has passed by the clock that this node uses", subject, e.until.UTC().Format(time.RFC3339))
	}
	return fmt.Sprintf("%s is not yet valid: it is valid from %s, so the clock of this host or of the issuer is probably wrong", subject, e.from.UTC().Format(time.RFC3339))
}
