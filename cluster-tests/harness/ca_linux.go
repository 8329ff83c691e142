package harness

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"time"
)

// NewIssuer creates a CA outside the cluster and returns a function that issues certificates. Like
// cert-manager, the function returns the files of a Kubernetes Secret, by name.
func (c *Cluster) NewIssuer(life time.Duration) func(uri string, hosts ...string) map[string]string {
	issue := c.NewCA(life)
	return func(uri string, hosts ...string) map[string]string { return issue(life, uri, hosts...) }
}

// NewCA is like NewIssuer, but each certificate has a lifetime of its own.
func (c *Cluster) NewCA(life time.Duration) func(life time.Duration, uri string, hosts ...string) map[string]string {
	encode := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	newKey := func() *ecdsa.PrivateKey {
		key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		c.Must(err)
		return key
	}
	ca, caKey := &x509.Certificate{Subject: pkix.Name{CommonName: "issuer"}, IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign}, newKey()
	sign := func(cert *x509.Certificate, key *ecdsa.PrivateKey, life time.Duration) string {
		cert.NotBefore, cert.NotAfter = time.Now().Add(-time.Minute), time.Now().Add(life)
		der, err := x509.CreateCertificate(rand.Reader, cert, ca, key.Public(), caKey)
		c.Must(err)
		return encode("CERTIFICATE", der)
	}
	root := sign(ca, caKey, life)
	return func(life time.Duration, uri string, hosts ...string) map[string]string {
		name, err := url.Parse(uri)
		c.Must(err)
		key := newKey()
		der, err := x509.MarshalECPrivateKey(key)
		c.Must(err)
		return map[string]string{"ca.crt": root, "tls.key": encode("EC PRIVATE KEY", der), "tls.crt": sign(&x509.Certificate{
			URIs: []*url.URL{name}, DNSNames: hosts,
			KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}, key, life)}
	}
}

// WriteFile writes a file under the cluster's directory and returns its path.
func (c *Cluster) WriteFile(name, content string) string {
	path := filepath.Join(c.Dir, name)
	c.Must(os.MkdirAll(filepath.Dir(path), 0o755))
	c.Must(os.WriteFile(path, []byte(content), 0o600))
	return path
}
