package pki

import (
	"bytes"
	"cmp"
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
	// Lifetime is the default validity period of the certificates that an Authority issues. Nodes
	// renew a certificate after two thirds of its validity period.
	Lifetime = command.DefaultCertLifetime
	// clockSkew is the tolerated difference between the clocks of hosts. Certificates are backdated
	// by this much.
	clockSkew = time.Hour
	// minSecret is the minimum length of a cluster secret. NewSecret returns 43 characters.
	minSecret = 32
	// pbkdf2Rounds makes it expensive to guess a secret that a person has chosen.
	pbkdf2Rounds = 200_000
	// caName is the common name of every Authority.
	caName = "Holdfast cluster authority"
)

// NewSecret generates a random cluster secret.
func NewSecret() string {
	var b [32]byte
	rand.Read(b[:]) // never fails; see crypto/rand
	return base64.RawURLEncoding.EncodeToString(b[:])
}

// An Authority is the CA that signs a cluster's certificates. It is derived deterministically from
// the cluster secret, so all nodes with the secret have the same CA. Voters therefore trust each
// other before the cluster has formed, and each can renew its own certificate while the others are
// down.
type Authority struct {
	Cert  *x509.Certificate
	key   *ecdsa.PrivateKey
	token []byte // signs join tokens
	// lifetime is the validity period of the certificates that it issues, or 0 for Lifetime.
	lifetime time.Duration
	// backdates is set if it issues certificates for HTTPS; see backdated.
	backdates bool
}

// caCache maps secrets to their *Authority, so that a restart within the process does not repeat
// the slow key derivation.
var caCache sync.Map

// NewAuthority derives the CA from a cluster secret. It returns an error if the secret is too
// short or corrupt.
func NewAuthority(secret string) (*Authority, error) {
	if len(secret) < minSecret {
		return nil, fmt.Errorf("the cluster secret has %d characters, but needs at least %d: generate one with 'holdfast operator tls-secret'",
			len(secret), minSecret)
	}
	// A torn write leaves such bytes, and anyone could derive a CA from them.
	if strings.Contains(secret, "\x00\x00\x00\x00") || strings.Contains(secret, "\xff\xff\xff\xff") {
		return nil, errors.New("the cluster secret is corrupt, because some of its bytes are erased: copy it from another node")
	}

	if a, ok := caCache.Load(secret); ok {
		return a.(*Authority), nil
	}

	seed, err := pbkdf2.Key(sha256.New, secret, []byte("holdfast authority 1"), pbkdf2Rounds, 32)
	if err != nil {
		return nil, err
	}
	a := &Authority{token: derive(seed, "join tokens", 0)}
	for i := byte(0); a.key == nil; i++ { // About one seed in four billion is not a valid key.
		a.key, _ = ecdsa.ParseRawPrivateKey(elliptic.P256(), derive(seed, "signing key", i))
	}

	// The certificate, including its signature, must be identical on every node.
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(2), // 1 was the same CA before it was backdated
		Subject:               pkix.Name{CommonName: caName},
		NotBefore:             backdated,
		NotAfter:              time.Date(2120, 1, 1, 0, 0, 0, 0, time.UTC),
		KeyUsage:              x509.KeyUsageCertSign | x509.KeyUsageCRLSign,
		BasicConstraintsValid: true, IsCA: true,
	}
	id := sha256.Sum256(a.publicKey())
	template.SubjectKeyId = id[:20]
	// A unique subject distinguishes CAs for programs that look up an issuer by name.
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
		panic(err) // Marshaling a P-256 key cannot fail.
	}
	return der
}

// Fingerprint returns the SHA-256 hash of a CA's public key, in base64. It identifies the CA in
// join tokens and status output.
func Fingerprint(authority *x509.Certificate) string {
	sum := sha256.Sum256(authority.RawSubjectPublicKeyInfo)
	return base64.RawURLEncoding.EncodeToString(sum[:])
}

// issue signs a node certificate for the public key, with the node's name and host names. If the name
// has no role, the certificate is valid only for an HTTPS server.
func (a *Authority) issue(key any, name Name, e command.Enrollment, hosts []string, now time.Time) ([]byte, error) {
	var serial [16]byte
	rand.Read(serial[:])
	template := &x509.Certificate{
		SerialNumber: new(big.Int).SetBytes(serial[:]),
		Subject:      pkix.Name{CommonName: name.Node},
		NotBefore:    now.Add(-clockSkew),
		NotAfter:     now.Add(cmp.Or(a.lifetime, Lifetime)),
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	var start time.Time
	if a.backdates {
		start, template.NotBefore = template.NotBefore, backdated
	}
	if name.Role != "" {
		template.URIs = []*url.URL{name.URI(), enrollmentURI(e, start)}
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageClientAuth)
	}
	template.DNSNames, template.IPAddresses = splitHosts(hosts)
	return x509.CreateCertificate(rand.Reader, template, a.Cert, key, a.key)
}

// crossSign uses the CA a to sign the certificate of the CA passed as other. Nodes that trust only
// the signing CA then accept the certificates that the other CA issues.
func (a *Authority) crossSign(other *Authority) (*x509.Certificate, error) {
	template := *other.Cert
	template.AuthorityKeyId = a.Cert.SubjectKeyId
	template.SerialNumber = new(big.Int).SetBytes(other.Cert.SubjectKeyId) // The copied serial number belongs to a's own certificate.
	der, err := x509.CreateCertificate(nil, &template, a.Cert, other.Cert.PublicKey, a.key)
	if err != nil {
		return nil, err
	}
	return x509.ParseCertificate(der)
}

// Authorities lists a cluster's CAs. All are trusted, and the first one signs. During a rotation,
// the new CA comes first and the old ones cross-sign it, so nodes that know only an old CA keep
// working.
type Authorities []*Authority

// FingerprintOfSecret returns the fingerprint of the CA that a cluster secret gives, or "" if the secret is invalid.
func FingerprintOfSecret(secret string) string {
	a, err := NewAuthority(secret)
	if err != nil {
		return ""
	}
	return Fingerprint(a.Cert)
}

// ParseSecrets derives the CAs from the contents of a secret file, which has one secret per line.
// It ignores empty lines and lines that start with #.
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
		return nil, errors.New("it contains no cluster secret")
	}
	return list, nil
}

// withDates returns the same CAs, but the certificates that they issue are valid for the given time, and
// are backdated if their holder serves HTTPS.
func (l Authorities) withDates(lifetime time.Duration, https bool) Authorities {
	signer := *l[0] // the original is shared through caCache
	signer.lifetime, signer.backdates = lifetime, https
	return append(Authorities{&signer}, l[1:]...)
}

// Issue returns the certificate chain for a node: the leaf, the signing CA cross-signed by each
// older CA, and the signing CA itself.
func (l Authorities) Issue(key any, name Name, hosts []string, now time.Time) (chain [][]byte, err error) {
	// Exempt the certificate from all lockouts so far. A lockout cannot be enforced against a
	// holder of the cluster secret anyway, since the holder could put any time in Cleared.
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

// Roots returns the certificates of all the CAs.
func (l Authorities) Roots() []*x509.Certificate {
	var roots []*x509.Certificate
	for _, a := range l {
		roots = append(roots, a.Cert)
	}
	return roots
}
