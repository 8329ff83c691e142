package store

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

func compactAll(t testing.TB, s *State) {
	t.Helper()
	mustFlush(t, s)
	for s.compactDue() {
		if err := s.compactOnce(); err != nil {
			t.Fatal(err)
		}
	}
}

// Whether a node still stores a compacted delete depends on when it flushed and compacted. The
// results of later commands must be the same either way.
func TestCompaction_TimingDoesNotAffectState(t *testing.T) {
	for seed := range seed.Series(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 11))
			eager := openTestState(t, StateConfig{BufferBytes: 1, BufferAge: time.Millisecond})
			lazy := openTestState(t, StateConfig{BufferAge: time.Hour})
			_, release := lazy.holdCompaction()
			defer release()
			for index := uint64(1); index <= 150; index++ {
				e := randomEntry(r, index)
				applyScript(t, eager, e)
				applyScript(t, lazy, e)
				if index%7 == 0 {
					compactAll(t, eager)
				}
				if index%29 == 0 {
					lazy = reopen(t, lazy)
				}
				if a, b := eager.Head(), lazy.Head(); a != b {
					t.Fatalf("after entry %d\n%+v\n%+v", index, a, b)
				}
				if a, b := eager.current.Load().meta, lazy.current.Load().meta; a.DataBytes != b.DataBytes || a.Buried != b.Buried || a.Keys != b.Keys || a.ChangeBytes != b.ChangeBytes {
					t.Fatalf("after entry %d\n%+v\n%+v", index, a, b)
				}
			}
		})
	}
}

func TestCompaction_DropsObsoleteRecords(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for i := range 50 {
		putKey(t, s, "kept", fmt.Sprint(i))
		putKey(t, s, fmt.Sprint("gone", i), "x")
		deleteKey(t, s, fmt.Sprint("gone", i))
	}
	now := s.Revision()
	inOneEntry(t, s, func(b *Batch) { b.Compact(now) })
	compactAll(t, s)
	if n := s.Stats().HistoryRecords; n > 3 { // the live key, plus the whole revision now
		t.Errorf("%d records are kept for one key", n)
	}
	v := mustView(t, s)
	defer v.Close()
	rec, err := v.Get("kept")
	wantValue(t, rec, err, "49")
	if _, err := v.GetAt("kept", now-1); !errors.Is(err, command.ErrCompacted) {
		t.Errorf("below the point: %v", err)
	}
	if got := s.DataBytes(); got != uint64(len("kept")+len("49")) {
		t.Errorf("data is %d bytes", got)
	}
}

// A step blocks flushes, so it must not read hundreds of megabytes.
func TestFindObsolete_LimitsBytesPerStep(t *testing.T) {
	s := openTestState(t, StateConfig{})
	value := strings.Repeat("v", statefile.CompactBytes/4)
	const changes = 20
	for i := range changes {
		putKey(t, s, "k", fmt.Sprint(i, value))
	}
	mustFlush(t, s)
	if err := s.current.Load().file.Read(func(tx *statefile.Tx) error {
		cursor, err := tx.Cursor(schema.BucketHistory)
		if err != nil {
			return err
		}
		dropped := 0
		for at := (schema.Position{}); at.Rev <= changes; {
			drop, next, err := statefile.FindObsolete(cursor, at, changes)
			if err != nil {
				return err
			}
			if next.Rev <= at.Rev || next.Rev > at.Rev+5 {
				t.Errorf("a step went from revision %d to %d", at.Rev, next.Rev)
			}
			at, dropped = next.Position, dropped+len(drop)
		}
		if dropped != changes-1 {
			t.Errorf("%d of %d changes are superfluous", dropped, changes)
		}
		return nil
	}); err != nil {
		t.Fatal(err)
	}
}

func TestPrefixRevision_CoversCompactedDeletes(t *testing.T) {
	s := openTestState(t, StateConfig{})
	putKey(t, s, "a/1", "1")
	putKey(t, s, "a/2", "2")
	before := s.Revision()
	deleteKey(t, s, "a/2")
	for i := range 10 {
		putKey(t, s, "b", fmt.Sprint(i))
	}
	inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
	compactAll(t, s)
	v := mustView(t, s)
	defer v.Close()
	if index, err := v.PrefixRevision("a/"); err != nil || index <= before {
		t.Errorf("index of a/ is %d, %v; a client that knows %d would wait for ever", index, err, before)
	}
}

func TestHoldCompaction_KeepsRecordsUntilReleased(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for i := range 20 {
		putKey(t, s, "k", fmt.Sprint(i))
	}
	done, release := s.holdCompaction()
	if done.Target != 0 {
		t.Fatalf("dropped for %d already", done.Target)
	}
	inOneEntry(t, s, func(b *Batch) { b.Compact(18) })
	compactAll(t, s)
	if n := s.Stats().HistoryRecords; n != 20 {
		t.Errorf("%d records are left while a copy needs all 20", n)
	}
	release()
	compactAll(t, s)
	if n := s.Stats().HistoryRecords; n != 3 {
		t.Errorf("%d records are left; revision 18 and later are 3", n)
	}
	if done, release := s.holdCompaction(); done.Target != 18 || done.NextRev != 19 {
		t.Errorf("the next copy is told of %+v", done)
	} else {
		release()
	}
}

func TestHistoryStart_HonorsAgeCountAndBytes(t *testing.T) {
	s := openTestState(t, StateConfig{})
	for i := range 100 { // one change per entry, 1000 ns of cluster time apart
		putKey(t, s, fmt.Sprintf("%03d", i), "value")
	}
	const huge = 1 << 60
	size := s.current.Load().meta.ChangeBytes / 100
	for _, c := range []struct {
		name string
		keep command.Retention
		want uint64 // expected oldest revision
	}{
		{"nothing asked for", command.Retention{Bytes: huge}, 100},
		{"by age", command.Retention{Age: 10 * 1000, Bytes: huge}, 90},
		{"by count", command.Retention{Changes: 30, Bytes: huge}, 70},
		{"the larger of both", command.Retention{Age: 50 * 1000, Changes: 30, Bytes: huge}, 50},
		{"more than there is", command.Retention{Age: time.Hour, Bytes: huge}, 0},
		{"but no more than the bytes", command.Retention{Age: time.Hour, Changes: huge, Bytes: 20*size + size/2}, 80},
	} {
		got, err := s.HistoryStart(c.keep)
		if err != nil || got != c.want {
			t.Errorf("%s: %d, %v; want %d", c.name, got, err, c.want)
		}
	}
	inOneEntry(t, s, func(b *Batch) { b.Compact(60) })
	if got, err := s.HistoryStart(command.Retention{Age: time.Hour, Bytes: huge}); err != nil || got != 60 {
		t.Errorf("below the point: %d, %v", got, err)
	}
}

// Each step is a synced transaction, so the number of steps must not follow the number of records
// that stay.
func TestCompaction_PassesManyLiveRecordsInOneStep(t *testing.T) {
	s := openTestState(t, StateConfig{})
	inOneEntry(t, s, func(b *Batch) {
		for i := range 2 * statefile.CompactDrops {
			setKey(t, b, fmt.Sprintf("key%05d", i), "v")
		}
	})
	now := putKey(t, s, "last", "v")
	_, release := s.holdCompaction() // keeps the flusher from running steps
	defer release()
	inOneEntry(t, s, func(b *Batch) { b.Compact(now) })
	mustFlush(t, s)
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if _, err := s.current.Load().file.Compact(now, math.MaxInt); err != nil {
		t.Fatal(err)
	}
	if s.Compacting() {
		t.Error("compaction needs another step, although there is nothing to drop")
	}
}

// The memory of a snapshot must not grow with the number of keys that were ever overwritten.
func TestSnapshotWriter_ForgetsCompactedChanges(t *testing.T) {
	const keys = 50
	s := openTestState(t, StateConfig{})
	overwrite := func(value string) {
		for i := range keys {
			putKey(t, s, fmt.Sprint("key", i), value)
		}
	}
	overwrite("old")
	overwrite("new")
	putKey(t, s, "key0", "newer")
	inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
	compactAll(t, s)
	putKey(t, s, "key1", "newer")

	a := s.newSnapshotWriter(t.Context(), s.current.Load())
	if err := a.findReplaced(); err != nil || len(a.replaced) != 2 {
		t.Errorf("%d replaced changes are in memory, error %v; want 2", len(a.replaced), err)
	}
	info, records := snapshotKeys(t, snapshotOf(t, s))
	if info.Keys != keys {
		t.Errorf("the snapshot has %d keys, want %d", info.Keys, keys)
	}
	for key, want := range map[string]string{"key0": "newer", "key1": "newer", "key2": "new"} {
		wantValue(t, records[key], nil, want)
	}
}

// slowDisk returns a disk on which each transaction of the state file takes 100 ms.
func slowDisk(t *testing.T) *disk.Disk {
	d := disk.New(t.TempDir(), hclog.NewNullLogger(), nil)
	d.Space = func(string) (uint64, error) { return 1 << 40, nil }
	d.Stepped = func(steps int) {
		if steps == 1 {
			time.Sleep(100 * time.Millisecond)
		}
	}
	return d
}

// overwriteAndCompact overwrites 100 keys in one entry, which also compacts all earlier revisions.
func overwriteAndCompact(t *testing.T, s *State) {
	time.Sleep(3 * time.Millisecond) // in virtual time, so that the flusher always acts first
	inOneEntry(t, s, func(b *Batch) {
		b.Compact(b.Revision())
		for k := range 100 {
			setKey(t, b, fmt.Sprint("key", k), fmt.Sprint(b.Revision()))
		}
	})
}

// The writer is faster than the disk, so another flush is due after each flush.
func TestCompaction_KeepsUpWithFullWriteLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestState(t, StateConfig{BufferBytes: 128 << 10, BufferAge: time.Millisecond, Disk: slowDisk(t)})
		for i := range 200 {
			overwriteAndCompact(t, s)
			if n := s.Stats().HistoryRecords; n > 5000 {
				t.Fatalf("%d records are stored for 100 keys after %d entries", n, i+1)
			}
		}
	})
}

// A hold must not block writes, and neither must the backlog that it leaves.
func TestCompaction_ClearsBacklogWhileWritesContinue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openTestState(t, StateConfig{BufferBytes: 128 << 10, BufferAge: time.Millisecond, Disk: slowDisk(t)})
		_, release := s.holdCompaction()
		for range 250 {
			overwriteAndCompact(t, s)
		}
		release()
		for range 300 {
			began := time.Now()
			overwriteAndCompact(t, s)
			if took := time.Since(began); took > 600*time.Millisecond {
				t.Fatalf("a write waited for %v of virtual time", took)
			}
		}
		if n := s.Stats().HistoryRecords; n > 5000 {
			t.Errorf("%d records are stored for 100 keys", n)
		}
	})
}
