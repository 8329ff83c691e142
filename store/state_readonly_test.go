package store

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
)

func openReadOnly(t testing.TB, dir string) *State {
	t.Helper()
	s, err := OpenStateReadOnly(StateConfig{Dir: dir, MaxData: 1 << 28})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

func TestOpenStateReadOnly_ServesIntactKeysWhicheverPageIsTorn(t *testing.T) {
	long.Skip(t)
	const keys = 60
	value := func(i int) string { return fmt.Sprint(i, strings.Repeat(".", 300)) }
	from := openTestState(t, StateConfig{})
	for i := range keys {
		putKey(t, from, fmt.Sprint("k", i), value(i))
	}
	mustFlush(t, from)
	putKey(t, from, "last", "flush")
	certified := time.Unix(1000, 0)
	from.RecordFresh(certified)
	if err := from.Close(); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(from.cfg.Dir)); err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, datadir.StateFile)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	size, wentBack, servedNone := os.Getpagesize(), 0, 0
	for page := range len(bytes.TrimRight(whole, "\x00"))/size + 1 {
		torn := slices.Clone(whole)
		clear(torn[page*size:][:512])
		storetest.Write(t, path, torn)
		before := storetest.Tree(t, dir)
		s, served := openReadOnly(t, dir), 0
		for i := range keys {
			if rec, err := s.Get(fmt.Sprint("k", i)); err == nil && string(rec.Value) == value(i) {
				served++
			} else if !errors.Is(err, command.ErrCorrupt) {
				t.Errorf("page %d: k%d is %.10q, %v", page, i, rec.Value, err)
			}
		}
		if served == 0 {
			servedNone++
		}
		want := certified
		if s.Revision() < from.Revision() {
			wentBack++
			_, want = s.Stamp()
		}
		if got := s.LastFresh(); !got.Equal(want) {
			t.Errorf("page %d: revision %d is fresh as of %v, want %v", page, s.Revision(), got, want)
		}
		if err := s.Close(); err != nil || storetest.Tree(t, dir) != before {
			t.Fatalf("page %d: the directory was changed, or Close failed: %v", page, err)
		}
	}
	if wentBack != 3 {
		t.Errorf("%d pages led to the previous transaction, want the header, the root and the metadata", wentBack)
	}
	if servedNone > 1 {
		t.Errorf("%d pages hide all keys, want at most the only leaf of the keys", servedNone)
	}
}

func TestOpenStateReadOnly_AppliesSavedDeltaAndBatchesInMemory(t *testing.T) {
	from, to := twins(t)
	putKey(t, from, "k1", "new")
	dir := copyOfFiles(t, to)
	storetest.Write(t, filepath.Join(dir, datadir.DeltaFile), transferFor(t, from, to.TransferRequest(false)))
	before := storetest.Tree(t, dir)
	s := openReadOnly(t, dir)
	putKey(t, s, "k2", "replayed")
	for key, want := range map[string]string{"k1": "new", "k2": "replayed"} {
		rec, err := s.Get(key)
		wantValue(t, rec, err, want)
	}
	if err := s.Flush(t.Context()); !errors.Is(err, errReadOnly) {
		t.Errorf("Flush = %v", err)
	}
	if _, err := s.ReceiveTransfer(t.Context(), bytes.NewReader(writeCopy(t, from))); !errors.Is(err, errReadOnly) {
		t.Errorf("ReceiveTransfer = %v", err)
	}
	if err := s.Close(); err != nil || storetest.Tree(t, dir) != before {
		t.Errorf("the directory was changed, or Close failed: %v", err)
	}
}

// A learner opens its state read-only, and a voter repairs it, only after command.ErrCorrupt.
func TestOpenState_ReportsTornPageAsCorruptionWhileChecksumsAreBehind(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "k1", "v")
	mustFlush(t, s)
	const sumsName = datadir.StateFile + ".sums"
	sums, err := os.ReadFile(filepath.Join(s.cfg.Dir, sumsName))
	if err != nil {
		t.Fatal(err)
	}
	putKey(t, s, "k2", "v")
	mustFlush(t, s)
	whole, err := os.ReadFile(filepath.Join(s.cfg.Dir, datadir.StateFile))
	if err != nil {
		t.Fatal(err)
	}
	for at := 0; at < len(bytes.TrimRight(whole, "\x00")); at += os.Getpagesize() {
		torn := slices.Clone(whole)
		clear(torn[at:][:512])
		for _, sums := range [][]byte{sums, nil} { // one transaction behind, or lost
			dir := t.TempDir()
			storetest.Write(t, filepath.Join(dir, datadir.StateFile), torn)
			storetest.Write(t, filepath.Join(dir, sumsName), sums)
			if opened, err := OpenState(StateConfig{Dir: dir, MaxData: 1 << 28}); err == nil {
				opened.Close()
			} else if !errors.Is(err, command.ErrCorrupt) {
				t.Errorf("torn at byte %d: %v", at, err)
			}
			openReadOnly(t, dir)
		}
	}
}

func TestOpenStateReadOnly_ServesAFileThatHasLostBothHeaders(t *testing.T) {
	long.Skip(t)
	s := openTestState(t, StateConfig{})
	for i := range 30 {
		value := strings.Repeat("v", 1000*i)
		putKey(t, s, fmt.Sprint("k", i), value)
		mustFlush(t, s)
		if i == 20 {
			s = reopen(t, s)
		}
		dir := t.TempDir()
		if err := os.CopyFS(dir, os.DirFS(s.cfg.Dir)); err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, datadir.StateFile)
		torn, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		size := os.Getpagesize()
		m, _ := boltfile.ParseMeta(torn)
		if other, _ := boltfile.ParseMeta(torn[size:]); other.TxID > m.TxID {
			m = other
		}
		clear(torn[:2*size])
		storetest.Write(t, path, torn)
		before := storetest.Tree(t, path)
		rec, err := openReadOnly(t, dir).Get(fmt.Sprint("k", i))
		wantValue(t, rec, err, value)
		if storetest.Tree(t, path) != before {
			t.Fatal("the file was changed")
		}
		if i > 0 { // Without the root page, the previous transaction remains.
			clear(torn[int(m.Root)*size:][:size])
			storetest.Write(t, path, torn)
			rec, err = openReadOnly(t, dir).Get(fmt.Sprint("k", i-1))
			wantValue(t, rec, err, value[1000:])
		}
	}
}
