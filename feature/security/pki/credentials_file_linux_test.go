package pki

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
)

func TestKeeper_SavesCredentialsOnAFullDisk(t *testing.T) {
	dir, now := t.TempDir(), time.Now()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m"); err != nil {
		t.Skipf("SKIPPED: cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path := filepath.Join(dir, "node.pem")
	fill := func() { _ = os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 1<<20), 0o600) }
	save := func(secrets ...string) (*Credentials, error) {
		cas := authorities(t, secrets...)
		key, err := newKey()
		must(err)
		chain, err := cas.Issue(key.Public(), Name{Site: "east", Role: command.RoleEdge, Node: "e1"}, nil, now)
		must(err)
		c, err := newCredentials(chain, key, newTrust(cas.Roots()), now)
		must(err)
		k := New(Config{ID: "e1", KeptFile: path, Log: hclog.NewNullLogger()})
		k.cfg.Last.Store(c)
		return c, k.refresh(t.Context(), false)
	}
	wantStored := func(want *Credentials, paths ...string) {
		t.Helper()
		for _, path := range paths {
			got, err := readCredentials(path, now)
			must(err)
			if !got.Certificate.Leaf.Equal(want.Certificate.Leaf) || len(got.Authorities) != len(want.Authorities) {
				t.Fatalf("%s has other credentials", path)
			}
		}
	}
	last, err := save(secret)
	must(err)
	wantStored(last, path, spareOf(path))
	fill()
	for _, secrets := range [][]string{{secret, NewSecret(), NewSecret()}, {secret}} {
		last, err = save(secrets...)
		must(err)
		wantStored(last, path, spareOf(path))
	}
	for _, torn := range []string{path, spareOf(path)} {
		info, err := os.Stat(torn)
		must(err)
		must(os.WriteFile(torn, make([]byte, info.Size()), 0o600))
		last, err = save(secret)
		must(err)
		wantStored(last, path, spareOf(path))
	}

	must(os.Remove(spareOf(path)))
	fill()
	if _, err := save(secret); !errors.Is(err, errNotSaved) {
		t.Errorf("got %v, but the only copy must not be overwritten", err)
	}
	wantStored(last, path)
}
