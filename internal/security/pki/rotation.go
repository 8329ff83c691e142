package pki

import (
	"crypto/x509"
	"slices"
)

// A caOrder names the authorities that a node trusts, by their keys; the first one signs. A secret is replaced host by
// host, so nodes differ in it for a while, and one without the secret must follow those that are furthest.
type caOrder []string

func (c *Credentials) caOrder() (s caOrder) {
	for _, a := range c.Authorities {
		s = append(s, string(a.SubjectKeyId))
	}
	return s
}

// caOrderOf reads the succession from a chain that Authorities.Issue has made.
func caOrderOf(chain []*x509.Certificate) (s caOrder) {
	for _, cert := range chain[:len(chain)-1] {
		s = append(s, string(cert.AuthorityKeyId))
	}
	return s
}

// olderThan reports whether s comes before another one, when a new secret is put in front and the old one taken out later.
func (s caOrder) olderThan(other caOrder) bool {
	if s[0] == other[0] {
		return len(s) > len(other)
	}
	return slices.Contains(other, s[0]) && !slices.Contains(s, other[0])
}
