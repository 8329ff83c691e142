package pki

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"
)

// Credentials holds a node's certificate and private key, and the CAs that it trusts. Credentials
// are immutable; a renewal replaces them.
type Credentials struct {
	Certificate tls.Certificate
	// Name is the node identity in the certificate.
	Name Name
	*Trust
	// expires is the earliest expiry time in the chain from the certificate to a trusted CA.
	expires time.Time
	// secrets is the text of the cluster secrets, if this node issued the certificate itself.
	secrets []byte
}

// newCredentials returns credentials after checking that key matches the leaf of chain, and that
// the chain is valid under trust.
func newCredentials(chain [][]byte, key crypto.PrivateKey, trust *Trust, now time.Time) (*Credentials, error) {
	c := &Credentials{Certificate: tls.Certificate{Certificate: chain, PrivateKey: key}, Trust: trust}
	if len(chain) == 0 {
		return nil, errors.New("no certificate found")
	}
	parsed, err := parseDER(chain)
	if err != nil {
		return nil, err
	}
	leaf := parsed[0]
	c.Certificate.Leaf = leaf
	if public, ok := leaf.PublicKey.(interface{ Equal(crypto.PublicKey) bool }); ok {
		if signer, ok := key.(crypto.Signer); !ok || !public.Equal(signer.Public()) {
			return nil, errors.New("the private key does not match the certificate")
		}
	}
	if c.Name, err = NameOf(leaf); err != nil {
		return nil, err
	}
	if c.expires, err = trust.Verify(parsed, x509.ExtKeyUsageAny, now); err != nil {
		return nil, err
	}
	return c, nil
}

// Expires returns the time at which the certificate, or a certificate that it depends on, expires.
func (c *Credentials) Expires() time.Time { return c.expires }

// renewAt returns the time at which two thirds of the validity period have passed.
func (c *Credentials) renewAt() time.Time {
	return c.expires.Add(-c.expires.Sub(c.Certificate.Leaf.NotBefore) / 3)
}

// coversHosts reports whether the certificate lists all of the given DNS names and IP addresses.
func (c *Credentials) coversHosts(hosts []string) bool {
	leaf := c.Certificate.Leaf
	for _, host := range hosts {
		if host != "" && !slices.Contains(leaf.DNSNames, host) && !slices.ContainsFunc(leaf.IPAddresses, net.ParseIP(host).Equal) {
			return false
		}
	}
	return true
}

// verify checks that chain leads to a trusted CA and is valid at the time now, for any key usage.
func (t *Trust) verify(chain []*x509.Certificate, now time.Time) error {
	_, err := t.Verify(chain, x509.ExtKeyUsageAny, now)
	return err
}

// explain turns a verification error into a message that names the certificate's owner and the
// problem.
func explain(leaf *x509.Certificate, err error) error {
	var invalid x509.CertificateInvalidError
	var unknown x509.UnknownAuthorityError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("the certificate of %s has expired or is not yet valid: it is valid from %s to %s", subjectName(leaf), leaf.NotBefore.Format(time.RFC3339), leaf.NotAfter.Format(time.RFC3339))
	case errors.As(err, &unknown):
		return fmt.Errorf("the certificate of %s was issued by an untrusted CA: %s", subjectName(leaf), leaf.Issuer)
	}
	return fmt.Errorf("cannot verify the certificate of %s: %w", subjectName(leaf), err)
}

func subjectName(leaf *x509.Certificate) string {
	if n, err := NameOf(leaf); err == nil {
		return n.Node
	}
	return leaf.Subject.String()
}

// parseCertificates parses all certificates in PEM data. It returns an error if there are none.
func parseCertificates(b []byte) ([]*x509.Certificate, error) {
	var ders [][]byte
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			ders = append(ders, block.Bytes)
		}
	}
	if len(ders) == 0 {
		return nil, errors.New("it contains no PEM certificate")
	}
	return parseDER(ders)
}

// parseDER parses a list of DER-encoded certificates.
func parseDER(ders [][]byte) (list []*x509.Certificate, err error) {
	for _, der := range ders {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			return nil, err
		}
		list = append(list, cert)
	}
	return list, nil
}

// EncodeCertificates returns the PEM encoding of the certificates.
func EncodeCertificates(list []*x509.Certificate) (b []byte) {
	for _, c := range list {
		b = append(b, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: c.Raw})...)
	}
	return b
}
