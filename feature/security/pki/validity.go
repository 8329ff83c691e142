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

var (
	// backdated is the NotBefore of an Authority and of the certificates that it issues for HTTPS. Clients
	// cannot take the time from the home site as nodes do, and their hosts may start in 1970.
	backdated = time.Unix(0, 0).UTC()
	// caStart is the real start of every Authority. It keeps a voter from running in 1970.
	caStart = time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC)
)

// startOf returns the time from which nodes accept a certificate. They ignore the backdating, because a
// certificate from the future shows them that a clock is wrong.
func startOf(cert *x509.Certificate) time.Time {
	if cert.Issuer.CommonName != caName || !cert.NotBefore.Equal(backdated) {
		return cert.NotBefore
	}
	if start, err := time.Parse(time.RFC3339, enrollmentValues(cert).Get("start")); err == nil {
		return start
	}
	return caStart
}

// lifetimeOf returns how long nodes accept a certificate.
func lifetimeOf(cert *x509.Certificate) time.Duration { return cert.NotAfter.Sub(startOf(cert)) }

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
	paths, err := undated(leaf).Verify(x509.VerifyOptions{
		Roots:         pool(t.Authorities),
		Intermediates: pool(chain[1:]),
		CurrentTime:   now,
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
	if err != nil {
		return best, explain(leaf, err)
	}
	if paths = slices.DeleteFunc(paths, t.revoked); len(paths) == 0 {
		return best, fmt.Errorf("the certificate of %s was revoked by its CA", subjectName(leaf))
	}

	for i, path := range paths {
		v := validity{startOf(leaf), leaf.NotAfter}
		for _, copied := range path[1:] {
			c := originals[copied]
			if start := startOf(c); start.After(v.from) {
				v.from = start
			}
			if c.NotAfter.Before(v.until) {
				v.until = c.NotAfter
			}
		}
		valid := v.contains(now)
		better := (valid && !best.contains(now)) || (valid == best.contains(now) && v.until.After(best.until))
		if i == 0 || better {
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
	if (e.expired && e.until.Before(e.leaf.NotAfter)) || (!e.expired && e.from.After(startOf(e.leaf))) {
		subject = "the CA of " + subject
	}
	if e.expired {
		return fmt.Sprintf("%s has expired: it was valid until %s, which has passed by the clock that this node uses",
			subject, e.until.UTC().Format(time.RFC3339))
	}
	return fmt.Sprintf("%s is not yet valid: it is valid from %s, so the clock of this host or of the issuer is probably wrong",
		subject, e.from.UTC().Format(time.RFC3339))
}
