package subset

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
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

func TestOpen_KeepsRevocationsWithoutReservedSpace(t *testing.T) {
	token := func(i int) string {
		return fmt.Sprintf("%s%x", EntryOfSetting+command.SettingsOfSecrets, sha256.Sum256([]byte{byte(i)}))
	}
	policy := func(i int) string { return fmt.Sprintf("%sacl/policy/%d", EntryOfSetting, i) }
	for _, changes := range []int{1, 100} {
		var entries []Entry
		for i := range 200 {
			entries = append(entries, jsonEntry(token(i), "secret"), jsonEntry(policy(i), "grants"))
		}
		r := upgradedOnAFullDisk(t, entries)
		var d CatalogDiff
		for i := range changes {
			d.Delete, d.Put = append(d.Delete, token(i)), append(d.Put, jsonEntry(policy(i), strings.Repeat("denies", 2000)), jsonEntry(policy(1000+i), "denies"))
		}
		r.applyInMemory(r.State().Head, d)
		for restart := range 2 {
			must(t, r.Close())
			r = open(t, r.dir)
			r.Check()
			for i := range 200 {
				if _, valid := r.State().Catalog.Get(token(i)); valid != (i >= changes) {
					t.Fatalf("after %d changes and restart %d, token %d is valid: %v", changes, restart, i, valid)
				}
			}
			for _, put := range d.Put {
				if e, _, err := r.State().entry(put.Name); !strings.Contains(string(e.Value), "denies") && (err == nil || changes == 1) {
					t.Fatalf("after %d changes, %s is %q, with error %v", changes, put.Name, e.Value, err)
				}
			}
			if _, kept, err := r.State().entry(policy(150)); !kept || r.HasOmissions() != (changes > 1) || r.MayForgetRevocations() || r.MayHaveLostRevocations() {
				t.Errorf("an unchanged policy is kept: %v (%v); may forget: %v; may have lost: %v", kept, err, r.MayForgetRevocations(), r.MayHaveLostRevocations())
			}
		}
	}
}
