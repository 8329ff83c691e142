package pki

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

func TestKeeper_RestartsWithTheLastGoodFiles(t *testing.T) {
	issue := func(v validity) []byte { // a certificate and its key in one file
		c := datedKeeper(t, command.RoleEdge, false, days(-999, 999), v).Current().Certificate
		key, _ := x509.MarshalPKCS8PrivateKey(c.PrivateKey)
		return append(EncodeCertificates([]*x509.Certificate{c.Leaf}), pem.EncodeToMemory(&pem.Block{Type: keyBlock, Bytes: key})...)
	}
	good, ca := issue(days(-1, 30)), EncodeCertificates(authorities(t, secret).Roots())
	for name, c := range map[string]struct {
		pair, ca           []byte
		tmpfs, erase, want bool
	}{
		"truncated":           {pair: good[:200], ca: ca, want: true},
		"expired":             {pair: issue(days(-9, -1)), ca: ca, want: true},
		"future":              {pair: issue(days(1, 9)), ca: ca, want: true},
		"truncated CA":        {pair: good, ca: ca[:200], want: true},
		"replaced CA":         {pair: good, ca: EncodeCertificates(authorities(t, NewSecret()).Roots())},
		"erased":              {ca: ca, erase: true},
		"tmpfs, key lost":     {ca: ca, tmpfs: true},
		"tmpfs, key retained": {pair: good[200:], ca: ca, tmpfs: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			data, dir := filepath.Join(t.TempDir(), ".tls"), t.TempDir()
			if c.tmpfs {
				other := "/dev/shm" // this case runs on Linux
				if strings.HasPrefix(dir, other) {
					other = "/var/tmp"
				}
				var err error
				if dir, err = os.MkdirTemp(other, "holdfast"); err != nil {
					t.Skip(err)
				}
				defer os.RemoveAll(dir)
				if os.Rename(t.TempDir(), filepath.Join(dir, "probe")) == nil {
					t.Skip("there is no second file system")
				}
			}
			file, caFile := filepath.Join(dir, "pair"), filepath.Join(dir, "ca")
			start := func(pair, ca []byte) *Keeper {
				must(os.WriteFile(file, pair, 0o600))
				must(os.WriteFile(caFile, ca, 0o600))
				k := New(Config{
					ID: "node", Site: "site", Role: command.RoleEdge, HasData: true, Log: hclog.NewNullLogger(),
					CertFile: file, KeyFile: file, CAFile: caFile, KeptFile: filepath.Join(data, "node.pem"),
				})
				_ = k.Begin(t.Context())
				return k
			}
			must(start(good, ca).Check())
			if text, _ := os.ReadFile(filepath.Join(data, lastGoodPair)); bytes.Contains(text, []byte(keyBlock)) == c.tmpfs {
				t.Errorf("the copy has the key: %v", c.tmpfs)
			}
			if !NeverEnrolled(data) {
				t.Error("the copies count as an enrollment")
			}
			if c.erase {
				must(EraseKeyCopy(data))
			}
			k := start(c.pair, c.ca)
			first := k.Current()
			if err := k.refresh(t.Context(), false); err == nil || (k.Check() == nil) != c.want || k.Current() != first {
				t.Errorf("the problem is %v, the check gives %v, reloaded: %v", err, k.Check(), k.Current() != first)
			}
			must(os.WriteFile(file, issue(days(-1, 60)), 0o600))
			must(os.WriteFile(caFile, ca, 0o600))
			must(k.refresh(t.Context(), false))
		})
	}
}
