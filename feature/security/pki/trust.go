package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/tlsfiles"
)

// Trust is a set of trusted CAs and their certificate revocation lists. It is immutable.
type Trust struct {
	// Authorities are the trusted CAs.
	Authorities []*x509.Certificate
	roots       *x509.CertPool
	revocations []*x509.RevocationList
}

func newTrust(authorities []*x509.Certificate) *Trust {
	t := &Trust{Authorities: authorities, roots: x509.NewCertPool()}
	for _, a := range authorities {
		t.roots.AddCert(a)
	}
	return t
}

// ParseTrust reads a PEM bundle of CA certificates and, optionally, revocation lists. It fails if any block is unreadable.
func ParseTrust(bundle []byte) (*Trust, error) {
	if err := tlsfiles.CheckPEM(bundle); err != nil {
		return nil, err
	}
	authorities, err := parseCertificates(bundle)
	if err != nil {
		return nil, err
	}
	t := newTrust(authorities)
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "X509 CRL" {
			continue
		}
		list, err := x509.ParseRevocationList(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("invalid revocation list (version 2 is required): %w", err)
		}
		t.revocations = append(t.revocations, list)
	}
	return t, nil
}

// Pool returns the trusted CAs. The caller must not modify it.
func (t *Trust) Pool() *x509.CertPool { return t.roots }

// Verify checks that chain[0] is currently valid for the given key usage, is not revoked, and leads
// to a trusted CA through the rest of the chain. The current time is passed as now. Verify returns
// the time at which the path to the CA expires, or the latest such time if there are several paths.
func (t *Trust) Verify(chain []*x509.Certificate, usage x509.ExtKeyUsage, now time.Time) (expires time.Time, err error) {
	v, err := t.validityOf(chain, usage, now)
	if err == nil {
		err = v.checkDates(chain[0], now)
	}
	if err != nil {
		return time.Time{}, err
	}
	return v.until, nil
}

// revoked reports whether any certificate in path is on its issuer's revocation list. The lists
// come from the same file as the CAs and are equally trusted, so their signatures and dates are not
// checked.
func (t *Trust) revoked(path []*x509.Certificate) bool {
	for _, list := range t.revocations {
		for _, cert := range path {
			otherKey := len(list.AuthorityKeyId) > 0 && len(cert.AuthorityKeyId) > 0 && !bytes.Equal(list.AuthorityKeyId, cert.AuthorityKeyId)
			if otherKey || !bytes.Equal(list.RawIssuer, cert.RawIssuer) {
				continue
			}
			for _, entry := range list.RevokedCertificateEntries {
				if entry.SerialNumber.Cmp(cert.SerialNumber) == 0 {
					return true
				}
			}
		}
	}
	return false
}

// A Peer is the certificate chain that the other side of an open connection has presented. It is not safe for
// concurrent use.
type Peer struct {
	Chain []*x509.Certificate
	Usage x509.ExtKeyUsage

	verifiedBy *Trust
	expires    time.Time
}

// Check returns an error if the peer's certificate chain is no longer valid. It verifies signatures
// only when t has changed or the chain has expired, so it is cheap to call for every connection
// every second.
func (p *Peer) Check(t *Trust, now time.Time) (err error) {
	if t != p.verifiedBy || now.After(p.expires) {
		p.verifiedBy = t
		p.expires, err = t.Verify(p.Chain, p.Usage, now)
	}
	return err
}

// checkServesHTTPS reports why HTTPS clients would reject a certificate, or nil.
func checkServesHTTPS(c *Credentials) error {
	leaf := c.Certificate.Leaf
	restricted := len(leaf.ExtKeyUsage)+len(leaf.UnknownExtKeyUsage) > 0
	switch {
	case restricted && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageServerAuth) && !slices.Contains(leaf.ExtKeyUsage, x509.ExtKeyUsageAny):
		return errors.New("HTTPS clients will reject the certificate: its extended key usage lacks serverAuth")
	case len(leaf.DNSNames)+len(leaf.IPAddresses) == 0:
		return errors.New("HTTPS clients will reject the certificate: its subject alternative names include no DNS name or IP address")
	}
	return nil
}
