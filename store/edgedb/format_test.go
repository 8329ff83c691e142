package edgedb

import (
	"compress/gzip"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

var writeSample = flag.Bool("write-sample", false, "write the sample of the current file format to testdata")

func createSample(t *testing.T, to string) {
	r := openHolding(t, t.TempDir(), "a/", "b/")
	must(t, r.Apply(next(r, "a/1", "old", "a/\x00", "zero", "b/1", "gone")))
	r.RecordFresh(time.Unix(100, 0))
	must(t, r.Apply(Update{
		Head: headAt(3), Changes: []command.Change{set(2, 0, "a/1", "new"), deleted(3, "b/1")},
		Catalog: CatalogDiff{Put: []Entry{jsonEntry(EntryOfSetting+"limit", 7)}},
	}))
	must(t, r.Apply(Update{Head: headAt(9)}))
	packSample(t, r, to)
}

// packSample writes the compressed files of a replica to a directory.
func packSample(t *testing.T, r *Replica, to string) {
	must(t, os.MkdirAll(to, 0o755))
	for _, name := range []string{replicaName, headName} {
		data, err := os.ReadFile(r.path(name))
		must(t, err)
		var packed strings.Builder
		w := gzip.NewWriter(&packed)
		must(t, errorOf(w.Write(data)))
		must(t, w.Close())
		storetest.Write(t, filepath.Join(to, name+".gz"), []byte(packed.String()))
	}
}

// openSample opens a copy of the output of packSample.
func openSample(t *testing.T, sample string) *Replica {
	dir := t.TempDir()
	for _, name := range []string{replicaName, headName} {
		f, err := os.Open(filepath.Join(sample, name+".gz"))
		must(t, err)
		defer f.Close()
		unpacked, err := gzip.NewReader(f)
		must(t, err)
		data, err := io.ReadAll(unpacked)
		must(t, err)
		storetest.Write(t, filepath.Join(dir, name), data)
	}
	return open(t, dir)
}

func TestOpen_ReadsFormat1(t *testing.T) {
	const sample = "testdata/format1"
	if *writeSample {
		createSample(t, sample)
	}
	r := openSample(t, sample)
	wantContents(t, r, "a/\x00=zero a/1=new")
	v := view(t, r)
	limit, _, _ := v.Setting("limit")
	gone, err := v.ChangeAt(command.Position{Revision: 1, K: 2})
	if err != nil || string(gone.Record.Value) != "gone" || string(limit) != "7" || v.Head() != headAt(9) || r.LastFresh().Unix() != 100 {
		t.Errorf("change %+v with error %v, setting %q, head %+v, certified at %v", gone, err, limit, v.Head(), r.LastFresh())
	}
	must(t, r.Apply(next(r, "b/2", "v")))
}

func TestOpen_ReadsFormat2(t *testing.T) {
	const sample = "testdata/format2"
	if *writeSample {
		r := openHolding(t, t.TempDir(), "a/")
		u := next(r, "a/expiring", "1", "a/permanent", "2")
		u.Changes[0].Record.TTL = time.Hour
		must(t, r.Apply(u))
		packSample(t, r, sample)
	}
	r := openSample(t, sample)
	wantContents(t, r, "a/expiring=1 a/permanent=2")
	if rec, err := view(t, r).Get("a/expiring"); err != nil || rec.TTL != time.Hour {
		t.Errorf("the TTL is %v, %v", rec.TTL, err)
	}
}

func TestOpen_RejectsANewerFormatAndKeepsTheFile(t *testing.T) {
	r := open(t, t.TempDir())
	must(t, r.current.Load().reader.file.update(new(totals), func(w *writer) error {
		w.putFormat(stagingFormat + 1)
		return nil
	}))
	must(t, r.Close())
	before := storetest.Tree(t, r.dir)
	storetest.WantOneLine(t, errorOf(Open(r.dir, nil)), "format 5")
	if storetest.Tree(t, r.dir) != before {
		t.Error("the files were changed")
	}
}
