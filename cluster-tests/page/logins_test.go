package page

import (
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"
)

var base64URL = base64.RawURLEncoding.EncodeToString

// issuer signs JWTs. It publishes a key of each supported type, both as a JWK and in PEM format.
type issuer struct {
	key        ed25519.PrivateKey
	jwks, pems []string
}

func newIssuer(t *testing.T) (i issuer) {
	add := func(key any, format string, args ...any) {
		der, err := x509.MarshalPKIXPublicKey(key)
		check(t, err)
		i.pems = append(i.pems, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
		i.jwks = append(i.jwks, fmt.Sprintf(format, args...))
	}
	public, private, err := ed25519.GenerateKey(nil)
	check(t, err)
	i.key = private
	add(public, `{"kty":"OKP","crv":"Ed25519","x":%q}`, base64URL(public))
	r, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	add(r.Public(), `{"kty":"RSA","e":"AQAB","n":%q}`, base64URL(r.N.Bytes()))
	for _, curve := range []elliptic.Curve{elliptic.P256(), elliptic.P384(), elliptic.P521()} {
		e, err := ecdsa.GenerateKey(curve, rand.Reader)
		check(t, err)
		point, err := e.PublicKey.Bytes()
		check(t, err)
		y := 1 + len(point)/2
		add(e.Public(), `{"kty":"EC","crv":%q,"x":%q,"y":%q}`, curve.Params().Name, base64URL(point[1:y]), base64URL(point[y:]))
	}
	return i
}

func (i issuer) jwt(namespace string) string {
	claims := fmt.Appendf(nil, `{"iss":"prod","aud":"holdfast","sub":%q,"exp":%d,"kubernetes.io":{"namespace":%q}}`, hostileName, time.Now().Add(time.Hour).Unix(), namespace)
	signed := base64URL([]byte(`{"alg":"EdDSA"}`)) + "." + base64URL(claims)
	return signed + "." + base64URL(ed25519.Sign(i.key, []byte(signed)))
}

func TestAuthMethods_OnboardAndRemoveATeam(t *testing.T) {
	c, idp := startCluster(t, "--acl"), newIssuer(t)
	const method = "acl/auth-method/k8s"
	p := c.editor().opens("admin/auth-methods").clicks("New auth method…").types("Name", "k8s").types("Description", hostileName)
	p.types("Audiences", "holdfast").types("Token lifetime", "15m").types("Requests per second", "200")
	p.types("Claim mappings", "namespace").clicks("Create").sees("CLAIM = NAME").types("Claim mappings", "/kubernetes.io/namespace = namespace")
	p.until(`document.querySelector("dialog summary").click()`).types("Issuer", "prod").types("Public keys", "{}").clicks("Create").sees("no signing keys")
	p.types("Public keys", `{"keys":[`+strings.Join(idp.jwks, ",")+`]}`).inspectsAll("method").saves("Create")
	p.sees(hostileName+" 15m", "200/s").finds(noMarkup).inspectsAll("methods")
	for _, key := range idp.pems {
		c.answers(method+"?", fmt.Sprintf("%q", key))
	}

	p.clicks("k8s", "New binding rule…").chooses("Grants", "root").types("Name or prefix", "${value.namespace}/").saves("Create")
	p.clicks("New binding rule…").types("Name or prefix", "team-a").types("Selector", `value.namespace == "team-a"`).inspectsAll("rule").saves("Create")
	p.sees("until the policy team-a exists", "k8s policy team-a").inspectsAll("rules")
	p.opens("admin/policies").clicks("New policy…").types("Name", "team-a").types("Rules", `key_prefix "team-a/" { policy = "write" }`).saves("Create")
	p.opens("admin/auth-methods").clicks("Test k8s").types("JWT", idp.jwt("team-b")).clicks("Test").sees("no binding rule")
	p.types("JWT", idp.jwt("team-a")).clicks("Test").sees("Policies team-a", "Root prefix team-a/", "has been deleted").saves("Close")
	for range 2 {
		c.ask("POST", "acl/login", fmt.Sprintf(`{"AuthMethod":"k8s","BearerToken":%q}`, idp.jwt("team-a")))
	}

	// An edit keeps a concurrent change of settings that the form does not show.
	theirs := strings.Replace(c.ask("GET", method, ""), `"Config":{`, `"DisplayName":"Production","Config":{"AllowNoExpiry":true,`, 1)
	p.clicks("Edit k8s").types("Audiences", "holdfast\nother").types("Requests per second", "0").types("Token lifetime", " ")
	p.overtakenBy("PUT", method, theirs).clicks("Save").sees(overtaken, "Config.AllowNoExpiry true it is kept").saves("Save").sees("1h none")
	for _, want := range []string{"Production", `"AllowNoExpiry":true`, `["holdfast","other"]`} {
		c.answers(method+"?", want)
	}
	p.clicks("Edit k8s").types("Issuer", "staging").clicks("Save").seesEffect("expose").saves("Cancel")

	p.opens("admin/tokens").clicks("Show 2 tokens of " + hostileName).sees("token created via login").finds(noMarkup).inspectsAll("logins")

	var rules []struct{ ID, BindType string }
	c.decode(&rules, "GET", "acl/binding-rules", "")
	p.opens("admin/binding-rules").clicks("Edit policy team-a of k8s").types("Description", hostileName)
	for _, rule := range rules {
		if rule.BindType == "policy" {
			p.overtakenBy("PUT", "acl/binding-rule/"+rule.ID, `{"BindType":"policy","BindName":"team-a","Selector":"value.namespace == ops"}`)
		}
	}
	p.clicks("Save").sees(overtaken).saves("Save").sees("== ops " + hostileName).finds(noMarkup)
	p.clicks("Delete policy team-a of k8s").sees("no longer get this policy").saves("Delete").misses("== ops")
	p.opens("admin/auth-methods").clicks("Delete k8s").sees("1 binding rule and 2 tokens").types("To confirm, type k8s", "k8s").saves("Delete").sees("No auth methods")
}

// readerWith is like reader, but a proxy replaces the responses for one path with body.
func (c cluster) readerWith(path, body string) person {
	return c.readerAt(c.behindProxy(nil, func(r *http.Response) error {
		if r.Request.URL.Path == path {
			r.Body.Close()
			r.StatusCode, r.Body, r.Header = http.StatusOK, io.NopCloser(strings.NewReader(body)), http.Header{}
		}
		return nil
	}).url)
}

func TestTokenList_GroupsTenThousandLogins(t *testing.T) {
	skipUnlessAll(t)
	var tokens []string
	for i := range 10_000 {
		description, owner := fmt.Sprintf(`token created via login as "web": {"pod":"%d"}`, i), 1
		if i < 10 {
			description, owner = "token created via login", 2+i
		}
		tokens = append(tokens, fmt.Sprintf(`{"AccessorID":"%08d-0000-0000-0000-%012x","Description":%q,"AuthMethod":"k%d","CreateTime":%q,"ExpirationTime":%[5]q}`,
			i, owner, description, i%2, "2099-01-01T00:00:00Z"))
	}
	p := startCluster(t, "--acl").readerWith("/v1/acl/tokens", "["+strings.Join(tokens, ",")+"]")
	began := time.Now()
	p.opens("admin/tokens").sees("4 rows for 10,000 tokens", "No subject login: k0 Show 5 tokens")
	loaded := time.Now()
	p.clicks("Show 4,995 tokens of web").sees("1 to 50 of 4,999 rows").finds(`document.querySelectorAll("main tbody tr").length === 50`)
	t.Logf("loaded in %v, expanded in %v", loaded.Sub(began), time.Since(loaded))
	p.clicks("Hide 4,995 tokens of web").sees("4 rows").types("Filter tokens", "00007310-").sees(`"pod":"7310"`, "1 token")
}
