package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

type withLockouts struct {
	Readmissions
	lockouts []command.Lockout
}

func (w *withLockouts) Lockouts() ([]command.Lockout, error) { return w.lockouts, nil }

func TestKeeper_NeverTrustsABannedSecretAgain(t *testing.T) {
	const stolen, next = secret, other
	var cluster withLockouts
	start := func(dir string) *Keeper {
		return New(Config{
			ID: "n1", Site: "home", Role: command.RoleVoter, SecretFile: filepath.Join(dir, "secret"), KeptFile: filepath.Join(dir, "tls", "node.pem"),
			Readmissions: &cluster, Log: hclog.NewNullLogger(),
		})
	}
	exposed := Fingerprint(authorities(t, stolen)[0].Cert)
	load := func(k *Keeper, trusted bool, secrets ...string) {
		t.Helper()
		if err := os.WriteFile(k.cfg.SecretFile, []byte(strings.Join(secrets, "\n")), 0o600); err != nil {
			t.Fatal(err)
		}
		err := k.refresh(t.Context(), false)
		if s := k.State(); k.Check() != nil || slices.Contains(s.Authorities, exposed) != trusted || errors.Is(err, errBannedSecret) != (!trusted && slices.Contains(secrets, stolen)) {
			t.Fatalf("want trusted %t, got %+v", trusted, s)
		}
	}
	dir := t.TempDir()
	k := start(dir)
	load(k, true, stolen)
	load(k, false, next)
	load(k, true, next, stolen) // An ordinary rotation can be reverted.
	cluster.lockouts = []command.Lockout{{ExposedCAs: []string{exposed}}}
	load(k, true, next, stolen)
	load(k, false, next)
	load(k, false, next, stolen)
	load(k, false, next, stolen)
	load(k, false, stolen, next)
	load(k, false, stolen)

	added := start(t.TempDir())
	load(added, true, next, stolen)
	chain, _ := x509.ParseCertificates(slices.Concat(k.Current().Certificate.Certificate...))
	if err := added.verify(tls.ConnectionState{PeerCertificates: chain}); err != nil {
		t.Fatal(err)
	}
	load(added, false, next, stolen)

	cluster.lockouts = nil // The state is not open at a start.
	if err := start(dir).Begin(t.Context()); !errors.Is(err, errBannedSecret) {
		t.Errorf("a start with only the stolen secret returned %v", err)
	}
	load(start(dir), false, next, stolen)
}
