package store

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

// deepState is a closed state whose tables have branch pages, and whose free pages hold old values
// and deleted keys.
type deepState struct {
	dir        string
	file, sums []byte
	// model maps each key to its value, or to "" if the key is deleted.
	model map[string]string
	// types has the type of each page as bbolt names it, or "" for an overflow page.
	types    []string
	branches []int
	revision uint64
}

func newDeepState(t *testing.T) *deepState {
	size := os.Getpagesize()
	d := &deepState{dir: t.TempDir(), model: map[string]string{}}
	s := openTestState(t, StateConfig{})
	read := func(suffix string) []byte {
		b, err := os.ReadFile(filepath.Join(s.cfg.Dir, datadir.StateFile+suffix))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for round, every := range []int{1, 2, 3} {
		for i := 0; i < 45; i += every {
			key := fmt.Sprintf("k%02d%s", i, strings.Repeat("-", min(size/5, command.MaxKey-3)))
			if round == 2 {
				d.model[key], d.revision = "", deleteKey(t, s, key)
			} else {
				d.model[key] = fmt.Sprint(round, strings.Repeat(".", i/44*size)) // one value has overflow pages
				putKey(t, s, key, d.model[key])
			}
		}
		mustFlush(t, s)
	}
	inOneEntry(t, s, func(*Batch) {}) // now the previous transaction has the same keys
	mustFlush(t, s)
	err := s.current.Load().file.DB.View(func(tx *bbolt.Tx) error {
		d.types = make([]string, int(tx.Size())/size)
		for id := 0; id < len(d.types); id++ {
			info, err := tx.Page(id)
			if err != nil {
				return err
			}
			d.types[id] = info.Type
			if info.Type == "branch" {
				d.branches = append(d.branches, id)
			}
			if info.Type != "free" {
				id += info.OverflowCount
			}
		}
		return nil
	})
	if err := errors.Join(err, s.Close(), os.CopyFS(d.dir, os.DirFS(s.cfg.Dir))); err != nil {
		t.Fatal(err)
	}
	if len(d.branches) < 5 || !slices.Contains(d.types, "free") {
		t.Fatalf("the file needs free pages and branches below a root, but has %q", d.types)
	}
	d.file, d.sums = read("")[:len(d.types)*size], read(pages.ChecksumSuffix)
	return d
}

// write stores the file with zeros at the start of the given pages, and the given checksum file.
func (d *deepState) write(t *testing.T, sums []byte, torn ...int) {
	file := slices.Clone(d.file)
	for _, id := range torn {
		clear(file[id*os.Getpagesize():][:512])
	}
	storetest.Write(t, filepath.Join(d.dir, datadir.StateFile), file)
	storetest.Write(t, filepath.Join(d.dir, datadir.StateFile+pages.ChecksumSuffix), sums)
}

// compare checks that each read of s matches the model or fails with command.ErrCorrupt. It returns
// the number of reads that failed.
func (d *deepState) compare(t *testing.T, s *State, name string) (failed int) {
	t.Helper()
	check := func(read string, matches bool, err error) {
		t.Helper()
		if errors.Is(err, command.ErrCorrupt) {
			failed++
		} else if err != nil || !matches {
			t.Errorf("%s: %.12s differs from the model (error: %v)", name, read, err)
		}
	}
	v := mustView(t, s)
	defer v.Close()
	live := map[string]string{}
	for key, want := range d.model {
		rec, err := v.Get(key)
		if want != "" {
			live[key] = want
		} else if errors.Is(err, command.ErrKeyNotFound) {
			err = nil
		}
		check("Get "+key, string(rec.Value) == want, err)
		var last command.Change
		err = v.KeyHistory(key, func(c command.Change) bool { last = c; return false })
		check("History "+key, last.Record.Key == key && string(last.Record.Value) == want, err)
	}
	scanned := map[string]string{}
	err := v.Scan("k", "", func(r command.Record) bool { scanned[r.Key] = string(r.Value); return true })
	check("Scan", maps.Equal(scanned, live), err)
	keys, _, err := v.TreeSize("k")
	check("TreeSize", keys == uint64(len(live)), err)
	revision, err := v.PrefixRevision("k")
	check("Revision", revision == d.revision, err)
	return failed
}

// compareReadOnly is like compare for the files that write has stored.
func (d *deepState) compareReadOnly(t *testing.T, name string) (failed int) {
	t.Helper()
	s := openReadOnly(t, d.dir)
	defer s.Close()
	return d.compare(t, s, name)
}

func TestOpenStateReadOnly_LosesNoKeyToATornBranch(t *testing.T) {
	long.Skip(t)
	d := newDeepState(t)
	for _, sums := range [][]byte{d.sums, nil} {
		for id, kind := range d.types {
			name := fmt.Sprintf("%s page %d, %d bytes of checksums", kind, id, len(sums))
			d.write(t, sums, id)
			if failed := d.compareReadOnly(t, name); failed > 0 && kind != "leaf" && kind != "" {
				t.Errorf("%s: %d reads failed", name, failed)
			}
		}
	}
}

func TestOpenStateReadOnly_RebuildsABranchWhoseHeaderIsIntact(t *testing.T) {
	d := newDeepState(t)
	whole, size := d.file, os.Getpagesize()
	for _, id := range d.branches {
		d.file = slices.Clone(whole)
		clear(d.file[id*size:][512:size])
		d.write(t, d.sums)
		if failed := d.compareReadOnly(t, fmt.Sprint("page ", id)); failed > 0 {
			t.Errorf("page %d: %d reads failed", id, failed)
		}
	}
}

// A branch that is rebuilt without one of its children would report that child's keys as missing.
func TestOpenStateReadOnly_ServesNothingWrongBelowATornBranchWithASecondFault(t *testing.T) {
	long.Skip(t)
	d := newDeepState(t)
	size := os.Getpagesize()
	for _, branch := range storetest.Sample(d.branches) {
		child, err := (&boltfile.Node{Page: d.file[branch*size:]}).Element(1)
		if err != nil {
			t.Fatal(err)
		}
		others := append([]int{int(child.Child), slices.Index(d.types, "freelist")}, d.branches...)
		for _, sums := range [][]byte{d.sums, nil} {
			for _, other := range others {
				d.write(t, sums, branch, other)
				d.compareReadOnly(t, fmt.Sprintf("pages %d and %d, %d bytes of checksums", branch, other, len(sums)))
			}
		}
	}
}

// A freelist that omits a free page makes old keys look like children of the torn branch.
func TestOpenStateReadOnly_AdoptsNoFreePageIfTheFreelistIsWrong(t *testing.T) {
	d := newDeepState(t)
	list := d.file[slices.Index(d.types, "freelist")*os.Getpagesize():]
	free, err := boltfile.FreePages(list)
	if err != nil {
		t.Fatal(err)
	}
	whole := bytes.Clone(free)
	for at := 8; at < len(free); at += 8 {
		copy(free, whole)
		copy(free[at:at+8], whole)
		for _, branch := range storetest.Sample(d.branches) {
			d.write(t, nil, branch)
			d.compareReadOnly(t, fmt.Sprintf("page %d, entry %d of the freelist", branch, at/8))
		}
	}
}

func TestOpenState_ReadsPastATornBranchOnlyIfConfigured(t *testing.T) {
	d := newDeepState(t)
	opened := 0
	for _, id := range d.branches {
		for _, rebuild := range []bool{false, true} {
			d.write(t, d.sums, id)
			s, err := OpenState(StateConfig{Dir: d.dir, MaxData: 1 << 28, Rescue: rebuild})
			if errors.Is(err, command.ErrCorrupt) {
				continue // the page leads to the newest revision
			} else if err != nil {
				t.Fatal(err)
			}
			opened++
			name := fmt.Sprintf("page %d, Rescue %t", id, rebuild)
			if failed := d.compare(t, s, name); failed == 0 != rebuild {
				t.Errorf("%s: %d reads failed", name, failed)
			}
			if len(s.Corruptions()) == 0 {
				t.Errorf("%s: the corruption is not reported", name)
			}
			if rebuild { // bbolt must not get to see the torn page
				inOneEntry(t, s, func(b *Batch) {
					for key := range d.model {
						setKey(t, b, key, "new")
					}
				})
				if err := s.flushOnce(); !errors.Is(err, command.ErrCorrupt) || !strings.Contains(err.Error(), "checksum") {
					t.Errorf("%s: the flush returned %v", name, err)
				}
			}
			_ = s.Close() // it may be unable to flush
		}
	}
	if opened == 0 {
		t.Error("the state never opened")
	}
}

func TestOpenStateReadOnly_VerifiesPagesThatHaveNoChecksum(t *testing.T) {
	d, size := newDeepState(t), os.Getpagesize()
	for id, kind := range d.types {
		if kind != "leaf" && kind != "branch" && kind != "freelist" {
			continue
		}
		used := len(bytes.TrimRight(d.file[id*size:][:size], "\x00"))
		for _, from := range []int{boltfile.PageHeader, used / 2, used - 8} {
			file := slices.Clone(d.file)
			clear(file[id*size:][from:size])
			storetest.Write(t, filepath.Join(d.dir, datadir.StateFile), file)
			storetest.Write(t, filepath.Join(d.dir, datadir.StateFile+pages.ChecksumSuffix), nil)
			name := fmt.Sprintf("%s %d is torn at byte %d", kind, id, from)
			if failed := d.compareReadOnly(t, name); kind != "leaf" && failed > 0 {
				t.Errorf("%s: %d reads failed", name, failed)
			}
		}
	}
}

func TestOpenState_DoesNotAdoptTheChecksumOfATornPage(t *testing.T) {
	s, size := openTestState(t, StateConfig{}), os.Getpagesize()
	read := func(suffix string) []byte {
		b, err := os.ReadFile(filepath.Join(s.cfg.Dir, datadir.StateFile+suffix))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	putKey(t, s, "first", "v")
	mustFlush(t, s)
	behind := read(pages.ChecksumSuffix)
	putKey(t, s, "second", "v")
	mustFlush(t, s)
	whole := read("")
	for at := 2 * size; at < len(bytes.TrimRight(whole, "\x00")); at += size {
		for _, sums := range [][]byte{behind, nil} {
			dir, torn := t.TempDir(), slices.Clone(whole)
			clear(torn[at:][boltfile.PageHeader:size])
			storetest.Write(t, filepath.Join(dir, datadir.StateFile), torn)
			storetest.Write(t, filepath.Join(dir, datadir.StateFile+pages.ChecksumSuffix), sums)
			for range 2 { // the second start finds the checksums that the first has saved
				opened, err := OpenState(StateConfig{Dir: dir, MaxData: 1 << 28})
				if err == nil {
					_, err = opened.Get("second")
					opened.Close()
				}
				if err != nil && !errors.Is(err, command.ErrCorrupt) {
					t.Errorf("page %d, with %d bytes of checksums: %v", at/size, len(sums), err)
				}
			}
		}
	}
}
