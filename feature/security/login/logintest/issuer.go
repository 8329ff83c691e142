// Package logintest provides an issuer of JWTs for tests.
package logintest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// Audience is the audience of an Issuer's JWTs.
const Audience = "holdfast"

// Issuer signs JWTs with ES256. As an http.Handler, it serves its discovery document, and its key at
// all other paths.
type Issuer struct {
	// URL is the issuer's name, and the address at which the test serves it.
	URL string
	// Down makes all requests fail. Fetches counts the requests for keys.
	Down    atomic.Bool
	Fetches atomic.Int64

	key atomic.Pointer[jose.JSONWebKey]
}

// New returns an issuer with a new key.
func New(url string) *Issuer {
	i := &Issuer{URL: url}
	i.Rotate()
	return i
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Rotate replaces the issuer's key.
func (i *Issuer) Rotate() {
	i.key.Store(&jose.JSONWebKey{Key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)), KeyID: rand.Text()})
}

// PublicKey returns the current key in PEM format.
func (i *Issuer) PublicKey() string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(i.key.Load().Public().Key))}))
}

// JWT returns a token like that of a Kubernetes service account in the given namespace. It is valid
// for an hour. The claims in changes replace the usual ones, and a nil value removes a claim.
func (i *Issuer) JWT(namespace string, changes map[string]any) string {
	claims := map[string]any{
		"iss": i.URL, "sub": "system:serviceaccount:" + namespace + ":app", "aud": []string{Audience}, "exp": time.Now().Add(time.Hour).Unix(),
		"kubernetes.io": map[string]any{"namespace": namespace},
	}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: i.key.Load()}, nil))
	return must(must(signer.Sign(must(json.Marshal(claims)))).CompactSerialize())
}

// ServeHTTP implements http.Handler.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var doc any = map[string]string{"issuer": i.URL, "jwks_uri": i.URL + "/keys"}
	if r.URL.Path != "/.well-known/openid-configuration" {
		i.Fetches.Add(1)
		doc = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{i.key.Load().Public()}}
	}
	if i.Down.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	_ = json.NewEncoder(w).Encode(doc)
}
