package login

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

const (
	discoveryPath = "/.well-known/openid-configuration"
	// fetchInterval is the shortest time between two fetches for one auth method. Together with
	// fetchTimeout, it must stay below the time for which a node waits for the leader.
	fetchInterval = 2 * time.Second
	fetchTimeout  = 4 * time.Second
	// maxKeyAge is the age at which keys are fetched again, so that withdrawn keys stop working. A
	// login waits for refreshWait for that fetch, and then uses the old keys.
	maxKeyAge   = 5 * time.Minute
	refreshWait = time.Second

	maxDocument  = 1 << 20
	maxKeys      = 100
	maxRedirects = 3
)

// errKeysWithdrawn means that an issuer has published an empty list of keys, which an outage does not cause.
var errKeysWithdrawn = errors.New("has no keys")

// keySource says where an auth method's keys come from.
type keySource struct{ jwksURL, discoveryURL, ca, boundIssuer string }

func (c *Config) keySource() keySource {
	return keySource{c.JWKSURL, c.OIDCDiscoveryURL, c.JWKSCACert + c.OIDCDiscoveryCACert, c.BoundIssuer}
}

// keySet is the result of a successful fetch.
type keySet struct {
	keys    []jose.JSONWebKey
	issuer  string // from the discovery document, if there is one
	fetched time.Time
}

// remoteKeys caches the keys of one auth method. At most one fetch runs at a time.
type remoteKeys struct {
	source    keySource
	transport http.RoundTripper // nil outside of tests
	failed    func(error)

	mu      sync.Mutex
	set     keySet        // guarded by mu
	err     error         // of the last fetch; guarded by mu
	ended   time.Time     // of the last fetch; guarded by mu
	pending chan struct{} // closed when the current fetch ends, or nil; guarded by mu
}

// cached returns the known keys, which may be none. It first tries to refresh old keys.
func (r *remoteKeys) cached(ctx context.Context) keySet {
	r.mu.Lock()
	set := r.set
	r.mu.Unlock()
	if len(set.keys) > 0 && time.Since(set.fetched) >= maxKeyAge {
		ctx, cancel := context.WithTimeout(ctx, refreshWait)
		defer cancel()
		if fresh, err := r.refresh(ctx); err == nil || errors.Is(err, errKeysWithdrawn) {
			return fresh
		}
	}
	return set
}

// refresh waits for the next fetch and returns its result. Waiting, instead of rejecting the login,
// lets a new key work at once even while bad logins use up the rate of fetches. If a fetch has just
// failed, refresh returns its error.
func (r *remoteKeys) refresh(ctx context.Context) (keySet, error) {
	r.mu.Lock()
	pause := time.Until(r.ended.Add(fetchInterval))
	if err := r.err; err != nil && pause > 0 {
		r.mu.Unlock()
		return keySet{}, err
	}
	if r.pending == nil {
		r.pending = make(chan struct{})
		time.AfterFunc(pause, r.update)
	}
	done := r.pending
	r.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
		return keySet{}, ctx.Err()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.set, r.err
}

// update runs one fetch. It does not use the context of a login, because many logins share it.
func (r *remoteKeys) update() {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	set, err := r.fetch(ctx)
	if err != nil {
		r.failed(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err, r.ended = err, time.Now()
	if err == nil || errors.Is(err, errKeysWithdrawn) {
		r.set = set
	}
	close(r.pending)
	r.pending = nil
}

func (r *remoteKeys) fetch(ctx context.Context) (set keySet, err error) {
	s, client := r.source, r.client()
	keysURL := s.jwksURL
	if s.discoveryURL != "" {
		var doc struct {
			Issuer string `json:"issuer"`
			Keys   string `json:"jwks_uri"`
		}
		if err := getJSON(ctx, client, strings.TrimSuffix(s.discoveryURL, "/")+discoveryPath, &doc); err != nil {
			return set, err
		}
		if want := cmp.Or(s.boundIssuer, s.discoveryURL); strings.TrimSuffix(doc.Issuer, "/") != strings.TrimSuffix(want, "/") || doc.Issuer == "" {
			return set, fmt.Errorf("the discovery document names the issuer %.200q instead of %q; if that is right, set it as BoundIssuer", doc.Issuer, want)
		}
		if !s.mayFollow(doc.Keys) {
			return set, fmt.Errorf("the discovery document's jwks_uri %.200q is not an https URL", doc.Keys)
		}
		keysURL, set.issuer = doc.Keys, doc.Issuer
	}
	var doc keyDocument
	if err := getJSON(ctx, client, keysURL, &doc); err != nil {
		return set, err
	}
	if doc.Keys != nil && len(doc.Keys) == 0 {
		return set, fmt.Errorf("%s %w", keysURL, errKeysWithdrawn)
	}
	if set.keys, err = doc.signingKeys(); err != nil {
		return set, fmt.Errorf("%s %w", keysURL, err)
	}
	set.fetched = time.Now()
	return set, nil
}

// keyDocument is a JSON Web Key Set.
type keyDocument struct{ Keys []json.RawMessage }

func (doc keyDocument) signingKeys() (keys []jose.JSONWebKey, err error) {
	for _, raw := range doc.Keys {
		// A key of an unknown type must not make the others unusable.
		var key jose.JSONWebKey
		if key.UnmarshalJSON(raw) == nil && isUsableKey(key.Key) && (key.Use == "" || key.Use == "sig") {
			keys = append(keys, key)
		}
	}
	if n := len(keys); n == 0 || n > maxKeys {
		return nil, fmt.Errorf("has %d public signing keys, but must have 1 to %d", n, maxKeys)
	}
	return keys, nil
}

// PEMKeys returns the public signing keys of a JSON Web Key Set in the format of JWTValidationPubKeys.
func PEMKeys(jwks []byte) (texts []string, err error) {
	var doc keyDocument
	if err := json.Unmarshal(jwks, &doc); err != nil {
		return nil, err
	}
	keys, err := doc.signingKeys()
	if err != nil {
		return nil, fmt.Errorf("it %w", err)
	}
	for _, key := range keys {
		der, err := x509.MarshalPKIXPublicKey(key.Key)
		if err != nil {
			return nil, err
		}
		texts = append(texts, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	}
	return texts, nil
}

// CheckIssuer fetches the keys of an auth method's configuration, and returns the error with which
// that fails. It returns nil for static keys, and for an invalid configuration, which no node accepts.
func CheckIssuer(ctx context.Context, config map[string]any) error {
	raw, _ := json.Marshal(config) // ParseConfig rejects the result of a failure
	c, invalid := ParseConfig(raw)
	if invalid != nil || len(c.static) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	_, err := (&remoteKeys{source: c.keySource()}).fetch(ctx)
	return err
}

// mayFollow reports whether the issuer may send the leader to a URL. It may never leave https.
func (s keySource) mayFollow(url string) bool {
	return isSafeURL(url) && (strings.HasPrefix(url, "https:") || strings.HasPrefix(s.jwksURL+s.discoveryURL, "http:"))
}

func (r *remoteKeys) client() *http.Client {
	transport := r.transport
	if transport == nil {
		conf := &tls.Config{}
		if r.source.ca != "" {
			conf.RootCAs = x509.NewCertPool()
			conf.RootCAs.AppendCertsFromPEM([]byte(r.source.ca))
		}
		dial := func(ctx context.Context, _, address string) (net.Conn, error) {
			return netdial.Dial(ctx, address, fetchTimeout)
		}
		transport = &http.Transport{
			Proxy:                  http.ProxyFromEnvironment,
			DialContext:            dial,
			TLSClientConfig:        conf,
			DisableKeepAlives:      true,
			MaxResponseHeaderBytes: maxDocument,
		}
	}
	return &http.Client{Transport: transport, CheckRedirect: func(next *http.Request, via []*http.Request) error {
		if len(via) > maxRedirects || !r.source.mayFollow(next.URL.String()) {
			return errors.New("too many redirects, or a redirect to a URL without https")
		}
		return nil
	}}
}

func getJSON(ctx context.Context, client *http.Client, url string, into any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	res, err := client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s responded with status %d", url, res.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxDocument+1))
	if len(body) > maxDocument {
		return fmt.Errorf("%s is larger than %d bytes", url, maxDocument)
	}
	if err == nil {
		err = json.Unmarshal(body, into)
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", url, err)
	}
	return nil
}
