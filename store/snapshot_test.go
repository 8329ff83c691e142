package store

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/storetest"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// snapshotOf returns a snapshot file of the current state.
func snapshotOf(t testing.TB, s *State) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.WriteSnapshot(context.Background(), func(uint64) io.Writer { return &b }); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// snapshotWhenReady is like snapshotOf, but retries while compaction catches up with the writes that were made during
// earlier snapshots. How long that takes depends on the machine.
func snapshotWhenReady(t testing.TB, s *State) []byte {
	t.Helper()
	var b bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for {
		err := s.WriteSnapshot(ctx, func(uint64) io.Writer { return &b })
		if err == nil {
			return b.Bytes()
		}
		if !errors.Is(err, command.ErrBusy) {
			t.Fatal(err)
		}
	}
}

// snapshotKeys returns the user records in a snapshot file.
func snapshotKeys(t testing.TB, snapshot []byte) (snapfile.Info, map[string]command.Record) {
	t.Helper()
	keys := map[string]command.Record{}
	info, _, err := snapfile.Decode(bytes.NewReader(snapshot), snapfile.Visitor{
		Record: func(_ schema.Position, rec *command.Record) error {
			if !schema.IsSystem(rec.Key) {
				own := *rec
				own.Value = bytes.Clone(rec.Value)
				keys[rec.Key] = own
			}
			return nil
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return info, keys
}

// putSession adds a session and the locks that it holds.
func putSession(b *Batch, id string, locked ...string) {
	b.SetSession(&command.Session{ID: id, Name: "of " + id, TTL: "15s"})
	for _, key := range locked {
		b.Put(command.Record{Key: key, Value: []byte(id), LockIndex: 1, Session: id, CreateRevision: b.NextRevision()})
		b.Put(command.Record{Key: SpaceHolds + id + "/" + key, CreateRevision: b.NextRevision()})
	}
}

func TestArchive_HasOneRevisionDuringWrites(t *testing.T) {
	s := openTestState(t, StateConfig{BufferBytes: 64 << 10})
	const keys = 500
	write := func(round int) {
		inOneEntry(t, s, func(b *Batch) {
			for i := range keys {
				switch {
				case i%7 == round%7:
					b.Delete(fmt.Sprintf("key/%04d", i))
				default:
					setKey(t, b, fmt.Sprintf("key/%04d", i), fmt.Sprintf("%d of round %d", i, round))
				}
			}
		})
	}
	write(0)
	var (
		mu     sync.Mutex
		rounds = map[uint64]int{s.Revision(): 0}
		stop   = make(chan struct{})
		done   = make(chan struct{})
	)
	go func() {
		defer close(done)
		for round := 1; ; round++ {
			select {
			case <-stop:
				return
			default:
			}
			mu.Lock() // keep rounds in step with the revisions
			write(round)
			rounds[s.Revision()] = round
			mu.Unlock()
			inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) }) // compact the deletes at once
		}
	}()
	defer func() {
		close(stop)
		<-done
	}()

	for range storetest.Rounds(10) {
		info, got := snapshotKeys(t, snapshotWhenReady(t, s))
		mu.Lock()
		round := rounds[info.Revision]
		mu.Unlock()
		want := 0
		for i := range keys {
			rec, ok := got[fmt.Sprintf("key/%04d", i)]
			if i%7 == round%7 {
				if ok {
					t.Fatalf("key %d, deleted in round %d, is there", i, round)
				}
				continue
			}
			want++
			if value := fmt.Sprintf("%d of round %d", i, round); string(rec.Value) != value || rec.ModifyRevision != info.Revision {
				t.Fatalf("%q of revision %d in an archive of %d, not %q", rec.Value, rec.ModifyRevision, info.Revision, value)
			}
		}
		if len(got) != want || info.Keys != uint64(want) {
			t.Fatalf("%d keys, it says %d; want %d", len(got), info.Keys, want)
		}
	}
}

func TestArchive_MatchesModel(t *testing.T) {
	for seed := range seed.Series(5) {
		r := rand.New(rand.NewPCG(seed, 7))
		s, m := openTestState(t, StateConfig{BufferBytes: 4 << 10}), newModel()
		for index := uint64(1); index <= 300; index++ {
			e := randomEntry(r, index)
			applyScript(t, s, e)
			m.apply(e)
			if index%100 == 50 {
				compactAll(t, s)
			}
		}
		info, got := snapshotKeys(t, snapshotOf(t, s))
		now := m.under(uint64(len(m.past)-1), "", "")
		var list []command.Record
		for _, rec := range now {
			list = append(list, got[rec.Key])
		}
		if !sameRecords(list, now) || len(got) != len(now) {
			t.Fatalf("seed %d: the archive of revision %d differs from the model", seed, info.Revision)
		}
	}
}

func TestArchive_DescribesTheState(t *testing.T) {
	s := openTestState(t, StateConfig{})
	inOneEntry(t, s, func(b *Batch) { b.SetCluster(command.Cluster{ID: "c", Datacenter: "dc1"}) })
	for i := range 20 {
		putKey(t, s, fmt.Sprint("key/", i), strings.Repeat("v", i*100))
	}
	good := snapshotOf(t, s)
	info, meta, err := snapfile.Check(bytes.NewReader(good), t.TempDir())
	if err != nil || info.Keys != 20 || info.Cluster != "c" || info.Datacenter != "dc1" || info.Revision != s.Revision() || meta.Version != 1 || meta.Index != s.appliedIndex() {
		t.Fatalf("%+v %+v %v", info, meta, err)
	}
}

func TestArchive_HasStandardTarLayoutAndRaftMetadata(t *testing.T) {
	s := openTestState(t, StateConfig{})
	b := s.Begin()
	b.Configuration(1, 1, raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}})
	if err := b.Publish(); err != nil {
		t.Fatal(err)
	}
	putKey(t, s, "a", "1")
	files := storetest.Unpack(t, snapshotOf(t, s))
	if len(files) != 3 || files[0][0] != "meta.json" || files[1][0] != "state.bin" || files[2][0] != "SHA256SUMS" {
		t.Fatalf("files %q", files)
	}
	want := fmt.Sprintf("%x  meta.json\n%x  state.bin\n", sha256.Sum256([]byte(files[0][1])), sha256.Sum256([]byte(files[1][1])))
	if files[2][1] != want {
		t.Errorf("sums %q, not %q", files[2][1], want)
	}
	_, meta, err := snapfile.Check(bytes.NewReader(snapshotOf(t, s)), "")
	if err != nil || meta.ID == "" || meta.Term != 1 || meta.Index != 2 || meta.ConfigurationIndex != 1 || len(meta.Configuration.Servers) != 1 || meta.Size != int64(len(files[1][1])) {
		t.Errorf("%+v, %v", meta, err)
	}
}

func FuzzArchiveReader(f *testing.F) {
	s := openTestState(f, StateConfig{})
	inOneEntry(f, s, func(b *Batch) { putSession(b, "s1", "locked") })
	putKey(f, s, "a", "1")
	good := snapshotOf(f, s)
	f.Add([]byte(storetest.Unpack(f, good)[1][1]))
	f.Add([]byte("HFSTATE\n"))
	f.Fuzz(func(t *testing.T, state []byte) {
		// Use valid checksums, so that the fuzzer reaches the parser.
		info, _, err := snapfile.Check(bytes.NewReader(storetest.WithState(t, good, string(state))), t.TempDir())
		if err != nil {
			if !errors.Is(err, command.ErrSnapshotFile) {
				t.Fatal(err)
			}
			return
		}
		// Any file that is accepted must be restorable.
		to := openTestState(t, StateConfig{})
		if rev := restoreInto(t, to, storetest.WithState(t, good, string(state))); rev != info.Revision+1 && rev != to.Revision() {
			t.Fatalf("revision %d of an archive of %d", rev, info.Revision)
		}
	})
}

func BenchmarkArchive(b *testing.B) {
	s := openTestState(b, StateConfig{})
	for i := 0; i < 100_000; {
		inOneEntry(b, s, func(batch *Batch) {
			for range 1000 {
				setKey(b, batch, fmt.Sprintf("key/%08d", i*7919%100_003), strings.Repeat("v", 256))
				i++
			}
		})
	}
	mustFlush(b, s)
	b.SetBytes(int64(s.DataBytes()))
	for b.Loop() {
		if err := s.WriteSnapshot(context.Background(), func(uint64) io.Writer { return io.Discard }); err != nil {
			b.Fatal(err)
		}
	}
}

func TestSpoolRestore_KeepsCurrentSessionsAndLocks(t *testing.T) {
	_, snapshot := clusterWithSnapshot(t) // s1 holds lock/a and lock/b
	spool := func(s *State) (now []byte, held command.SessionLocks) {
		t.Helper()
		if err := s.SpoolRestore(t.Context(), bytes.NewReader(snapshot), func() error { return nil }, func(r io.Reader, sum func() [sha256.Size]byte, h command.SessionLocks) (err error) {
			held = h
			if now, err = io.ReadAll(r); sum() != sha256.Sum256(now) {
				t.Error("the checksum is another")
			}
			return err
		}); err != nil {
			t.Fatal(err)
		}
		return now, held
	}
	holders := func(s *State) map[string]string {
		all := map[string]string{}
		for _, rec := range liveRecords(t, s) {
			if strings.HasPrefix(rec.Key, "lock/") {
				all[rec.Key] = rec.Session + " " + string(rec.Value)
			}
		}
		return all
	}
	s := openTestState(t, StateConfig{})
	now, held := spool(s)
	restoreInto(t, s, now)
	if len(held.Sessions) > 0 || !maps.Equal(holders(s), map[string]string{"lock/a": " s1", "lock/b": " s1"}) {
		t.Errorf("where nobody holds anything: %+v, %q", held, holders(s))
	}

	s = openTestState(t, StateConfig{})
	for i := range 1000 { // advance beyond the snapshot's revision
		putKey(t, s, "later", strconv.Itoa(i))
	}
	inOneEntry(t, s, func(b *Batch) { putSession(b, "s9", "lock/b", "lock/new") })
	now, held = spool(s)
	if applied, _ := s.Applied(); held.Applied != applied || !slices.Equal(held.Sessions, []string{"s9"}) ||
		len(held.Keys) != 2 || held.Keys["lock/b"].Session != "s9" || held.Keys["lock/new"].Session != "s9" {
		t.Errorf("%+v", held)
	}
	before := s.Revision()
	if rev := restoreInto(t, s, now); rev <= before {
		t.Errorf("restored at %d, it was at %d", rev, before)
	}
	if got := holders(s); !maps.Equal(got, map[string]string{"lock/a": " s1", "lock/b": "s9 s9", "lock/new": "s9 s9"}) {
		t.Errorf("%q", got)
	}
	v := mustView(t, s)
	defer v.Close()
	for key, want := range map[string]bool{
		SpaceSessions + "s1": false, SpaceSessions + "s9": true, SpaceHolds + "s1/lock/a": false, SpaceHolds + "s9/lock/b": true, SpaceHolds + "s9/lock/new": true,
	} {
		if _, err := v.Get(key); (err == nil) != want {
			t.Errorf("record %q: %v", key, err)
		}
	}
	// The restored state yields a valid snapshot file again.
	if _, _, err := snapfile.Check(bytes.NewReader(snapshotOf(t, s)), ""); err != nil {
		t.Error(err)
	}
}
