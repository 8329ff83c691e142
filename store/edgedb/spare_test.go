package edgedb

import (
	"bytes"
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

func TestOpen_ReadsSpareFormat1(t *testing.T) {
	const sample = "testdata/spare1"
	if *writeSample {
		r := openHolding(t, t.TempDir(), "a/")
		must(t, r.Apply(next(r, "a/1", "one", "a/2", "two")))
		r.RecordFresh(time.Unix(100, 0))
		packSample(t, r, sample)
		storetest.Write(t, filepath.Join(sample, spareName), readFile(t, r.path(spareName)))
	}
	unpacked, err := gzip.NewReader(bytes.NewReader(readFile(t, filepath.Join(sample, replicaName+".gz"))))
	must(t, err)
	data, err := io.ReadAll(unpacked)
	must(t, err)
	dir := t.TempDir()
	storetest.Write(t, filepath.Join(dir, spareName), readFile(t, filepath.Join(sample, spareName)))
	storetest.Write(t, filepath.Join(dir, replicaName), data)
	corruptText(t, filepath.Join(dir, replicaName), "\x02a/") // the held prefix in the record m
	corruptText(t, filepath.Join(dir, replicaName), EntrySubset)
	r := open(t, dir)
	wantContents(t, r, "a/1=one a/2=two")
	if r.Corruptions() == nil || r.LastFresh().Unix() != 100 {
		t.Errorf("certified at %v, with damage %v", r.LastFresh(), r.Corruptions())
	}
}

func TestOpen_IgnoresTheSpareOfAnotherFile(t *testing.T) {
	old := openHolding(t, t.TempDir(), "")
	for range 5 {
		must(t, old.Apply(next(old, "k", "old")))
	}
	old.RecordFresh(time.Unix(200, 0))
	r := openHolding(t, t.TempDir(), "")
	r.RecordFresh(time.Unix(100, 0))
	must(t, r.Apply(next(r, "k", "new")))
	dir := crashed(t, r)
	storetest.Write(t, filepath.Join(dir, spareName), readFile(t, old.path(spareName)))
	olderMeta := (r.current.Load().reader.commit.TxID + 1) % 2
	overwrite(t, filepath.Join(dir, replicaName), int(olderMeta)*os.Getpagesize()+16, 0)
	r = open(t, dir)
	wantContents(t, r, "k=new")
	if r.LastFresh().Unix() != 100 {
		t.Errorf("certified at %v", r.LastFresh())
	}
}

func TestOpen_RevivesNoTokenIfAHeaderIsTornOrOutdated(t *testing.T) {
	const token = EntryOfSetting + "token"
	r := openHolding(t, t.TempDir(), "")
	u := next(r, "k", "v")
	u.Catalog.Put = []Entry{jsonEntry(token, "secret")}
	must(t, r.Apply(u))
	before, size := readFile(t, r.path(replicaName)), os.Getpagesize()
	u = next(r)
	u.Catalog.Delete = []string{token}
	must(t, r.Apply(u))
	for header := range 2 {
		for name, page := range map[string][]byte{"torn": make([]byte, size), "outdated": before[header*size:][:size]} {
			dir, file := crashed(t, r), readFile(t, r.path(replicaName))
			copy(file[header*size:], page)
			storetest.Write(t, filepath.Join(dir, replicaName), file)
			for start := range 2 {
				opened := open(t, dir)
				wantContents(t, opened, "k=v")
				if _, ok := opened.State().Catalog.Get(token); ok {
					t.Errorf("header %d is %s: the token is back at start %d", header, name, start)
				}
				opened.Check()
				must(t, opened.Close())
			}
		}
	}
}

// The previous release wrote no spare file.
func TestOpen_RevivesNoTokenSilentlyWithoutASpare(t *testing.T) {
	const token = EntryOfSetting + "acl/token/hash"
	for _, keys := range []int{1, 200} {
		r := openHolding(t, t.TempDir(), "")
		u := next(r, numbered("k", keys, "value")...)
		u.Catalog.Put = []Entry{jsonEntry(token, "secret"), jsonEntry(EntryOfSetting+"kept", "secret")}
		must(t, r.Apply(u))
		u = next(r, "z", "value")
		u.Catalog.Delete = []string{token}
		must(t, r.Apply(u))
		r.RecordFresh(time.Unix(100, 0))
		whole, size := readFile(t, r.path(replicaName)), os.Getpagesize()
		for at := 0; at < len(bytes.TrimRight(whole, "\x00")); at += size {
			dir, file := crashed(t, r), bytes.Clone(whole)
			clear(file[at:][:size])
			storetest.Write(t, filepath.Join(dir, replicaName), file)
			must(t, os.Remove(filepath.Join(dir, spareName)))
			opened := open(t, dir)
			if _, back := opened.State().Catalog.Get(token); back {
				hadCatalog := bytes.Contains(whole[at:][:size], []byte(EntryOfSetting+"kept"))
				if err := opened.Corruptions(); !hadCatalog || err == nil || !strings.Contains(err.Error(), "deleted token") {
					t.Errorf("%d keys, page %d: the token is back, and the damage is %v", keys, at/size, err)
				}
			}
			must(t, opened.Close())
		}
	}
}

func TestOpen_KeepsRevocationsThatACorruptFileCouldNotStore(t *testing.T) {
	const token = EntryOfSetting + "token"
	r := openHolding(t, t.TempDir(), "")
	u := next(r, "k", "intact", "z", "to be corrupted")
	u.Catalog.Put = []Entry{jsonEntry(token, "secret")}
	must(t, r.Apply(u))
	must(t, r.Apply(next(r, "l", "later")))
	dir := crashed(t, r)
	corruptText(t, filepath.Join(dir, replicaName), "to be corrupted")
	r = open(t, dir)
	u = next(r)
	u.Catalog.Delete = []string{token}
	u.Catalog.Put = []Entry{jsonEntry(EntryOfSession+"large", strings.Repeat("x", unstoredSlot))}
	must(t, r.Apply(u))
	for _, torn := range []int{10, unstoredSlot + 10} {
		dir = crashed(t, r)
		overwrite(t, filepath.Join(dir, unstoredName), torn, ^readFile(t, filepath.Join(dir, unstoredName))[torn])
		opened := open(t, dir)
		if _, back := opened.State().Catalog.Get(token); back || opened.Corruptions() == nil || opened.MayForgetRevocations() {
			t.Errorf("with byte %d torn, the token is back: %v; the damage is %v", torn, back, opened.Corruptions())
		}
	}
}

func TestOpen_ReportsLostRevocationsUntilTheNextProof(t *testing.T) {
	r := openHolding(t, t.TempDir(), "")
	must(t, r.Apply(next(r, "k", "v")))
	restart := func(want bool) {
		t.Helper()
		r.Check()
		if r = open(t, crashed(t, r)); r.MayHaveLostRevocations() != want {
			t.Fatalf("want a report of lost revocations: %v", want)
		}
	}
	restart(false)
	storetest.Write(t, r.path(unstoredName), make([]byte, 2*unstoredSlot))
	restart(true)
	restart(true)
	r.RecordFresh(time.Unix(100, 0))
	restart(false)
}
