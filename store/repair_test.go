package store

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/repair"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// flipIn flips one bit in each occurrence of text in the open state file.
func flipIn(t testing.TB, s *State, text string) {
	t.Helper()
	path := filepath.Join(s.cfg.Dir, datadir.StateFile)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	found := false
	for at := 0; ; {
		i := bytes.Index(b[at:], []byte(text))
		if i < 0 {
			break
		}
		at += i
		found = true
		if _, err := f.WriteAt([]byte{b[at] ^ 4}, int64(at)); err != nil {
			t.Fatal(err)
		}
		at++
	}
	if !found {
		t.Fatalf("%q is not in the file", text)
	}
}

// tamper changes the state file directly through bbolt.
func tamper(t testing.TB, s *State, fn func(tx *bbolt.Tx) error) {
	t.Helper()
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if err := s.current.Load().file.DB.Update(fn); err != nil {
		t.Fatal(err)
	}
}

// openUnchecked opens a state whose file is not inspected when the test ends.
func openUnchecked(t testing.TB) *State {
	s, err := OpenState(StateConfig{Dir: t.TempDir(), BufferAge: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func fillFile(t testing.TB, s *State) {
	for i := range 500 {
		putKey(t, s, fmt.Sprintf("key/%03d", i), fmt.Sprintf("value-%03d-", i))
	}
	for i := range 50 {
		deleteKey(t, s, fmt.Sprintf("key/%03d", i*10))
	}
	putKey(t, s, "last", "x")
	mustFlush(t, s)
}

func noPause(int) error { return nil }

func TestCorruptRecord_IsReportedOnceAndNeverServed(t *testing.T) {
	s := openUnchecked(t)
	fillFile(t, s)
	flipIn(t, s, "value-123-")
	if _, err := s.Get("key/123"); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("get: %v", err)
	}
	select {
	case <-s.CorruptionFound():
	default:
		t.Error("nobody was told")
	}
	found := s.Corruptions()
	var from, to uint64 // range of the record's page
	if len(found) == 1 {
		from, _ = strconv.ParseUint(strings.TrimSuffix(found[0].From, ".0"), 10, 64)
		to, _ = strconv.ParseUint(strings.TrimSuffix(found[0].To, ".0"), 10, 64)
	}
	if len(found) != 1 || found[0].Table != "history" || from > 124 || to < 124 || to-from > 100 {
		t.Errorf("damaged: %+v", found)
	}
	v := mustView(t, s)
	defer v.Close()
	if err := v.Scan("", "", func(command.Record) bool { return true }); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("scan: %v", err)
	}
	if _, err := s.Get("key/124"); err != nil {
		t.Errorf("a sound record: %v", err)
	}
	if found := s.Corruptions(); len(found) != 1 {
		t.Errorf("found once more: %+v", found)
	}
}

var corruptions = []struct {
	name  string
	table string
	make  func(t testing.TB, s *State)
}{
	{"a record", "history", func(t testing.TB, s *State) { flipIn(t, s, "value-123-") }},
	{"a pointer", "keys", func(t testing.TB, s *State) {
		tamper(t, s, func(tx *bbolt.Tx) error {
			return tx.Bucket(schema.BucketKeys).Put([]byte("key/123"), (&schema.Pointer{At: schema.Position{Rev: 124}}).Append(nil, []byte("key/124")))
		})
	}},
	{"a pointer that leads elsewhere", "keys", func(t testing.TB, s *State) {
		tamper(t, s, func(tx *bbolt.Tx) error {
			return tx.Bucket(schema.BucketKeys).Put([]byte("key/123"), (&schema.Pointer{At: schema.Position{Rev: 125}}).Append(nil, []byte("key/123")))
		})
	}},
	{"a pointer that lies about its record", "keys", func(t testing.TB, s *State) {
		tamper(t, s, func(tx *bbolt.Tx) error {
			key := []byte("key/123")
			p, err := schema.DecodePointer(key, tx.Bucket(schema.BucketKeys).Get(key))
			p.Size++
			return errors.Join(err, tx.Bucket(schema.BucketKeys).Put(key, p.Append(nil, key)))
		})
	}},
	{"a missing record", "history", func(t testing.TB, s *State) {
		tamper(t, s, func(tx *bbolt.Tx) error {
			at := schema.Position{Rev: 124}.Bytes()
			return tx.Bucket(schema.BucketHistory).Delete(at[:])
		})
	}},
	{"a missing delete", "history", func(t testing.TB, s *State) {
		tamper(t, s, func(tx *bbolt.Tx) error {
			at := schema.Position{Rev: 510}.Bytes()
			return tx.Bucket(schema.BucketHistory).Delete(at[:])
		})
	}},
	{"a hidden key", "keys", func(t testing.TB, s *State) {
		tamper(t, s, func(tx *bbolt.Tx) error { return tx.Bucket(schema.BucketKeys).Delete([]byte("key/123")) })
	}},
	{"a tombstone's pointer", "tombs", func(t testing.TB, s *State) {
		tamper(t, s, func(tx *bbolt.Tx) error { return tx.Bucket(schema.BucketTombs).Put([]byte("key/120"), []byte("bad")) })
	}},
}

// Overwriting a value does not need the old value, so it works even if that is corrupt. Detecting
// that a value is unchanged does need it.
func TestCorruptRecord_CanBeOverwrittenButNotCompared(t *testing.T) {
	s := openUnchecked(t)
	fillFile(t, s)
	rec, err := s.Get("key/123")
	if err != nil {
		t.Fatal(err)
	}
	flipIn(t, s, "value-123-")
	b := s.Begin()
	b.Entry(b.Applied()+1, 1, 0, time.Time{})
	if err := b.Set("key/123", rec.Value, rec.Flags); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("to set what it has: %v", err)
	}
	b.Discard()
	inOneEntry(t, s, func(b *Batch) {
		if err := b.Set("key/123", []byte("anew"), rec.Flags); err != nil {
			t.Error(err)
		}
	})
	if got, err := s.Get("key/123"); err != nil || string(got.Value) != "anew" || got.CreateRevision != rec.CreateRevision {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestScrub_FindsUnreadCorruption(t *testing.T) {
	s := openUnchecked(t)
	fillFile(t, s)
	if err := s.scrub(noPause); err != nil || len(s.Corruptions()) > 0 {
		t.Fatalf("a sound file: %v, %+v", err, s.Corruptions())
	}
	for _, d := range corruptions {
		t.Run(d.name, func(t *testing.T) {
			s := openUnchecked(t)
			fillFile(t, s)
			d.make(t, s)
			if err := s.scrub(noPause); err != nil {
				t.Fatal(err)
			}
			found := s.Corruptions()
			if len(found) == 0 || found[0].Table != d.table {
				t.Errorf("found %+v; want damage of %s", found, d.table)
			}
		})
	}
}

func TestScrub_FindsCorruptionSoonAfterRestart(t *testing.T) {
	for name, open := range map[string]func(StateConfig) (*State, error){"writable": OpenState, "read-only": OpenStateReadOnly} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := openUnchecked(t)
			putKey(t, s, "first", strings.Repeat("x", repair.ScrubPage)) // a periodic pass pauses after this record
			fillFile(t, s)
			restart := func() {
				if err := s.Close(); err != nil {
					t.Fatal(err)
				}
				next, err := open(StateConfig{Dir: s.cfg.Dir, ScrubPeriod: 24 * time.Hour})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = next.Close() })
				s = next
				eventually(t, "a complete pass", func() bool { return !s.Stats().Scrubbed.IsZero() })
			}
			restart()
			if len(s.Corruptions()) > 0 {
				t.Fatalf("found %+v in a sound file", s.Corruptions())
			}
			flipIn(t, s, "value-123-")
			restart()
			if len(s.Corruptions()) == 0 {
				t.Error("the corruption was not found")
			}
		})
	}
}

func TestScrub_ToleratesConcurrentWrites(t *testing.T) {
	s := openTestState(t, StateConfig{BufferBytes: 4 << 10, BufferAge: time.Millisecond, ScrubPeriod: time.Millisecond})
	r := rand.New(rand.NewPCG(seed.Value(), 1))
	deadline := time.Now().Add(2 * time.Minute)
	for index := uint64(1); index < 3000 || s.Stats().Scrubbed.IsZero(); index++ {
		applyScript(t, s, randomEntry(r, index))
		if time.Now().After(deadline) {
			t.Fatal("no pass came to its end")
		}
	}
	if found := s.Corruptions(); len(found) > 0 {
		t.Errorf("found %+v in a sound file", found)
	}
}

func TestScrub_SpreadsPassOverPeriod(t *testing.T) {
	s := openTestState(t, StateConfig{BufferAge: time.Hour})
	fillFile(t, s)
	const period = 400 * time.Millisecond
	began := time.Now()
	if err := s.scrub(s.scrubPause(period)); err != nil {
		t.Fatal(err)
	}
	// The records fill only part of the file, so a pass may take less than the period.
	if took := time.Since(began); took < period/10 {
		t.Errorf("a pass took %v of a period of %v", took, period)
	}
}

// repairFrom has the first state create a repair request, has the second state answer it, and
// passes the response back to the first.
func repairFrom(t testing.TB, to, from *State) (command.CatchUp, error) {
	t.Helper()
	var stream bytes.Buffer
	if err := from.WriteTransfer(t.Context(), to.TransferRequest(false), &stream); err != nil {
		return command.CatchUp{}, err
	}
	return to.ReceiveTransfer(t.Context(), &stream)
}

// A transferred file is opened in the incoming directory and renamed while it is open.
func TestRepair_WorksOnRenamedFile(t *testing.T) {
	s, peer := openTestState(t, StateConfig{}), openTestState(t, StateConfig{})
	fillFile(t, peer)
	if st := syncState(t, peer, s); st.Kind != command.CopyFull {
		t.Fatalf("the copy is %+v", st)
	}
	flipIn(t, s, "value-123-")
	if err := s.scrub(noPause); err != nil || len(s.Corruptions()) == 0 {
		t.Fatalf("the damage is not found: %v", err)
	}
	if stats, err := repairFrom(t, s, peer); err != nil || stats.Kind != command.CopyRange || len(s.Corruptions()) > 0 {
		t.Fatalf("%+v, %v, still damaged: %+v", stats, err, s.Corruptions())
	}
	rec, err := s.Get("key/123")
	wantValue(t, rec, err, "value-123-")
}

func TestRepair_FetchesOnlyCorruptRange(t *testing.T) {
	for _, d := range corruptions {
		t.Run(d.name, func(t *testing.T) {
			s, peer := openTestState(t, StateConfig{BufferAge: time.Hour}), openTestState(t, StateConfig{BufferAge: time.Hour})
			fillFile(t, s)
			fillFile(t, peer)
			putKey(t, peer, "key/123", "newer") // the peer may be ahead
			d.make(t, s)
			if err := s.scrub(noPause); err != nil {
				t.Fatal(err)
			}
			stats, err := repairFrom(t, s, peer)
			if err != nil || stats.Kind != command.CopyRange {
				t.Fatalf("%+v, %v", stats, err)
			}
			if found := s.Corruptions(); len(found) > 0 {
				t.Fatalf("still damaged: %+v", found)
			}
			if err := s.scrub(noPause); err != nil || len(s.Corruptions()) > 0 {
				t.Fatalf("damaged after the repair: %v, %+v", err, s.Corruptions())
			}
			rec, err := s.Get("key/123")
			wantValue(t, rec, err, "value-123-")
			// Both states must decide the following commands identically.
			for _, st := range []*State{s, peer} {
				if st == s {
					putKey(t, s, "key/123", "newer")
				}
				putKey(t, st, "key/120", "again")
				deleteKey(t, st, "key/121")
			}
			if s.Head() != peer.Head() {
				t.Errorf("heads differ\n%+v\n%+v", s.Head(), peer.Head())
			}
		})
	}
}

func TestRepair_FallsBackToFullTransfer(t *testing.T) {
	s, peer := openUnchecked(t), openTestState(t, StateConfig{})
	fillFile(t, s)
	fillFile(t, peer)
	flipIn(t, s, "value-123-")
	_, _ = s.Get("key/123")
	inOneEntry(t, peer, func(b *Batch) { b.Compact(b.Revision()) }) // the peer compacts deletes that s still needs
	stats, err := repairFrom(t, s, peer)
	if err != nil || stats.Kind != command.CopyFull {
		t.Fatalf("%+v, %v", stats, err)
	}
	if err := s.InstallTransfer(true); err != nil {
		t.Fatal(err)
	}
	if found := s.Corruptions(); len(found) > 0 {
		t.Errorf("still damaged: %+v", found)
	}
	rec, err := s.Get("key/123")
	wantValue(t, rec, err, "value-123-")
}

func TestRepair_FailsIfPeerIsCorruptToo(t *testing.T) {
	s, peer := openUnchecked(t), openUnchecked(t)
	fillFile(t, s)
	fillFile(t, peer)
	for _, st := range []*State{s, peer} {
		flipIn(t, st, "value-123-")
	}
	_, _ = s.Get("key/123")
	if stats, err := repairFrom(t, s, peer); err == nil {
		t.Errorf("a damaged peer mended it: %+v", stats)
	}
	if len(s.Corruptions()) != 1 || len(peer.Corruptions()) != 1 {
		t.Errorf("damaged: %+v and %+v", s.Corruptions(), peer.Corruptions())
	}
}

// On a slow link, the file is flushed during every attempt.
func TestRepair_AcceptsOldRecordsAfterTheFileHasAdvanced(t *testing.T) {
	s, peer := openTestState(t, StateConfig{BufferAge: time.Hour}), openTestState(t, StateConfig{})
	fillFile(t, s)
	fillFile(t, peer)
	flipIn(t, s, "value-123-")
	_, _ = s.Get("key/123")
	stream := transferFor(t, peer, s.TransferRequest(false))
	for _, st := range []*State{s, peer} {
		putKey(t, st, "later", "x")
		mustFlush(t, st)
	}
	if stats := receiveCopy(t, s, stream); stats.Kind != command.CopyRange || len(s.Corruptions()) > 0 {
		t.Fatalf("%+v, %+v", stats, s.Corruptions())
	}
	wantSame(t, peer, s)
}
