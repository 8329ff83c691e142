package login

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/holdfast-db/holdfast/command"
)

// MaxJWT is the maximum size of a JWT in bytes.
const MaxJWT = 32 << 10

// maxCachedMethods limits the auth methods whose keys are cached. A full cache is emptied.
const maxCachedMethods = 1024

// Verifier verifies JWTs, and caches the keys of their issuers. The zero value is ready to use. It
// is safe for concurrent use.
type Verifier struct {
	// FetchFailed, if set, is told why keys could not be fetched. The client of a login is not,
	// because it is not authenticated, and the cause describes the leader's network.
	FetchFailed func(method string, err error)

	transport http.RoundTripper // nil outside of tests
	mu        sync.Mutex
	remote    map[string]*remoteKeys // by auth method; guarded by mu
}

// Claims are the verified claims of a JWT.
type Claims struct {
	Issuer, Subject string
	// Values and Lists have an entry for each mapped claim. It is empty if the JWT lacks the claim.
	Values map[string]string
	Lists  map[string][]string
}

// Workload returns a hash that is the same for all JWTs with the same issuer and subject.
func (c *Claims) Workload() string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q%q", c.Issuer, c.Subject))
	return hex.EncodeToString(sum[:16])
}

// Verify checks a JWT against the configuration c of the named auth method, and returns its claims.
// It returns command.ErrForbidden for an invalid JWT, and command.ErrIssuer if it lacks the key that
// would decide and cannot fetch it.
func (v *Verifier) Verify(ctx context.Context, method string, c *Config, token string) (*Claims, error) {
	names := c.JWTSupportedAlgs
	if len(names) == 0 && len(c.static) > 0 {
		names = algorithms // as in Consul, the type of each key decides
	} else if len(names) == 0 {
		names = []string{string(jose.RS256)}
	}
	var allowed []jose.SignatureAlgorithm
	for _, name := range names {
		allowed = append(allowed, jose.SignatureAlgorithm(name))
	}

	// The library's errors quote parts of the JWT, so they are not passed on.
	signed, err := jose.ParseSignedCompact(token, allowed)
	if err != nil {
		return nil, command.ErrForbidden.With("the bearer token is not a JWT that is signed with one of the algorithms %v", allowed)
	}

	set, remote := keySet{keys: c.static}, v.keysOf(method, c)
	if remote != nil {
		set = remote.cached(ctx)
	}
	payload, known := verifySignature(signed, set.keys)
	if payload == nil && !known && remote != nil {
		if set, err = remote.refresh(ctx); err != nil {
			return nil, command.ErrIssuer.With("auth method %q", method)
		}
		payload, _ = verifySignature(signed, set.keys)
	}
	if payload == nil {
		return nil, command.ErrForbidden.With("the JWT is not signed by a key of auth method %q", method)
	}

	var registered jwt.Claims
	var all map[string]any
	dec := json.NewDecoder(bytes.NewReader(payload))
	dec.UseNumber()
	if dec.Decode(&all) != nil || all == nil || decodeRegistered(all, &registered) != nil {
		return nil, command.ErrForbidden.With("the JWT's claims are malformed")
	}
	if why := c.rejects(&registered, cmp.Or(c.BoundIssuer, set.issuer), time.Now()); why != "" {
		return nil, command.ErrForbidden.With("the JWT %s", why)
	}
	claims := &Claims{Issuer: registered.Issuer, Subject: registered.Subject}
	return claims, claims.project(c, all)
}

// keysOf returns the cache of a method's keys, or nil if it has static keys.
func (v *Verifier) keysOf(method string, c *Config) *remoteKeys {
	if len(c.static) > 0 {
		return nil
	}
	source := c.keySource()
	v.mu.Lock()
	defer v.mu.Unlock()
	if r := v.remote[method]; r != nil && r.source == source {
		return r
	}
	if v.remote == nil || len(v.remote) >= maxCachedMethods {
		v.remote = map[string]*remoteKeys{}
	}
	v.remote[method] = &remoteKeys{source: source, transport: v.transport, failed: func(err error) {
		if v.FetchFailed != nil {
			v.FetchFailed(method, err)
		}
	}}
	return v.remote[method]
}

// verifySignature returns the payload if one of the keys has signed it, and otherwise nil. known
// reports whether the JWT names one of the keys, in which case fetching keys would not help.
func verifySignature(signed *jose.JSONWebSignature, keys []jose.JSONWebKey) (payload []byte, known bool) {
	header := signed.Signatures[0].Header
	for _, key := range keys {
		if key.KeyID != "" && header.KeyID != "" {
			if key.KeyID != header.KeyID {
				continue
			}
			known = true
		}
		if key.Algorithm != "" && key.Algorithm != header.Algorithm {
			continue
		}
		if payload, err := signed.Verify(key.Key); err == nil {
			return payload, true
		}
	}
	return nil, known
}

// decodeRegistered decodes the claims that RFC 7519 defines. It selects them first, because
// encoding/json ignores case, and would take a custom claim "AUD" for the audience.
func decodeRegistered(all map[string]any, into *jwt.Claims) error {
	selected := map[string]any{}
	for _, name := range []string{"iss", "sub", "aud", "exp", "nbf", "iat"} {
		if value := all[name]; value != nil {
			selected[name] = value
		}
	}
	b, err := json.Marshal(selected)
	if err != nil {
		return err
	}
	return json.Unmarshal(b, into)
}

// rejects says what is wrong with the registered claims of a JWT, or returns "".
func (c *Config) rejects(claims *jwt.Claims, issuer string, now time.Time) string {
	skew := max(cmp.Or(time.Duration(c.ClockSkewLeeway), defaultClockSkew), 0)
	earliest := now.Add(-skew - max(time.Duration(c.ExpirationLeeway), 0))
	latest := now.Add(skew + max(time.Duration(c.NotBeforeLeeway), 0))
	switch {
	case issuer != "" && claims.Issuer != issuer:
		return "has the wrong issuer (iss)"
	case !c.AllowAnyAudience && !slices.ContainsFunc(c.BoundAudiences, claims.Audience.Contains):
		return "has none of the auth method's audiences (aud)"
	case claims.Expiry == nil && !c.AllowNoExpiry:
		return "has no expiration time (exp)"
	case claims.Expiry != nil && !earliest.Before(claims.Expiry.Time()):
		return "has expired (exp)"
	case claims.NotBefore.Time().After(latest), claims.IssuedAt.Time().After(latest):
		return "is not valid yet (nbf or iat)"
	}
	return ""
}

// project fills in Values and Lists from all claims of a JWT.
func (c *Claims) project(config *Config, all map[string]any) error {
	c.Values, c.Lists = map[string]string{}, map[string][]string{}
	for claim, name := range config.ClaimMappings {
		text, ok := scalar(findClaim(all, claim))
		if !ok {
			return command.ErrForbidden.With("the JWT's claim %q is not a string, a number or a boolean", claim)
		}
		c.Values[name] = text
	}
	for claim, name := range config.ListClaimMappings {
		value := findClaim(all, claim)
		items, isList := value.([]any)
		if !isList && value != nil {
			items = []any{value}
		}
		c.Lists[name] = []string{}
		for _, item := range items {
			text, ok := scalar(item)
			if !ok {
				return command.ErrForbidden.With("the JWT's claim %q is not a list of strings, numbers or booleans", claim)
			}
			c.Lists[name] = append(c.Lists[name], text)
		}
	}
	return nil
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

// findClaim returns the claim with the given name or JSON pointer (RFC 6901), or nil.
func findClaim(all map[string]any, claim string) any {
	path, isPointer := strings.CutPrefix(claim, "/")
	if !isPointer {
		return all[claim]
	}
	var at any = all
	for part := range strings.SplitSeq(path, "/") {
		switch parent := at.(type) {
		case map[string]any:
			at = parent[pointerEscapes.Replace(part)]
		case []any:
			i, err := strconv.Atoi(part)
			if err != nil || i < 0 || i >= len(parent) {
				return nil
			}
			at = parent[i]
		default:
			return nil
		}
	}
	return at
}

func scalar(value any) (text string, ok bool) {
	switch value.(type) {
	case nil:
		return "", true
	case string, json.Number, bool:
		return fmt.Sprint(value), true
	}
	return "", false
}
