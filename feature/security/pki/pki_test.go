package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

const secret, other = "a secret of the first cluster, made up", "a secret of the other cluster, made up"

func authorities(t testing.TB, secrets ...string) Authorities {
	t.Helper()
	l, err := ParseSecrets([]byte(strings.Join(secrets, "\n")))
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// Each voter derives the CA from the secret independently, possibly with a different version, so
// the result must never change.
func TestNewAuthority_IsDeterministic(t *testing.T) {
	first := authorities(t, secret)[0]
	caCache.Delete(secret) // Force a new derivation.
	if again := authorities(t, secret)[0]; !bytes.Equal(first.Cert.Raw, again.Cert.Raw) {
		t.Error("made again, it is another one")
	}
	if got := Fingerprint(first.Cert); got != "dQyqbEOYpn6uVa3fpR-D43AC99dKfWYBI206hiT-jgg" {
		t.Errorf("its fingerprint is %s now", got)
	}
	if Fingerprint(authorities(t, other)[0].Cert) == Fingerprint(first.Cert) {
		t.Error("two secrets have one authority")
	}
}

func TestParseSecrets_ChecksLengthAndIgnoresFormatting(t *testing.T) {
	for text, want := range map[string]string{
		"":                       "no cluster secret",
		"# only a remark\n\n":    "no cluster secret",
		"swordfish":              "has 9 characters",
		secret + "\r\nshort\r\n": "has 5 characters",
	} {
		if _, err := ParseSecrets([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", text, err, want)
		}
	}
	if l := authorities(t, "# first", "", secret+"\r", "  "+other+" "); len(l) != 2 || Fingerprint(l[0].Cert) != Fingerprint(authorities(t, secret)[0].Cert) {
		t.Error("remarks, blank lines or the ends of lines count")
	}
	utf16 := []byte{0xff, 0xfe}
	for _, c := range secret {
		utf16 = append(utf16, byte(c), 0)
	}
	for how, text := range map[string][]byte{"with a byte-order mark": []byte("\ufeff" + secret), "in UTF-16": utf16} {
		if l, err := ParseSecrets(text); err != nil || Fingerprint(l[0].Cert) != Fingerprint(authorities(t, secret)[0].Cert) {
			t.Errorf("saved %s it has another authority: %v", how, err)
		}
	}
	if _, err := NewAuthority(NewSecret()); err != nil {
		t.Error(err)
	}
}

func TestJoinToken_AcceptedOnlyIfGenuineAndUnexpired(t *testing.T) {
	now := time.Now()
	here := authorities(t, secret)
	text, err := here.NewToken(command.RoleLearner, "east", now.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if token, err := here.Accept(" "+text+"\n", now); err != nil || token.Role != command.RoleLearner || token.Site != "east" || token.Authority != Fingerprint(here[0].Cert) {
		t.Errorf("its own token: %+v, %v", token, err)
	}
	if _, err := authorities(t, other, secret).Accept(text, now); err != nil {
		t.Errorf("after the secret was replaced: %v", err)
	}
	for what, c := range map[string]struct {
		by   Authorities
		text string
		at   time.Time
		want string
	}{
		"late":    {here, text, now.Add(2 * time.Hour), "expired at"},
		"foreign": {authorities(t, other), text, now, "not issued by this cluster"},
		"changed": {here, strings.Replace(text, ".", "A.", 1), now, "join token"},
		"cut":     {here, text[:40], now, "join token is malformed"},
		"empty":   {here, "", now, "join token is malformed"},
	} {
		if _, err := c.by.Accept(c.text, c.at); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", what, err, c.want)
		}
	}
	if _, err := here.NewToken("king", "east", now); err == nil {
		t.Error("a token for a role that is none")
	}
}

// During a rotation, a node that knows only the old CA trusts certificates from the new one, and
// the rotated nodes still trust the old one.
func TestIssue_OldCACrossSignsNewCA(t *testing.T) {
	now := time.Now()
	before, between, after := authorities(t, secret), authorities(t, other, secret), authorities(t, other)
	name := Name{Site: "home", Role: command.RoleVoter, Node: "n1-01"}
	for _, c := range []struct {
		what         string
		shows, knows Authorities
		trusted      bool
	}{
		{"the new one, to who knows only the old", between, before, true},
		{"the new one, to who knows both", between, between, true},
		{"the old one, to who knows both", before, between, true},
		{"the new one alone, to who knows both", after, between, true},
		{"the new one alone, to who knows only the old", after, before, false},
		{"the old one, to who knows only the new", before, after, false},
	} {
		key, err := newKey()
		if err != nil {
			t.Fatal(err)
		}
		chain, err := c.shows.Issue(key.Public(), name, []string{"127.0.0.1", "localhost"}, now)
		if err != nil {
			t.Fatal(err)
		}
		_, err = newCredentials(chain, key, newTrust(c.knows.Roots()), now)
		if (err == nil) != c.trusted {
			t.Errorf("%s: %v", c.what, err)
		}
	}
}

func TestNameOf_ParsesNodeURI(t *testing.T) {
	for _, uri := range []string{"holdfast://home/voter/n1", "holdfast://east/learner/e1-0123456789abcdef"} {
		name, err := nameOf(t, uri)
		if err != nil || name.String() != uri {
			t.Errorf("%s: %v, %v", uri, name, err)
		}
	}
	for _, uri := range []string{"", "https://home/voter/n1", "holdfast://home/n1", "holdfast://home/king/n1", "holdfast:///voter/n1", "holdfast://home/voter/"} {
		if name, err := nameOf(t, uri); err == nil {
			t.Errorf("%q names %v", uri, name)
		}
	}
}

func nameOf(t *testing.T, uri string) (Name, error) {
	t.Helper()
	cert := &x509.Certificate{}
	if uri != "" {
		u, err := url.Parse(uri)
		if err != nil {
			t.Fatal(err)
		}
		cert.URIs = append(cert.URIs, u)
	}
	return NameOf(cert)
}

// Externally managed files are reloaded when they change, but only if they are valid together.
func TestKeeper_ReloadsOnlyValidFiles(t *testing.T) {
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	write := func(l Authorities, name Name) {
		t.Helper()
		key, err := newKey()
		if err != nil {
			t.Fatal(err)
		}
		chain, err := l.Issue(key.Public(), name, nil, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		leaf, err := x509.ParseCertificate(chain[0])
		if err != nil {
			t.Fatal(err)
		}
		der, err := x509.MarshalPKCS8PrivateKey(key)
		if err != nil {
			t.Fatal(err)
		}
		for name, b := range map[string][]byte{
			"crt": EncodeCertificates([]*x509.Certificate{leaf}), "key": pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), "ca": EncodeCertificates(l.Roots()),
		} {
			if err := os.WriteFile(file(name), b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	cfg := Config{ID: "n1-0123", Name: "n1", Site: "home", CertFile: file("crt"), KeyFile: file("key"), CAFile: file("ca"), Log: hclog.NewNullLogger()}
	k := New(cfg)
	if err := k.Begin(t.Context()); err == nil || !strings.Contains(err.Error(), "crt") {
		t.Errorf("without files: %v", err)
	}
	home := Name{Site: "home", Role: command.RoleVoter, Node: "n1"}
	write(authorities(t, secret), home)
	if err := k.Begin(t.Context()); err != nil {
		t.Fatal(err)
	}
	first := k.Current()
	if !first.Name.Credential().Is(command.Hello{ID: "n1-0123", Name: "n1", Site: "home"}) {
		t.Errorf("it is the certificate of %v", first.Name)
	}
	kept := map[string][]byte{}
	for _, name := range []string{"crt", "key", "ca"} {
		b, err := os.ReadFile(file(name))
		if err != nil {
			t.Fatal(err)
		}
		kept[name] = b
	}
	for what, spoil := range map[string]func(){
		"private key does not match":   func() { write(authorities(t, secret), home); os.WriteFile(file("key"), kept["key"], 0o600) },
		"untrusted CA":                 func() { write(authorities(t, other), home); os.WriteFile(file("ca"), kept["ca"], 0o600) },
		"no PEM certificate":           func() { os.WriteFile(file("ca"), []byte("nothing"), 0o600) },
		"no such file":                 func() { os.Remove(file("key")) },
		"this node is n1 at site home": func() { write(authorities(t, secret), Name{Site: "home", Role: command.RoleVoter, Node: "n2"}) },
		"holdfast://SITE/ROLE/NODE":    func() { write(authorities(t, secret), Name{Site: "home", Role: "king", Node: "n1"}) },
	} {
		spoil()
		if err := k.refresh(t.Context(), false); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("%v, want %q", err, what)
		}
		if s := k.State(); k.Current() != first || !strings.Contains(s.Problem, what) {
			t.Errorf("%s: another certificate is in force, or nothing is said of it: %+v", what, s)
		}
	}
	write(authorities(t, other), home)
	if err := k.refresh(t.Context(), false); err != nil || k.Current() == first || k.State().Problem != "" {
		t.Errorf("files that fit: %v, %+v", err, k.State())
	}
}

// Credentials expire with the first certificate to expire in the chain to the CA.
func TestCredentials_ExpireWithIntermediateCA(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	root, between := authorities(t, secret)[0], authorities(t, other)[0]
	template := *between.Cert
	template.NotAfter, template.AuthorityKeyId = now.Add(48*time.Hour), root.Cert.SubjectKeyId
	middle, err := x509.CreateCertificate(rand.Reader, &template, root.Cert, between.Cert.PublicKey, root.key)
	if err != nil {
		t.Fatal(err)
	}
	key, err := newKey()
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := between.issue(key.Public(), Name{Site: "home", Role: command.RoleVoter, Node: "n1"}, command.Enrollment{}, nil, now)
	if err != nil {
		t.Fatal(err)
	}
	c, err := newCredentials([][]byte{leaf, middle}, key, newTrust([]*x509.Certificate{root.Cert}), now)
	if err != nil {
		t.Fatal(err)
	}
	if !c.Expires().Equal(template.NotAfter) || !c.renewAt().Before(template.NotAfter) {
		t.Errorf("it ends at %v, and what it rests on at %v", c.Expires(), template.NotAfter)
	}
}

// Versions that do not know edges sign all reusable tokens alike, and issue a learner's certificate
// for any role.
func TestSignToken_MakesEdgeTokensInvalidForOlderVersions(t *testing.T) {
	l := authorities(t, secret)
	for role, wantValid := range map[command.Role]bool{command.RoleLearner: true, command.RoleEdge: false} {
		text, err := l.NewToken(role, "east", time.Now().Add(time.Hour))
		body, signature, _ := strings.Cut(strings.TrimPrefix(text, tokenPrefix), ".")
		if valid := signature == l[0].sign(body, JoinToken{}); err != nil || valid != wantValid {
			t.Errorf("%s: valid is %v, with the error %v", role, valid, err)
		}
	}
}

func TestParseSecrets_RejectsErasedBytes(t *testing.T) {
	for _, text := range []string{strings.Repeat("\x00", 44), strings.Repeat("\xff", 44), NewSecret()[:30] + strings.Repeat("\x00", 14)} {
		if _, err := ParseSecrets([]byte(text)); err == nil || !strings.Contains(err.Error(), "corrupt") {
			t.Errorf("%q: got %v", text, err)
		}
	}
}
