package pki

import (
	"crypto/x509"
	"slices"
)

// A succession names the authorities that a node trusts, by their keys; the first one signs. A secret is replaced host by
// host, so nodes differ in it for a while, and one without the secret must follow those that are furthest.
type succession []string

func (c *Credentials) succession() (s succession) {
	for _, a := range c.Authorities {
		s = append(s, string(a.SubjectKeyId))
	}
	return s
}

// shownBy reads the succession from a chain that Authorities.Issue has made.
func shownBy(chain []*x509.Certificate) (s succession) {
	for _, cert := range chain[:len(chain)-1] {
		s = append(s, string(cert.AuthorityKeyId))
	}
	return s
}

// behind reports whether s comes before another one, when a new secret is put in front and the old one taken out later.
func (s succession) behind(other succession) bool {
	if s[0] == other[0] {
		return len(s) > len(other)
	}
	return slices.Contains(other, s[0]) && !slices.Contains(s, other[0])
}
