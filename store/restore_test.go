package store

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// stageSnapshot stages a snapshot file in pieces and returns the command that restores it.
func stageSnapshot(t testing.TB, s *State, snapshot []byte) *command.Restore {
	t.Helper()
	c := &command.Restore{ID: "x", SHA256: sha256.Sum256(snapshot)}
	for piece := range slices.Chunk(snapshot, 200) {
		putKey(t, s, StageKey(c.ID, c.Pieces), string(piece))
		c.Pieces++
	}
	return c
}

// restoreNow applies a restore in its own entry.
func restoreNow(t testing.TB, s *State, c *command.Restore) (uint64, error) {
	t.Helper()
	b := s.Begin()
	defer b.Discard()
	i := b.Applied() + 1
	b.Entry(i, 1, command.Stamp(i)*1000, time.Unix(int64(i), 0))
	rev, err := b.Restore(c)
	if errors.Is(err, command.ErrSnapshotFile) {
		if perr := b.Publish(); perr != nil {
			t.Fatal(perr)
		}
	}
	return rev, err
}

func restoreInto(t testing.TB, s *State, snapshot []byte) uint64 {
	t.Helper()
	rev, err := restoreNow(t, s, stageSnapshot(t, s, snapshot))
	if err != nil {
		t.Fatal(err)
	}
	return rev
}

func liveRecords(t testing.TB, s *State) []command.Record {
	t.Helper()
	var all []command.Record
	if err := s.Export(context.Background(), "", 0, func(rec command.Record) error {
		all = append(all, rec)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// clusterWithSnapshot returns a state with every kind of record, and a snapshot file of it.
func clusterWithSnapshot(t testing.TB) (*State, []byte) {
	s := openTestState(t, StateConfig{})
	inOneEntry(t, s, func(b *Batch) {
		b.SetCluster(command.Cluster{ID: "old", Datacenter: "dc1"})
		b.SetMember(command.Member{ID: "gone"})
	})
	for i := range 200 {
		putKey(t, s, fmt.Sprintf("key/%03d", i%50), strings.Repeat("v", i*20))
	}
	deleteKey(t, s, "key/007")
	inOneEntry(t, s, func(b *Batch) { putSession(b, "s1", "lock/a", "lock/b") })
	inOneEntry(t, s, func(b *Batch) {
		b.Put(command.Record{Key: SpaceSettings + "autopilot", Value: []byte("{}"), CreateRevision: b.NextRevision()})
		b.Put(command.Record{Key: SpaceDelays + "lock/c", Value: []byte("x"), CreateRevision: b.NextRevision()})
		b.Put(command.Record{Key: SpaceOnce + "k/1", Value: []byte("x"), CreateRevision: b.NextRevision()})
	})
	return s, snapshotOf(t, s)
}

func TestRestore_ReplacesDataAndKeepsCluster(t *testing.T) {
	from, snapshot := clusterWithSnapshot(t)
	s := openTestState(t, StateConfig{})
	inOneEntry(t, s, func(b *Batch) {
		b.SetCluster(command.Cluster{ID: "new", Datacenter: "dc1"})
		b.SetMember(command.Member{ID: "n1", Name: "one"})
		b.SetMember(command.Member{ID: "n2", Name: "two"})
		b.Put(command.Record{Key: SpaceRemoved + "n0", CreateRevision: b.NextRevision()})
		putSession(b, "s9", "lock/b")
	})
	putKey(t, s, "later", "1")
	before := mustView(t, s)
	changed, stop := s.Watch(command.Target{Kind: command.TargetKey, Key: "nowhere"})
	defer stop()
	old := s.Head()
	rev := restoreInto(t, s, snapshot)
	if now := s.Head(); rev != from.Revision()+1 || now.Revision != rev || now.Cluster != old.Cluster || len(s.Members()) != 2 || now.Lineage == old.Lineage {
		t.Fatalf("revision %d after %d, %+v", rev, from.Revision(), now)
	}
	if id, at := s.Restored(); id != "x" || at != rev {
		t.Errorf("restored %q at %d", id, at)
	}
	if got, want := liveRecords(t, s), liveRecords(t, from); len(got) != 51 || !slices.EqualFunc(got, want, func(a, b command.Record) bool {
		return a.Key == b.Key && bytes.Equal(a.Value, b.Value) && a.CreateRevision == b.CreateRevision && a.ModifyRevision == b.ModifyRevision &&
			a.LockIndex == b.LockIndex && a.Session == b.Session && a.Flags == b.Flags
	}) {
		t.Errorf("%d keys differ from the %d archived", len(got), len(want))
	}
	v := mustView(t, s)
	if ss, err := v.Session("s1"); err != nil || ss.Name != "of s1" {
		t.Errorf("session %+v, %v", ss, err)
	}
	if _, err := v.Session("s9"); !errors.Is(err, command.ErrSessionNotFound) {
		t.Errorf("a session that was not archived: %v", err)
	}
	if value, _, err := v.Setting("autopilot"); err != nil || string(value) != "{}" {
		t.Errorf("setting %q, %v", value, err)
	}
	if removed, err := v.WasRemoved("n0"); err != nil || !removed {
		t.Errorf("who was barred is not any more: %v", err)
	}
	for key, want := range map[string]bool{
		SpaceHolds + "s1/lock/a": true, SpaceHolds + "s1/lock/b": true, SpaceHolds + "s9/lock/b": false,
		SpaceDelays + "lock/c": false, SpaceOnce + "k/1": false, StageKey("x", 0): false,
	} {
		if _, err := v.Get(key); (err == nil) != want {
			t.Errorf("record %q: %v", key, err)
		}
	}
	if _, err := before.Get("later"); err != nil {
		t.Errorf("a view of the state before: %v", err)
	}
	select {
	case <-changed:
	default:
		t.Error("a watch was not woken")
	}
	v.Close()
	before.Close()

	// The restored state accepts writes, both before and after a restart.
	for range 2 {
		if next := putKey(t, s, "key/001", fmt.Sprint("after ", s.Revision())); next != rev+1 {
			t.Errorf("revision %d after %d", next, rev)
		}
		rev++
		deleteKey(t, s, "key/002")
		putKey(t, s, "key/002", "again")
		rev += 2
		s = reopen(t, s)
	}
}

func TestRestore_RestartsHistory(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "a", "1")
	snapshot := snapshotOf(t, s)
	last := putKey(t, s, "b", "2")
	rev := restoreInto(t, s, snapshot)
	if rev <= last || s.OldestRevision() != rev {
		t.Fatalf("revision %d after %d, history from %d", rev, last, s.OldestRevision())
	}
	v := mustView(t, s)
	if _, err := v.GetAt("b", last); !errors.Is(err, command.ErrCompacted) {
		t.Errorf("the past before the restore: %v", err)
	}
	if rec, err := v.GetAt("a", rev); err != nil || string(rec.Value) != "1" {
		t.Errorf("%q, %v", rec.Value, err)
	}
	// A change feed must learn that the restore is not an ordinary revision.
	if err := v.ChangesAfter("", command.EndOf(rev-1), rev, func(command.Change) bool { return true }); !errors.Is(err, command.ErrCompacted) {
		t.Errorf("changes from the restore on: %v", err)
	}
	for _, prefix := range []string{"", "a", "b", "none"} {
		if at, err := v.PrefixRevision(prefix); err != nil || at != rev {
			t.Errorf("prefix %q: index %d, %v; want %d", prefix, at, err, rev)
		}
	}
	next := putKey(t, s, "a", "3")
	n := 0
	if err := mustView(t, s).ChangesAfter("", command.EndOf(rev), next, func(command.Change) bool { n++; return true }); err != nil || n != 1 {
		t.Errorf("%d changes after it, %v", n, err)
	}
}

func TestRestore_IsIndependentOfFlushTiming(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t)
	a, b := openTestState(t, StateConfig{}), openTestState(t, StateConfig{BufferBytes: 1 << 10})
	for _, s := range []*State{a, b} {
		inOneEntry(t, s, func(b *Batch) { b.SetCluster(command.Cluster{ID: "c"}); b.SetMember(command.Member{ID: "n1"}) })
	}
	behind := openTestState(t, StateConfig{})
	syncState(t, a, behind)
	c := stageSnapshot(t, a, snapshot)
	stageSnapshot(t, b, snapshot)
	compactAll(t, b)
	b = reopen(t, b)
	for _, s := range []*State{a, b} {
		if _, err := restoreNow(t, s, c); err != nil {
			t.Fatal(err)
		}
		putKey(t, s, "after", "1")
	}
	if a.Head() != b.Head() {
		t.Errorf("%+v and %+v", a.Head(), b.Head())
	}
	// A node that missed the restore catches up with a full transfer, and with deltas afterwards.
	if st := syncState(t, b, behind); st.Kind != command.CopyFull {
		t.Errorf("a node from before the restore got a copy of kind %s", st.Kind)
	}
	putKey(t, b, "after", "2")
	if st := syncState(t, b, behind); st.Kind != command.CopyDelta {
		t.Errorf("a node from after it got a copy of kind %s", st.Kind)
	}
}

func TestRestore_IncompleteSnapshotChangesNothing(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t)
	const dropped = "another restore has begun"
	for what, spoil := range map[string]func(s *State, c *command.Restore){
		"a piece is missing":        func(s *State, c *command.Restore) { deleteKey(t, s, StageKey("x", 2)) },
		"the last piece is missing": func(s *State, c *command.Restore) { c.Pieces++ },
		"a piece too many":          func(s *State, c *command.Restore) { c.Pieces-- },
		"a piece is another":        func(s *State, c *command.Restore) { putKey(t, s, StageKey("x", 1), "y") },
		"the checksum is another":   func(s *State, c *command.Restore) { c.SHA256[0]++ },
		dropped:                     func(s *State, c *command.Restore) { c.ID = "y" },
	} {
		s := openTestState(t, StateConfig{})
		putKey(t, s, "a", "1")
		c := stageSnapshot(t, s, snapshot)
		spoil(s, c)
		before := s.Head()
		_, err := restoreNow(t, s, c)
		if !errors.Is(err, command.ErrSnapshotFile) || strings.Contains(err.Error(), "another restore") != (what == dropped) {
			t.Errorf("%s: %v", what, err)
		}
		if now := s.Head(); now.Revision != before.Revision || now.Lineage != before.Lineage {
			t.Errorf("%s: from %+v to %+v", what, before, now)
		}
		putKey(t, s, "a", "2")
		if left, err := os.ReadDir(filepath.Join(s.cfg.Dir, datadir.ScratchDir)); err != nil || len(left) > 0 {
			t.Errorf("%s: files are left: %v, %v", what, left, err)
		}
	}
}

func TestRestore_HandlesLargeSnapshot(t *testing.T) {
	long.Skip(t)
	from := openTestState(t, StateConfig{})
	r := rand.New(rand.NewPCG(1, 2))
	random := make([]byte, 512<<10)
	for i := range random {
		random[i] = byte(r.Uint32())
	}
	for i := 0; i < 12_000; {
		inOneEntry(t, from, func(b *Batch) {
			for range 500 {
				setKey(t, b, fmt.Sprintf("key/%05d", i*7919%12_007), string(random[i:i+i%400]))
				i++
			}
		})
	}
	for i := range 20 {
		putKey(t, from, fmt.Sprint("large/", i), string(random[:len(random)-i]))
	}
	snapshot := snapshotOf(t, from)
	s := openTestState(t, StateConfig{})
	c := &command.Restore{ID: "x", SHA256: sha256.Sum256(snapshot)}
	for piece := range slices.Chunk(snapshot, 128<<10) {
		putKey(t, s, StageKey(c.ID, c.Pieces), string(piece))
		c.Pieces++
	}
	if _, err := restoreNow(t, s, c); err != nil {
		t.Fatal(err)
	}
	if got := liveRecords(t, s); len(got) != 12_020 || !sameRecords(got, liveRecords(t, from)) {
		t.Errorf("%d keys, which differ from what was archived", len(got))
	}
}

func TestSpool_VerifiesUploadAndRemovesIt(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "k", "v") // without sessions, the merge leaves the file as it is
	var file bytes.Buffer
	noError(t, s.WriteSnapshot(t.Context(), func(uint64) io.Writer { return &file }))
	snapshot := file.Bytes()
	used := false
	if err := s.SpoolRestore(t.Context(), bytes.NewReader(snapshot), func() error { return nil }, func(r io.Reader, sum func() [sha256.Size]byte, _ command.SessionLocks) error {
		used = true
		if b, err := io.ReadAll(r); err != nil || !bytes.Equal(b, snapshot) || sum() != sha256.Sum256(snapshot) {
			t.Errorf("%d bytes of %d, %v", len(b), len(snapshot), err)
		}
		return nil
	}); err != nil || !used {
		t.Fatalf("used: %v, %v", used, err)
	}
	broken := errors.New("the line broke")
	for what, r := range map[string]io.Reader{
		"damaged": bytes.NewReader(snapshot[:len(snapshot)/2]),
		"broken":  io.MultiReader(bytes.NewReader(snapshot[:10]), failingReader{broken}),
	} {
		err := s.SpoolRestore(t.Context(), r, func() error {
			t.Errorf("%s: it was used", what)
			return broken
		}, nil)
		if !errors.Is(err, command.ErrSnapshotFile) && !errors.Is(err, broken) {
			t.Errorf("%s: %v", what, err)
		}
	}
	if left, err := os.ReadDir(filepath.Join(s.cfg.Dir, datadir.ScratchDir)); err != nil || len(left) > 0 {
		t.Errorf("files are left: %v, %v", left, err)
	}
}

// Most clients read the response only after they have sent the whole request.
func TestSpool_DrainsInvalidUpload(t *testing.T) {
	upload := bytes.NewReader(make([]byte, 4<<20))
	if err := openTestState(t, StateConfig{}).SpoolRestore(t.Context(), upload, nil, nil); !errors.Is(err, command.ErrSnapshotFile) || upload.Len() > 0 {
		t.Errorf("%v, with %d bytes to go", err, upload.Len())
	}
}

type failingReader struct{ err error }

func (r failingReader) Read([]byte) (int, error) { return 0, r.err }

func BenchmarkRestore(b *testing.B) {
	from := openTestState(b, StateConfig{})
	for i := 0; i < 200_000; {
		inOneEntry(b, from, func(batch *Batch) {
			for range 1000 {
				setKey(b, batch, fmt.Sprintf("key/%08d", i*7919%200_003), strings.Repeat("v", 256))
				i++
			}
		})
	}
	snapshot := snapshotOf(b, from)
	b.SetBytes(int64(from.DataBytes()))
	for b.Loop() {
		b.StopTimer()
		s := openTestState(b, StateConfig{})
		c := &command.Restore{ID: "x", SHA256: sha256.Sum256(snapshot)}
		for piece := range slices.Chunk(snapshot, 128<<10) {
			putKey(b, s, StageKey(c.ID, c.Pieces), string(piece))
			c.Pieces++
		}
		b.StartTimer()
		if _, err := restoreNow(b, s, c); err != nil {
			b.Fatal(err)
		}
	}
}
