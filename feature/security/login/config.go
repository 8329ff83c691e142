// Package login turns a JWT into the rights of an ACL token. A [Verifier] checks the JWT against an
// auth method's [Config], and [Bind] applies the method's binding rules to its claims. Package acl
// stores methods and rules, and package http serves the routes.
//
// No error of this package contains the JWT or the value of a claim.
package login

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/holdfast-db/holdfast/internal/util/jsondec"
)

// Config is the configuration of an auth method of type jwt. The names are Consul's, except for
// AllowAnyAudience and AllowNoExpiry.
type Config struct {
	// Exactly one of JWTValidationPubKeys, JWKSURL and OIDCDiscoveryURL is the source of the keys.
	JWTValidationPubKeys []string `json:",omitempty"`
	JWKSURL              string   `json:",omitempty"`
	JWKSCACert           string   `json:",omitempty"`
	OIDCDiscoveryURL     string   `json:",omitempty"`
	OIDCDiscoveryCACert  string   `json:",omitempty"`

	BoundIssuer      string   `json:",omitempty"`
	BoundAudiences   []string `json:",omitempty"`
	JWTSupportedAlgs []string `json:",omitempty"`
	// AllowAnyAudience and AllowNoExpiry waive the checks of aud, and of the presence of exp.
	AllowAnyAudience bool `json:",omitempty"`
	AllowNoExpiry    bool `json:",omitempty"`

	// ClaimMappings and ListClaimMappings map the name or the JSON pointer of a claim to the name
	// that it has in binding rules.
	ClaimMappings     map[string]string `json:",omitempty"`
	ListClaimMappings map[string]string `json:",omitempty"`

	// ClockSkewLeeway applies to exp, nbf and iat. The other two are added to it. A negative value
	// means no leeway.
	ClockSkewLeeway  Duration `json:",omitempty"`
	ExpirationLeeway Duration `json:",omitempty"`
	NotBeforeLeeway  Duration `json:",omitempty"`

	static []jose.JSONWebKey
}

const (
	defaultClockSkew = time.Minute
	maxLeeway        = time.Hour
	minRSABits       = 2048
)

// algorithms lists the accepted signature algorithms. All are asymmetric, so that a public key can
// never serve as the secret of an HMAC.
var algorithms = []string{"RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512", "EdDSA"}

var mappedName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]*$`)

// ParseConfig decodes and validates a configuration. It rejects unknown fields, unless they are empty.
func ParseConfig(raw []byte) (*Config, error) {
	if len(raw) == 0 {
		return nil, errors.New("it is missing")
	}
	raw, err := withoutEmptyFields(raw)
	if err != nil {
		return nil, err
	}
	c := &Config{}
	if err := jsondec.DecodeStrictly(raw, c); err != nil {
		return nil, err
	}
	for _, check := range []func() error{c.parseKeySource, c.checkClaims} {
		if err := check(); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// oidcFields matches the fields of Consul's type oidc, which logs in through a browser.
var oidcFields = regexp.MustCompile(`^(OIDC(Client|Scopes|ACRValues|.*Logout)|AllowedRedirectURIs|VerboseOIDCLogging)`)

// withoutEmptyFields removes the fields that set nothing. Consul's Go client sends all fields that its version knows,
// including those of type oidc.
func withoutEmptyFields(raw []byte) ([]byte, error) {
	var fields map[string]json.RawMessage
	if json.Unmarshal(raw, &fields) != nil {
		return nil, errors.New("it is not a JSON object")
	}
	seen := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		if seen[strings.ToLower(name)] { // the decoder will not see an empty field
			return nil, fmt.Errorf("the field %q is given twice", name)
		}
		seen[strings.ToLower(name)] = true
		if slices.Contains([]string{"null", `""`, "[]", "false"}, string(fields[name])) {
			delete(fields, name)
		} else if oidcFields.MatchString(name) {
			return nil, fmt.Errorf("%s applies only to auth methods of type oidc, which are not supported", name)
		}
	}
	return json.Marshal(fields)
}

func (c *Config) parseKeySource() error {
	sources := 0
	for _, given := range []bool{len(c.JWTValidationPubKeys) > 0, c.JWKSURL != "", c.OIDCDiscoveryURL != ""} {
		if given {
			sources++
		}
	}
	if sources != 1 {
		return errors.New("set exactly one of JWTValidationPubKeys, JWKSURL and OIDCDiscoveryURL")
	}
	for _, s := range []struct{ name, url, ca string }{{"JWKS", c.JWKSURL, c.JWKSCACert}, {"OIDCDiscovery", c.OIDCDiscoveryURL, c.OIDCDiscoveryCACert}} {
		switch {
		case s.url != "" && !isSafeURL(s.url):
			return fmt.Errorf("%sURL must be an https URL without a user name; http is allowed only for a loopback address", s.name)
		case s.ca != "" && !strings.HasPrefix(s.url, "https:"):
			return fmt.Errorf("%sCACert needs an https URL in %[1]sURL", s.name)
		case s.ca != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(s.ca)):
			return fmt.Errorf("%sCACert contains no certificate in PEM format", s.name)
		}
	}
	if strings.Contains(c.OIDCDiscoveryURL, discoveryPath) {
		return errors.New("OIDCDiscoveryURL must be the issuer's URL, without " + discoveryPath)
	}
	for i, text := range c.JWTValidationPubKeys {
		key, err := parsePublicKey(text)
		if err != nil {
			return fmt.Errorf("JWTValidationPubKeys[%d]: %w", i, err)
		}
		c.static = append(c.static, jose.JSONWebKey{Key: key})
	}
	return nil
}

func (c *Config) checkClaims() error {
	switch {
	case len(c.BoundAudiences) == 0 && !c.AllowAnyAudience:
		return errors.New("set BoundAudiences, or set AllowAnyAudience to accept JWTs that were issued for other services")
	case len(c.BoundAudiences) > 0 && c.AllowAnyAudience:
		return errors.New("set only one of BoundAudiences and AllowAnyAudience")
	case slices.Contains(c.BoundAudiences, ""):
		return errors.New("BoundAudiences contains an empty audience")
	case time.Duration(max(c.ClockSkewLeeway, c.ExpirationLeeway, c.NotBeforeLeeway)) > maxLeeway:
		return fmt.Errorf("a leeway may be at most %v", maxLeeway)
	}
	for _, alg := range c.JWTSupportedAlgs {
		if !slices.Contains(algorithms, alg) {
			return fmt.Errorf("JWTSupportedAlgs: %q is not one of %s", alg, strings.Join(algorithms, ", "))
		}
	}
	for _, mappings := range []map[string]string{c.ClaimMappings, c.ListClaimMappings} {
		seen := map[string]bool{}
		for claim, name := range mappings {
			if claim == "" || !mappedName.MatchString(name) {
				return fmt.Errorf("cannot map the claim %q to %q: a name starts with a letter, and has only letters, digits and '_'", claim, name)
			}
			if seen[name] {
				return fmt.Errorf("two claims are mapped to %q", name)
			}
			seen[name] = true
		}
	}
	return nil
}

// isSafeURL reports whether keys that are fetched from a URL cannot be replaced on the network.
func isSafeURL(text string) bool {
	u, err := url.Parse(text)
	if err != nil || u.Hostname() == "" || u.User != nil {
		return false
	}
	address, _ := netip.ParseAddr(u.Hostname())
	return u.Scheme == "https" || (u.Scheme == "http" && (address.IsLoopback() || u.Hostname() == "localhost"))
}

// parsePublicKey reads one public key or certificate in PEM format.
func parsePublicKey(text string) (key any, err error) {
	block, rest := pem.Decode([]byte(text))
	if block == nil || len(bytes.TrimSpace(rest)) > 0 {
		return nil, errors.New("it must be exactly one PEM block")
	}
	switch block.Type {
	case "PUBLIC KEY":
		key, err = x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		key, err = x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		var cert *x509.Certificate
		if cert, err = x509.ParseCertificate(block.Bytes); err == nil {
			key = cert.PublicKey
		}
	default:
		err = fmt.Errorf("it is a %s, not a public key or a certificate", block.Type)
	}
	if err == nil && !isUsableKey(key) {
		err = fmt.Errorf("it must be an ECDSA key, an Ed25519 key, or an RSA key of at least %d bits", minRSABits)
	}
	return key, err
}

func isUsableKey(key any) bool {
	switch key := key.(type) {
	case *rsa.PublicKey:
		return key.N.BitLen() >= minRSABits
	case *ecdsa.PublicKey, ed25519.PublicKey:
		return true
	}
	return false
}

// Duration is encoded as a string such as "5m". As in Consul, a number is decoded as nanoseconds.
type Duration time.Duration

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(time.Duration(d).String()), nil }

// UnmarshalJSON implements json.Unmarshaler.
func (d *Duration) UnmarshalJSON(b []byte) error {
	if string(b) == `""` || json.Unmarshal(b, (*time.Duration)(d)) == nil {
		return nil
	}
	var text string
	_ = json.Unmarshal(b, &text) // any other type leaves it empty, which is not a duration
	v, err := time.ParseDuration(text)
	if err != nil {
		return fmt.Errorf("%s is not a duration like 15m", b)
	}
	*d = Duration(v)
	return nil
}
