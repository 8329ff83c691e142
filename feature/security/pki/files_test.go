package pki

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

func TestKeeper_IssuesCertificatesForAllValidNames(t *testing.T) {
	for _, name := range []string{"inc.", "a..b", "A_b-"} {
		k := New(Config{ID: name + "-01", Site: name, Hosts: []string{name}, Secret: secret, Log: hclog.NewNullLogger()})
		if err := k.Begin(t.Context()); err != nil || k.Current().Name.Site != name {
			t.Errorf("site and node %q: %v", name, err)
		}
	}
}

func TestKeeper_ExplainsUnusableFiles(t *testing.T) {
	ca := authorities(t, secret)[0]
	key, _ := newKey()
	keyDER, _ := x509.MarshalPKCS8PrivateKey(key)
	for want, c := range map[string]struct {
		keyType string
		usage   x509.ExtKeyUsage
		hosts   []string
	}{
		"passphrase":  {"ENCRYPTED PRIVATE KEY", x509.ExtKeyUsageServerAuth, []string{"n1"}},
		"serverAuth":  {keyBlock, x509.ExtKeyUsageClientAuth, []string{"n1"}},
		"no DNS name": {keyBlock, x509.ExtKeyUsageServerAuth, nil},
	} {
		der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{
			NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(Lifetime), ExtKeyUsage: []x509.ExtKeyUsage{c.usage}, DNSNames: c.hosts,
			URIs: []*url.URL{Name{Site: "home", Role: command.RoleVoter, Node: "n1"}.URI()},
		}, ca.Cert, key.Public(), ca.key)
		if err != nil {
			t.Fatal(err)
		}
		file := func(kind string, der []byte) string {
			path := filepath.Join(t.TempDir(), "pem")
			if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
				t.Fatal(err)
			}
			return path
		}
		k := New(Config{
			Name: "n1", Site: "home", ServesHTTPS: true, Log: hclog.NewNullLogger(),
			CertFile: file(chainBlock, der), KeyFile: file(c.keyType, keyDER), CAFile: file(chainBlock, ca.Cert.Raw),
		})
		_ = k.Begin(t.Context())
		if problem := k.State().Problem; !strings.Contains(problem, want) {
			t.Errorf("problem is %q, want it to mention %q", problem, want)
		}
	}
}

func TestSecretExposed_AcceptsKubernetesMounts(t *testing.T) {
	self, group := uint32(os.Geteuid()), uint32(os.Getegid())
	for _, c := range []struct {
		mode     fs.FileMode
		uid, gid uint32
		want     bool
	}{{0o600, self, group, false}, {0o440, self + 1, group, false}, {0o440, self, group, true}, {0o440, self + 1, group + 1, true}, {0o444, self + 1, group, true}} {
		info, err := fstest.MapFS{"secret": {Mode: c.mode, Sys: &syscall.Stat_t{Uid: c.uid, Gid: c.gid}}}.Stat("secret")
		if err != nil || SecretExposed(info) != c.want {
			t.Errorf("%+v: got the opposite, or %v", c, err)
		}
	}
}

// The sample's key was made for this test, and protects nothing.
func TestReadCredentials_OpensAReleasedFileWithAnOutdatedToken(t *testing.T) {
	c, err := readCredentials("testdata/credentials-752db727.pem", time.Date(2027, 1, 5, 0, 0, 0, 0, time.UTC))
	if err != nil {
		t.Fatal(err)
	}
	if c.outdatedToken != "0123456789abcdef" || c.Name.Site != "home" {
		t.Errorf("got the outdated token %q at the site %q", c.outdatedToken, c.Name.Site)
	}
}
