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
	// valid is the validity of the chain from the certificate to a trusted CA.
	valid validity
	// secrets is the text of the cluster secrets, if this node issued the certificate itself.
	secrets []byte
	// outdatedToken is the ID of the node's join token, if the node has stopped trusting the token's CA.
	outdatedToken string
}

// newCredentials returns credentials after checking that key matches the leaf of chain, and that
// the chain is valid under trust.
func newCredentials(chain [][]byte, key crypto.PrivateKey, trust *Trust, now time.Time) (*Credentials, error) {
	c, err := newUndatedCredentials(chain, key, trust, now)
	if err == nil {
		err = c.checkDates(now)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// newUndatedCredentials is like newCredentials, but also accepts a chain that has expired or is not
// yet valid.
func newUndatedCredentials(chain [][]byte, key crypto.PrivateKey, trust *Trust, now time.Time) (*Credentials, error) {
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
	if c.valid, err = trust.validityOf(parsed, x509.ExtKeyUsageAny, now); err != nil {
		return nil, err
	}
	return c, nil
}

// Expires returns the time at which the certificate, or a certificate that it depends on, expires.
func (c *Credentials) Expires() time.Time { return c.valid.until }

// checkDates returns an error if the certificate has expired or is not yet valid at the time now.
func (c *Credentials) checkDates(now time.Time) error {
	return c.valid.checkDates(c.Certificate.Leaf, now)
}

// renewAt returns the time at which two thirds of the validity period have passed.
func (c *Credentials) renewAt() time.Time {
	return c.Expires().Add(-c.Expires().Sub(startOf(c.Certificate.Leaf)) / 3)
}

// missingHosts returns those of the given DNS names and IP addresses that the certificate does not list.
func (c *Credentials) missingHosts(hosts []string) []string {
	leaf := c.Certificate.Leaf
	return slices.DeleteFunc(slices.Clone(hosts), func(host string) bool {
		return host == "" || slices.Contains(leaf.DNSNames, host) || slices.ContainsFunc(leaf.IPAddresses, net.ParseIP(host).Equal)
	})
}

// verify checks that chain leads to a trusted CA and is valid at the time now, for any key usage.
func (t *Trust) verify(chain []*x509.Certificate, now time.Time) error {
	_, err := t.Verify(chain, x509.ExtKeyUsageAny, now)
	return err
}

var errUntrustedCA = errors.New("an untrusted CA")

// explain turns a verification error into a message that names the certificate's owner and the
// problem.
func explain(leaf *x509.Certificate, err error) error {
	if errors.As(err, new(x509.UnknownAuthorityError)) {
		return fmt.Errorf("the certificate of %s was issued by %w: %s", subjectName(leaf), errUntrustedCA, leaf.Issuer)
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
