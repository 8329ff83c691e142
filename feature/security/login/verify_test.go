package login

import (
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
)

const issuerURL = "https://issuer.test"

// inMemory serves a verifier's requests without a network, so that tests can use virtual time.
type inMemory http.HandlerFunc

func (h inMemory) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	return w.Result(), r.Context().Err()
}

func checked(t *testing.T, c Config) *Config {
	t.Helper()
	c.BoundAudiences, c.JWTSupportedAlgs = []string{logintest.Audience}, []string{"ES256"}
	raw, _ := json.Marshal(c)
	parsed, err := ParseConfig(raw)
	if err != nil {
		t.Fatal(err)
	}
	return parsed
}

func TestVerify_ChecksSignatureAndClaims(t *testing.T) {
	issuer, in := logintest.New(issuerURL), func(d time.Duration) int64 { return time.Now().Add(d).Unix() }
	c := checked(t, Config{JWTValidationPubKeys: []string{issuer.PublicKey()}, BoundIssuer: issuerURL, ClaimMappings: map[string]string{"/kubernetes.io/namespace": "ns", "team": "team"}})
	with := func(claim string, value any) string { return issuer.JWT("a", map[string]any{claim: value}) }
	payload := strings.Split(issuer.JWT("a", nil), ".")[1]
	plain, _ := base64.RawURLEncoding.DecodeString(payload)
	signer, _ := jose.NewSigner(jose.SigningKey{Algorithm: jose.HS256, Key: []byte(issuer.PublicKey())}, nil)
	signed, _ := signer.Sign(plain)
	hmac, _ := signed.CompactSerialize()
	for name, test := range map[string]struct{ jwt, want string }{
		"valid":                     {issuer.JWT("a", nil), ""},
		"expired within the leeway": {with("exp", in(-30*time.Second)), ""},
		"expired":                   {with("exp", in(-2*time.Minute)), "has expired"},
		"no expiry":                 {with("exp", nil), "no expiration"},
		"not yet valid":             {with("nbf", in(5*time.Minute)), "not valid yet"},
		"wrong audience":            {with("aud", "other"), "audiences"},
		"audience in capitals":      {issuer.JWT("a", map[string]any{"aud": nil, "AUD": logintest.Audience}), "audiences"},
		"wrong issuer":              {with("iss", "https://other.test"), "wrong issuer"},
		"object as a value":         {with("team", map[string]any{}), "not a string"},
		"another key":               {logintest.New(issuerURL).JWT("a", nil), "not signed by"},
		"none":                      {base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + payload + ".", "algorithms"},
		"HS256 with the public key": {hmac, "algorithms"},
	} {
		claims, err := new(Verifier).Verify(t.Context(), "m", c, test.jwt)
		if (test.want == "" && (err != nil || claims.Values["ns"] != "a")) ||
			(test.want != "" && (!errors.Is(err, command.ErrForbidden) || !strings.Contains(err.Error(), test.want))) {
			t.Errorf("%s: got %v, %v, want %q", name, claims, err, test.want)
		}
	}
	c.JWTSupportedAlgs = nil
	if _, err := new(Verifier).Verify(t.Context(), "m", c, issuer.JWT("a", nil)); err != nil {
		t.Errorf("a static ES256 key needs JWTSupportedAlgs: %v", err)
	}
}

func TestVerify_FollowsRotationAndSurvivesOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		issuer := logintest.New(issuerURL)
		v, c := &Verifier{transport: inMemory(issuer.ServeHTTP)}, checked(t, Config{OIDCDiscoveryURL: issuerURL})
		want := func(what, jwt string, want error) {
			t.Helper()
			if _, err := v.Verify(t.Context(), "m", c, jwt); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", what, err, want)
			}
		}
		old := issuer.JWT("a", nil)
		want("the first key", old, nil)
		want("another issuer than the discovered one", issuer.JWT("a", map[string]any{"iss": "x"}), command.ErrForbidden)
		issuer.Rotate()
		current := issuer.JWT("a", nil)
		want("a new key", current, nil)
		before := issuer.Fetches.Load()
		var logins sync.WaitGroup
		for range 50 {
			logins.Go(func() { want("a withdrawn key", old, command.ErrForbidden) })
		}
		began := time.Now()
		logins.Wait()
		if issuer.Fetches.Load() != before+1 || time.Since(began) < fetchInterval {
			t.Errorf("bad logins caused %d fetches in %v", issuer.Fetches.Load()-before, time.Since(began))
		}
		issuer.Down.Store(true)
		time.Sleep(maxKeyAge)
		want("a cached key during an outage", current, nil)
		issuer.Rotate()
		want("an unknown key during an outage", issuer.JWT("a", nil), command.ErrIssuer)
		issuer.Down.Store(false)
		time.Sleep(fetchInterval)
		want("a cached key that was withdrawn", current, command.ErrForbidden)
	})
}

func TestVerify_RejectsMisbehavingIssuers(t *testing.T) {
	for cause, serve := range map[string]inMemory{
		"deadline":    func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"larger than": func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(make([]byte, 2*maxDocument)) },
		"redirect": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, "http://issuer.test", http.StatusFound)
		},
		"names the": logintest.New("https://other.test").ServeHTTP,
		"not an https": func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": "http://issuer.test"}`, issuerURL)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			var logged error
			v := &Verifier{transport: serve, FetchFailed: func(_ string, err error) { logged = err }}
			_, err := v.Verify(t.Context(), "m", checked(t, Config{OIDCDiscoveryURL: issuerURL}), logintest.New(issuerURL).JWT("a", nil))
			if !errors.Is(err, command.ErrIssuer) || !strings.Contains(fmt.Sprint(logged), cause) {
				t.Errorf("%s: got %v, and logged %v", cause, err, logged)
			}
		})
	}
}

func TestVerify_TrustsOnlyTheConfiguredCA(t *testing.T) {
	issuer := logintest.New(issuerURL)
	server := httptest.NewTLSServer(issuer)
	defer server.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for ca, want := range map[string]error{string(ca): nil, "": command.ErrIssuer} {
		if _, err := new(Verifier).Verify(t.Context(), "m", checked(t, Config{JWKSURL: server.URL, JWKSCACert: ca}), issuer.JWT("a", nil)); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestParseConfig_RejectsUnsafeSettings(t *testing.T) {
	const valid = `"JWKSURL": "https://issuer.test", "BoundAudiences": ["a"]`
	for fields, want := range map[string]string{
		`"BoundAudiences": ["a"]`:                                 "exactly one",
		`"JWKSURL": "https://issuer.test"`:                        "set BoundAudiences",
		`"JWKSURL": "http://issuer.test"`:                         "https",
		`"JWTValidationPubKeys": ["x"]`:                           "PEM",
		valid + `, "AllowNoExpiry": true, "allownoexpiry": false`: `"allownoexpiry" is given twice`,
		valid + `, "BoundAudience": "a"`:                          "unknown field",
		valid + `, "JWTSupportedAlgs": ["HS256"]`:                 "not one of",
		valid + `, "OIDCClientID": "a"`:                           "only to",
		valid + `, "OIDCLogoutURL": "a"`:                          "only to",
		valid + `, "ClockSkewLeeway": "2h"`:                       "at most",
		valid + `, "ClaimMappings": {"a": "x.y"}`:                 "cannot map",
		valid + `, "ClaimMappings": {"a":"x","b":"x"}`:            "two claims",
	} {
		if _, err := ParseConfig([]byte("{" + fields + "}")); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", fields, err, want)
		}
	}
}

func TestVerify_DropsKeysOnlyForAnEmptyKeySet(t *testing.T) {
	for body, want := range map[string]error{`{"keys":[]}`: command.ErrIssuer, `{}`: nil} {
		synctest.Test(t, func(t *testing.T) {
			issuer, began := logintest.New(issuerURL), time.Now()
			v := &Verifier{transport: inMemory(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == discoveryPath || time.Since(began) < maxKeyAge {
					issuer.ServeHTTP(w, r)
				} else {
					fmt.Fprint(w, body)
				}
			})}
			c := checked(t, Config{OIDCDiscoveryURL: issuerURL})
			for _, want := range []error{nil, want} {
				if _, err := v.Verify(t.Context(), "m", c, issuer.JWT("a", nil)); !errors.Is(err, want) {
					t.Errorf("%s: got %v, want %v", body, err, want)
				}
				time.Sleep(maxKeyAge)
			}
		})
	}
}
