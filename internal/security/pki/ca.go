package pki

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// Lifetime is how long a certificate of an Authority is valid. It is renewed after two thirds.
	Lifetime = 30 * 24 * time.Hour
	// clockSkew is by how much the clocks of hosts may differ.
	clockSkew = time.Hour
	// minSecret is the least length of a secret. One of NewSecret has 43 characters.
	minSecret = 32
	// pbkdf2Rounds make each guess at a secret that people chose cost something.
	pbkdf2Rounds = 200_000
	// caName is the common name of every Authority.
	caName = "Holdfast cluster authority"
)

// NewSecret draws a secret for a new cluster.
func NewSecret() string {
	var b [32]byte
	rand.Read(b[:]) // never fails; see crypto/rand
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// An Authority signs the certificates of a cluster. It follows from the cluster's secret: whoever has
// that has the same authority, so voters trust each other before there is a cluster, and none of them
// has to be there for another one's certificate to be renewed.
type Authority struct {
	Cert  *x509.Certificate
	key   *ecdsa.PrivateKey
	token []byte // signs join tokens
}

// caCache has the authorities of secrets met so far: a start again must not take longer for it.
var caCache sync.Map

// NewAuthority makes the authority that follows from a secret.
func NewAuthority(secret string) (*Authority, error) {
	if len(secret) < minSecret {
		return nil, fmt.Errorf("the secret has %d characters, and needs %d: make one with 'holdfast operator tls-secret'", len(secret), minSecret)
	}
	if a, ok := caCache.Load(secret); ok {
		return a.(*Authority), nil
	}
	seed, err := pbkdf2.Key(sha256.New, secret, []byte("holdfast authority 1"), pbkdf2Rounds, 32)
	if err != nil {
		return nil, err
	}
	a := &Authority{token: derive(seed, "join tokens", 0)}
	for i := byte(0); a.key == nil; i++ { // one in four billion seeds makes no key
		a.key, _ = ecdsa.ParseRawPrivateKey(elliptic.P256(), derive(seed, "signing key", i))
	}
	// All of it is the same wherever it is made, the signature too.
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: caName},
		NotBefore:             time.Date(1999, 1, 1, 0, 0, 0, 0, time.UTC),
		NotAfter:              time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true, IsCA: true,
	}
	id := sha256.Sum256(a.publicKey())
	template.SubjectKeyId = id[:20]
	// The name tells authorities apart for programs that look for an issuer by name.
	template.Subject.SerialNumber = fmt.Sprintf("%x", id[:8])
	der, err := x509.CreateCertificate(nil, template, template, a.key.Public(), a.key)
	if err != nil {
		return nil, err
	}
	if a.Cert, err = x509.ParseCertificate(der); err != nil {
		return nil, err
	}
	caCache.Store(secret, a)
	return a, nil
}

func derive(seed []byte, what string, n byte) []byte {
	h := hmac.New(sha256.New, seed)
	h.Write([]byte(what))
	h.Write([]byte{n})
	return h.Sum(nil)
}

func (a *Authority) publicKey() []byte {
	der, err := x509.MarshalPKIXPublicKey(a.key.Public())
	if err != nil {
		panic(err) // a P-256 key always has one
	}
	return der
}

// Fingerprint is by what people and join tokens know an authority.
func Fingerprint(authority *x509.Certificate) string {
	sum := sha256.Sum256(authority.RawSubjectPublicKeyInfo)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// issue signs a certificate for a node and the names of its host.
func (a *Authority) issue(key any, name Name, e command.Enrollment, hosts []string, now time.Time) ([]byte, error) {
	var serial [16]byte
	rand.Read(serial[:])
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial[:]),
		Subject:      pkix.Name{CommonName: name.Node},
		NotBefore:    now.Add(-clockSkew),
		NotAfter:     now.Add(Lifetime),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		URIs:         []*url.URL{name.URI(), enrollmentURI(e)},
	}
	template.DNSNames, template.IPAddresses = splitHosts(hosts)
	return x509.CreateCertificate(rand.Reader, template, a.Cert, key, a.key)
}

// crossSign signs the certificate of another authority, so that who trusts this one trusts that.
func (a *Authority) crossSign(other *Authority) (*x509.Certificate, error) {
	template := *other.Cert
	template.AuthorityKeyId = a.Cert.SubjectKeyId
	template.SerialNumber = new(big.Int).SetBytes(other.Cert.SubjectKeyId) // 1 is its own
	der, err := x509.CreateCertificate(nil, &template, a.Cert, other.Cert.PublicKey, a.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// Authorities are those of a cluster: the first signs, all are trusted. With a new one in front, the
// old ones vouch for it, so who only knows those goes on.
type Authorities []*Authority

// ParseSecrets makes the authorities of a file with a secret a line. Empty lines and those that begin with #
// are left out.
func ParseSecrets(b []byte) (Authorities, error) {
	b, err := asText(b)
	if err != nil {
		return nil, err
	}
	var list Authorities
	for line := range bytes.Lines(b) {
		secret := strings.TrimSpace(string(line))
		if secret == "" || strings.HasPrefix(secret, "#") {
			continue
		}
		a, err := NewAuthority(secret)
		if err != nil {
			return nil, err
		}
		list = append(list, a)
	}
	if len(list) == 0 {
		return nil, errors.New("there is no secret in it")
	}
	return list, nil
}

// Issue makes the chain of certificates that a node shows: its own, its authority as the older ones vouch for it,
// and that itself.
func (l Authorities) Issue(key any, name Name, hosts []string, now time.Time) (chain [][]byte, err error) {
	// No lockout can bind a holder of the secret, who can put any time here.
	return l.issue(key, name, command.Enrollment{Cleared: now}, hosts, now)
}

func (l Authorities) issue(key any, name Name, e command.Enrollment, hosts []string, now time.Time) (chain [][]byte, err error) {
	leaf, err := l[0].issue(key, name, e, hosts, now)
	if err != nil {
		return nil, err
	}
	chain = [][]byte{leaf}
	for _, old := range l[1:] {
		vouched, err := old.crossSign(l[0])
		if err != nil {
			return nil, err
		}
		chain = append(chain, vouched.Raw)
	}
	return append(chain, l[0].Cert.Raw), nil
}

// Roots are the certificates of all of them.
func (l Authorities) Roots() []*x509.Certificate {
	var roots []*x509.Certificate
	for _, a := range l {
		roots = append(roots, a.Cert)
	}
	return roots
}
