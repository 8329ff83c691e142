package store

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

const crashDirVar = "HOLDFAST_TEST_CRASH_DIR"

func crashEntry(index uint64) scriptEntry {
	return randomEntry(rand.New(rand.NewPCG(seed.Value(), index)), index)
}

// applyForever is the child process that the next test kills. It applies
// entries forever and prints the index of each one after publishing it.
func applyForever(t *testing.T, dir string) {
	s := openTestState(t, StateConfig{Dir: dir, BufferBytes: 32 << 10, BufferAge: 3 * time.Millisecond})
	for index := s.appliedIndex() + 1; ; index++ {
		applyScript(t, s, crashEntry(index))
		fmt.Printf("published %d\n", index)
	}
}

func TestKill_ReadsNeverGoBack(t *testing.T) {
	if dir := os.Getenv(crashDirVar); dir != "" {
		applyForever(t, dir)
	}
	dir := t.TempDir()
	r := seed.Rand(t)
	m, applied := newModel(), uint64(0)
	for round := range 5 {
		child := exec.Command(os.Args[0], "-test.run=^TestKill_ReadsNeverGoBack$")
		child.Env = append(os.Environ(), crashDirVar+"="+dir)
		out, err := child.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := child.Start(); err != nil {
			t.Fatal(err)
		}
		lines, published := bufio.NewScanner(out), uint64(0)
		for n := 50 + r.IntN(300); lines.Scan(); n-- {
			if i, err := strconv.ParseUint(strings.TrimPrefix(lines.Text(), "published "), 10, 64); err == nil {
				published = i
			}
			if n == 0 {
				if err := child.Process.Kill(); err != nil {
					t.Fatal(err)
				}
			}
		}
		_ = child.Wait()
		if published == 0 {
			t.Fatal("the child published nothing")
		}

		s := openTestState(t, StateConfig{Dir: dir})
		marker, clean := s.Marker()
		index := s.appliedIndex()
		if marker < published || index > marker || !clean {
			t.Errorf("round %d: published %d, marker at %d (clean %v), state at %d", round, published, marker, clean, index)
		}
		if index < applied {
			t.Errorf("round %d: the file went from %d back to %d", round, applied, index)
		}
		for ; applied < index; applied++ {
			m.apply(crashEntry(applied + 1))
		}
		m.check(t, s, r)
		// Apply the log up to the marker, as a starting node does.
		for ; applied < marker; applied++ {
			applyScript(t, s, crashEntry(applied+1))
			m.apply(crashEntry(applied + 1))
		}
		m.check(t, s, r)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOpenState_RejectsTruncatedFile(t *testing.T) {
	s := someState(t)
	mustFlush(t, s)
	whole := copyOfFiles(t, s)
	info, err := os.Stat(filepath.Join(whole, datadir.StateFile))
	if err != nil {
		t.Fatal(err)
	}
	used := int64(0) // the file is longer than its used pages
	v := mustView(t, s)
	used = v.file.Bolt().Size()
	v.Close()
	for _, size := range []int64{1, 100, 4096, 8192, used / 2, used - 1} {
		dir := copyOfFiles(t, s)
		if err := os.Truncate(filepath.Join(dir, datadir.StateFile), min(size, info.Size())); err != nil {
			t.Fatal(err)
		}
		if _, err := OpenState(StateConfig{Dir: dir}); !errors.Is(err, command.ErrCorrupt) {
			t.Errorf("cut at %d of %d: %v", size, used, err)
		}
	}
}

func TestCorruptRecord_FailsEveryKindOfRead(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "a", "kept")
	putKey(t, s, "b", "to be damaged")
	putKey(t, s, "c", "kept")
	for range 4 { // a state does not open if the page of its newest revision is corrupt
		putKey(t, s, "d", string(make([]byte, os.Getpagesize())))
	}
	mustFlush(t, s)
	dir := copyOfFiles(t, s)
	flip(t, filepath.Join(dir, datadir.StateFile), "to be damaged")
	s = openTestState(t, StateConfig{Dir: dir})
	v := mustView(t, s)
	rec, err := v.Get("a")
	wantValue(t, rec, err, "kept")
	rec, err = v.Get("c")
	wantValue(t, rec, err, "kept")
	_, err = v.Get("b")
	_, pastErr := v.GetAt("b", 2)
	for what, err := range map[string]error{
		"get": err, "get in the past": pastErr,
		"scan":   v.Scan("", "", func(command.Record) bool { return true }),
		"export": s.Export(context.Background(), "", 0, func(command.Record) error { return nil }),
		"copy":   s.WriteTransfer(context.Background(), nil, &bytes.Buffer{}),
	} {
		if !errors.Is(err, command.ErrCorrupt) {
			t.Errorf("%s: %v", what, err)
		}
	}
	b := s.Begin()
	if _, _, err := b.Get("b"); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("batch: %v", err)
	}
	if err := b.Publish(); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("publish of a batch that met damage: %v", err)
	}
	// A full transfer from a peer repairs the state.
	from := openTestState(t, StateConfig{})
	for i, value := range []string{"kept", "healed", "kept", "4", "5", "6", "7"} {
		putKey(t, from, string(rune('a'+i)), value)
	}
	receiveCopy(t, s, writeCopy(t, from))
	if err := s.InstallTransfer(false); err != nil {
		t.Fatal(err)
	}
	rec, err = s.Get("b")
	wantValue(t, rec, err, "healed")
}

// flip flips one bit in each occurrence of text in the file.
func flip(t testing.TB, path, text string) {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Contains(b, []byte(text)) {
		t.Fatalf("%q is not in the file", text)
	}
	bad := []byte(text)
	bad[len(bad)/2] ^= 1
	if err := os.WriteFile(path, bytes.ReplaceAll(b, []byte(text), bad), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestFlippedBit_NeverGivesWrongResultOrCrashes(t *testing.T) {
	s := someState(t)
	mustFlush(t, s)
	truth := map[string]string{}
	v := mustView(t, s)
	used := int(v.file.Bolt().Size())
	if err := v.Scan("", "", func(r command.Record) bool { truth[r.Key] = string(r.Value); return true }); err != nil {
		t.Fatal(err)
	}
	v.Close()
	good := copyOfFiles(t, s)
	whole, err := os.ReadFile(filepath.Join(good, datadir.StateFile))
	if err != nil {
		t.Fatal(err)
	}
	r := seed.Rand(t)
	dir := t.TempDir()
	refused := 0
	for range 400 {
		bad := bytes.Clone(whole[:used])
		at := r.IntN(used)
		bad[at] ^= 1 << r.IntN(8)
		_ = os.Remove(filepath.Join(dir, datadir.StateFile))
		if err := os.WriteFile(filepath.Join(dir, datadir.StateFile), bad, 0o600); err != nil {
			t.Fatal(err)
		}
		f, meta, _, err := statefile.Open(filepath.Join(dir, datadir.StateFile), 1<<30)
		if err != nil {
			refused++
			continue
		}
		// If the newest header is corrupt, the file opens at the previous transaction. It then
		// reports that earlier index, so that the node applies the rest from its log.
		truth := truth
		if at < 2*os.Getpagesize() && meta.Applied < s.appliedIndex() {
			truth = nil
		}
		tx, err := f.Begin()
		if err == nil {
			o := overlay{top: newMemtable(), file: tx}
			err = o.scanRecords("", "", func(r command.Record) bool {
				if want, ok := truth[r.Key]; ok && want != string(r.Value) {
					t.Errorf("flipped bit at %d: key %q has value %q", at, r.Key, r.Value)
				}
				return true
			})
			for k, want := range truth {
				l, ok, ferr := o.find(k, true)
				if ferr != nil || !ok || l.deleted {
					continue
				}
				rec, gerr := o.record(k, l, nil)
				if gerr == nil && string(rec.Value) != want {
					t.Errorf("flipped bit at %d: key %q has value %q", at, k, rec.Value)
				}
			}
			tx.Close()
		}
		if err != nil {
			refused++
		}
		if err := f.Abandon(); err != nil {
			t.Fatal(err)
		}
	}
	if refused == 0 {
		t.Error("no damage was noticed")
	}
}
