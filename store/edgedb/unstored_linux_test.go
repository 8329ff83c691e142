package edgedb

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// upgradedOnAFullDisk returns a replica with the given entries, opened from only the files that an earlier version keeps.
func upgradedOnAFullDisk(t *testing.T, entries []Entry) *Replica {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Skipf("SKIPPED: cannot mount a file system: %v", err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	r := openHolding(t, dir, "")
	u := next(r, "k", "v")
	u.Catalog.Put = entries
	must(t, r.Apply(u))
	r.RecordFresh(time.Unix(100, 0))
	must(t, r.Close())
	must(t, removeFiles(r.path(unstoredName), r.path(spareName), r.path(settingsName), r.path(reserveName)))
	if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 8<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	return open(t, dir)
}

func TestOpen_RejectsAllTokensAfterARevocationWithoutReservedSpace(t *testing.T) {
	r := upgradedOnAFullDisk(t, []Entry{jsonEntry(tokenEntry(0), "kept"), jsonEntry(tokenEntry(1), "revoked")})
	restart := func() {
		r.Check()
		must(t, r.Close())
		r = open(t, r.dir)
	}
	restart()
	wantTokens(t, r, 0, nil) // a full disk alone rejects nothing
	r.applyInMemory(r.State().Head, CatalogDiff{Delete: []string{tokenEntry(1)}})
	wantTokens(t, r, 1, nil)
	if !r.MayForgetRevocations() {
		t.Error("the failed write is not reported")
	}
	upstream := r.State().Catalog
	must(t, r.Close())
	for _, dir := range []string{r.dir, crashed(t, r)} { // the second has room
		r = open(t, dir)
		wantTokens(t, r, 1, command.ErrCorrupt)
		restart()
		wantTokens(t, r, 1, command.ErrCorrupt)
	}
	must(t, r.Apply(Update{Head: r.State().Head, Catalog: upstream.DiffFrom(r.State().Catalog)}))
	restart()
	wantTokens(t, r, 1, nil)
}
