package raftlog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/allocs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// bothStores runs a test against each log backend. reopen closes and reopens the stores, as a
// restart would.
func bothStores(t *testing.T, test func(t *testing.T, l *Logs, reopen func() *Logs)) {
	for _, kind := range []string{WAL, Bolt} {
		t.Run(kind, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "data")
			d := openTestDir(t, path)
			l := openTestLogs(t, d, kind)
			test(t, l, func() *Logs {
				t.Helper()
				if err := l.Close(); err != nil {
					t.Fatal(err)
				}
				d = openTestDir(t, path)
				l = openTestLogs(t, d, kind)
				return l
			})
		})
	}
}

func TestLogs_EmptyLogHasZeroBounds(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		for range 2 {
			logtest.WantBounds(t, l.Log, 0, 0)
			var e raft.Log
			if err := l.Log.GetLog(1, &e); err != raft.ErrLogNotFound { // Raft compares the error with ==
				t.Errorf("GetLog: %v", err)
			}
			if err := l.Reset(); err != nil {
				t.Errorf("Reset: %v", err)
			}
			if n := l.EntryBytes(); n != 0 {
				t.Errorf("EntryBytes %d", n)
			}
			l = reopen()
		}
	})
}

func TestLogs_EntriesSurviveRestart(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		logtest.Append(t, l.Log, 1, 400, 1000)
		if err := l.Log.StoreLog(logtest.Entry(401, 1, 1000)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			logtest.WantBounds(t, l.Log, 1, 401)
			for i := uint64(1); i <= 401; i++ {
				logtest.WantEntry(t, l.Log, i, 1, 1000)
			}
			var e raft.Log
			for _, i := range []uint64{0, 402} {
				if err := l.Log.GetLog(i, &e); err != raft.ErrLogNotFound {
					t.Errorf("GetLog(%d): %v", i, err)
				}
			}
			l = reopen()
		}
	})
}

func TestLogs_StoresEntryLargerThanSegment(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		for i := uint64(1); i <= 3; i++ {
			if err := l.Log.StoreLog(logtest.Entry(i, 1, 3*testSegment)); err != nil {
				t.Fatal(err)
			}
		}
		l = reopen()
		for i := uint64(1); i <= 3; i++ {
			logtest.WantEntry(t, l.Log, i, 1, 3*testSegment)
		}
	})
}

func TestLogs_DoesNotRetainLargeEntriesInMemory(t *testing.T) {
	long.Skip(t)
	bothStores(t, func(t *testing.T, l *Logs, _ func() *Logs) {
		const size = 3 << 20
		before := allocs.HeapBytes()
		for i := uint64(1); i <= 24; i++ {
			if err := l.Log.StoreLog(logtest.Entry(i, 1, size)); err != nil {
				t.Fatal(err)
			}
		}
		logtest.WantEntry(t, l.Log, 1, 1, size)
		if kept := allocs.HeapBytes() - before; kept > recentBytes+3*size {
			t.Errorf("%d MiB are kept of 24 entries of 3 MiB", kept>>20)
		}
		logtest.WantEntry(t, l.Log, 24, 1, size)
	})
}

func TestDeleteRange_RemovesPrefix(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		logtest.Append(t, l.Log, 1, 2000, 200)
		if err := l.Log.DeleteRange(1, 1500); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			logtest.WantBounds(t, l.Log, 1501, 2000)
			var e raft.Log
			for i := uint64(1); i <= 1500; i++ {
				if err := l.Log.GetLog(i, &e); err != raft.ErrLogNotFound {
					t.Fatalf("entry %d is still there: %v", i, err)
				}
			}
			logtest.WantEntry(t, l.Log, 1501, 1, 200)
			l = reopen()
		}
	})
}

// A follower replaces entries from an old leader. The entries that it keeps must be readable after
// a restart.
func TestDeleteRange_AllowsReplacingSuffix(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		logtest.Append(t, l.Log, 1, 20, 200)
		for term, from := uint64(2), uint64(15); from >= 5; term, from = term+1, from-5 {
			if err := l.Log.DeleteRange(from, 20); err != nil {
				t.Fatal(err)
			}
			logtest.WantBounds(t, l.Log, 1, from-1)
			for i := from; i <= 20; i++ {
				if err := l.Log.StoreLog(logtest.Entry(i, term, 200)); err != nil {
					t.Fatal(err)
				}
			}
		}
		for range 2 {
			logtest.WantBounds(t, l.Log, 1, 20)
			for i := uint64(1); i <= 20; i++ {
				term := uint64(4)
				if i < 5 {
					term = 1
				}
				logtest.WantEntry(t, l.Log, i, term, 200)
			}
			l = reopen()
		}
	})
}

func TestReset_AllowsAnyNextIndex(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		logtest.Append(t, l.Log, 1, 500, 500)
		next := uint64(100_000)
		for _, restart := range []bool{false, true} {
			if err := l.Reset(); err != nil {
				t.Fatal(err)
			}
			logtest.WantBounds(t, l.Log, 0, 0)
			if restart {
				l = reopen()
				logtest.WantBounds(t, l.Log, 0, 0)
			}
			logtest.Append(t, l.Log, next, next+50, 500)
			logtest.WantBounds(t, l.Log, next, next+50)
			l = reopen()
			logtest.WantBounds(t, l.Log, next, next+50)
			logtest.WantEntry(t, l.Log, next, 1, 500)
			logtest.WantEntry(t, l.Log, next+50, 1, 500)
			next /= 10 // a lower index must work too
		}
	})
}

func TestIsMonotonic_ReflectsBackend(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, _ func() *Logs) {
		if got := l.Log.(raft.MonotonicLogStore).IsMonotonic(); got != (l.Kind() == WAL) {
			t.Errorf("%s: %v", l.Kind(), got)
		}
	})
}

// After a state transfer, the log continues at a higher index. If the backend allows gaps, Raft
// leaves the older entries in place, with a gap after them.
func TestBoltLog_ReopensWithGapAfterStateTransfer(t *testing.T) {
	d := openTestDir(t, filepath.Join(t.TempDir(), "data"))
	l := openTestLogs(t, d, Bolt)
	logtest.Append(t, l.Log, 1, 13, 1000)
	for _, last := range []uint64{448, 449, 600} {
		logtest.Append(t, l.Log, max(448, last-151), last, 200)
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		l = openTestLogs(t, d, Bolt)
		logtest.WantBounds(t, l.Log, 1, last)
		if got := l.EntryBytes(); got < 200 || got > 400 {
			t.Errorf("EntryBytes %d with %d entries behind the copy", got, last-447)
		}
	}
}

func TestEntryBytes_TracksRecentEntries(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		near := func(want uint64) {
			t.Helper()
			if got := l.EntryBytes(); got < want || got > want+want/5+2*entryOverhead {
				t.Errorf("EntryBytes %d, want about %d", got, want)
			}
		}
		logtest.Append(t, l.Log, 1, 100, 1000)
		near(1000)
		logtest.Append(t, l.Log, 101, 3000, 200)
		near(200)
		l = reopen()
		near(200)
	})
}

func TestLogs_RunRaftAcrossRestart(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		for start := 1; start <= 2; start++ {
			fsm := &raft.MockFSM{}
			addr, trans := raft.NewInmemTransport("n1")
			conf := raft.DefaultConfig()
			conf.LocalID, conf.Logger = "n1", hclog.NewNullLogger()
			conf.HeartbeatTimeout, conf.ElectionTimeout, conf.LeaderLeaseTimeout = 50*time.Millisecond, 50*time.Millisecond, 50*time.Millisecond
			snaps := raft.NewInmemSnapshotStore()
			if start == 1 {
				servers := raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: addr}}}
				if err := raft.BootstrapCluster(conf, l.Log, l.Stable, snaps, trans, servers); err != nil {
					t.Fatal(err)
				}
			}
			r, err := raft.NewRaft(conf, fsm, l.Log, l.Stable, snaps, trans)
			if err != nil {
				t.Fatal(err)
			}
			select {
			case <-r.LeaderCh():
			case <-time.After(10 * time.Second):
				t.Fatal("no leader")
			}
			for i := range 50 {
				if err := r.Apply([]byte(fmt.Sprintf("%d-%d", start, i)), 5*time.Second).Error(); err != nil {
					t.Fatal(err)
				}
			}
			if err := r.Shutdown().Error(); err != nil {
				t.Fatal(err)
			}
			if got := len(fsm.Logs()); got != 50*start {
				t.Errorf("start %d: %d entries applied", start, got)
			}
			if _, last, _ := l.Bounds(); last < uint64(50*start) {
				t.Errorf("start %d: last index %d", start, last)
			}
			l = reopen()
		}
	})
}

// failingLog is a log store that injects the faults set in its fields.
type failingLog struct {
	raft.LogStore
	store, del error
	block      chan struct{} // if not nil, StoreLogs blocks on it
	calls      int
	wrong      bool // GetLog returns the entry after the requested one
}

func (f *failingLog) GetLog(i uint64, l *raft.Log) error {
	if f.wrong {
		i++
	}
	return f.LogStore.GetLog(i, l)
}

func (f *failingLog) StoreLogs(logs []*raft.Log) error {
	f.calls++
	if f.block != nil {
		<-f.block
	}
	if f.store != nil {
		return f.store
	}
	return f.LogStore.StoreLogs(logs)
}

func (f *failingLog) DeleteRange(a, b uint64) error {
	f.calls++
	if f.del != nil {
		return f.del
	}
	return f.LogStore.DeleteRange(a, b)
}

func (f *failingLog) Close() error { return nil }

type failingStable struct {
	stableBackend
	set error
}

func (f *failingStable) Set(k, v []byte) error {
	if f.set != nil {
		return f.set
	}
	return f.stableBackend.Set(k, v)
}

// injected opens real stores and wraps their backends for fault injection.
func injected(t *testing.T) (*Logs, *failingLog, *failingStable) {
	l := openTestLogs(t, openTestDir(t, filepath.Join(t.TempDir(), "data")), Bolt)
	fl := &failingLog{LogStore: l.log.db}
	fs := &failingStable{stableBackend: l.stable.db}
	l.log.db = struct {
		raft.LogStore
		io.Closer
	}{fl, l.log.db}
	l.stable.db = fs
	return l, fl, fs
}

func TestLogs_FirstFailureIsPermanent(t *testing.T) {
	cases := []struct {
		name string
		fail func(l *Logs, fl *failingLog, fs *failingStable) error
	}{
		{"append", func(l *Logs, fl *failingLog, _ *failingStable) error {
			fl.store = syscall.EIO
			return l.Log.StoreLog(logtest.Entry(2, 1, 10))
		}},
		{"delete", func(l *Logs, fl *failingLog, _ *failingStable) error {
			fl.del = syscall.EIO
			return l.Log.DeleteRange(1, 1)
		}},
		{"vote", func(l *Logs, _ *failingLog, fs *failingStable) error {
			fs.set = syscall.EIO
			l.Stable.SetUint64([]byte(LastVoteTermKey), 9)
			return l.Stable.Set([]byte(LastVoteCandKey), []byte("n2"))
		}},
		{"peer", func(l *Logs, _ *failingLog, fs *failingStable) error {
			fs.set = syscall.EIO
			return l.SetPeer("n2", peerproto.PeerSeen{Starts: 1})
		}},
		{"term", func(l *Logs, _ *failingLog, fs *failingStable) error {
			fs.set = syscall.EIO
			if err := l.Stable.SetUint64([]byte(CurrentTermKey), 9); err != nil {
				return fmt.Errorf("Raft would have ended the process: %w", err)
			}
			return l.Err()
		}},
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			l, fl, fs := injected(t)
			logtest.Append(t, l.Log, 1, 1, 10)
			first := c.fail(l, fl, fs)
			if !errors.Is(first, syscall.EIO) {
				t.Fatalf("got %v", first)
			}
			select {
			case err := <-l.failure.Failed():
				if err != first {
					t.Errorf("Failed delivered %v, not %v", err, first)
				}
			default:
				t.Fatal("Failed delivered nothing")
			}
			if _, more := <-l.failure.Failed(); more {
				t.Error("Failed delivered twice")
			}
			// The disk works again, but the stores must keep rejecting writes.
			fl.store, fl.del, fs.set = nil, nil, nil
			calls := fl.calls
			for name, err := range map[string]error{
				"append": l.Log.StoreLog(logtest.Entry(2, 1, 10)),
				"delete": l.Log.DeleteRange(1, 1),
				"reset":  l.Reset(),
				"vote":   l.Stable.Set([]byte(LastVoteCandKey), []byte("n3")),
				"peer":   l.SetPeer("n3", peerproto.PeerSeen{Starts: 1}),
			} {
				if err != first {
					t.Errorf("%s after the failure: %v", name, err)
				}
			}
			if fl.calls != calls {
				t.Error("the log store was touched after the failure")
			}
			// Reads still work, and Raft can still follow newer terms.
			logtest.WantEntry(t, l.Log, 1, 1, 10)
			if err := l.Stable.SetUint64([]byte(CurrentTermKey), 12); err != nil {
				t.Error(err)
			}
			if term, err := l.Stable.GetUint64([]byte(CurrentTermKey)); term != 12 || err != nil {
				t.Errorf("term %d, %v", term, err)
			}
		})
	}
}

// A heartbeat that was checked against one term must not overwrite a newer term.
func TestInTerm_BlocksTermChangeAndTermNeverDecreases(t *testing.T) {
	d := openTestDir(t, filepath.Join(t.TempDir(), "data"))
	l := openTestLogs(t, d, WAL)
	set := func(term uint64) error { return l.Stable.SetUint64([]byte(CurrentTermKey), term) }
	if err := set(3); err != nil {
		t.Fatal(err)
	}
	next := make(chan error, 1)
	if !l.InTerm(3, func() {
		go func() { next <- set(4) }()
		if err := set(3); err != nil { // as Raft does for a heartbeat
			t.Error(err)
		}
		if l.stable.changing.TryLock() {
			t.Error("nothing holds the next term back")
		}
	}) {
		t.Error("it is term 3")
	}
	if err := <-next; err != nil {
		t.Fatal(err)
	}
	if l.InTerm(3, func() { t.Error("called in term 4") }) || l.InTerm(5, func() {}) {
		t.Error("it is term 4")
	}
	if err := set(3); err == nil {
		t.Error("the term went back")
	}
	l.stable.changing.Lock() // simulate a new term being written
	if l.InTerm(4, func() { t.Error("called while the term changes") }) {
		t.Error("it is about to be another term")
	}
	l.stable.changing.Unlock()
	if term, err := l.Stable.GetUint64([]byte(CurrentTermKey)); term != 4 || err != nil {
		t.Errorf("term %d, %v", term, err)
	}
}

func TestGetLog_CorruptEntryIsPermanentFailure(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	l := openTestLogs(t, d, WAL)
	logtest.Append(t, l.Log, 1, 300, 1000)
	name := segments(t, path)[0]
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	b[500] ^= 1
	write(t, name, b)
	var e raft.Log
	if err := l.Log.GetLog(1, &e); !errors.Is(err, command.ErrCorrupt) {
		t.Fatalf("got %v", err)
	}
	if err := <-l.failure.Failed(); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("Failed delivered %v", err)
	}
	if err := l.Log.StoreLog(logtest.Entry(301, 1, 10)); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("append after it: %v", err)
	}
	logtest.WantEntry(t, l.Log, 2, 1, 1000)
}

// If the state includes a corrupt entry, no data is lost. The log stays usable, and a leader sends
// a state transfer to followers that need the entry.
func TestGetLog_TreatsCorruptAppliedEntryAsCompacted(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	l := openTestLogs(t, openTestDir(t, path), WAL)
	logtest.Append(t, l.Log, 1, 300, 1000)
	name := segments(t, path)[0]
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	b[500] ^= 1
	write(t, name, b)
	held := uint64(1)
	l.SetDurableIndexFunc(func() uint64 { return held })
	var e raft.Log
	if err := l.Log.GetLog(1, &e); err != raft.ErrLogNotFound { // Raft compares the error with ==
		t.Fatalf("got %v", err)
	}
	if err := l.Log.StoreLog(logtest.Entry(301, 1, 10)); err != nil {
		t.Errorf("append after it: %v", err)
	}
	held = 0 // now the entry exists only in the log
	if err := l.Log.GetLog(1, &e); !errors.Is(err, command.ErrCorrupt) || l.Err() == nil {
		t.Errorf("got %v, failure %v", err, l.Err())
	}
}

// bbolt does not verify values, so without a checksum a corrupt entry would be replicated to the
// followers.
func TestBoltLog_DetectsFlippedBitInEntry(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	l := openTestLogs(t, d, Bolt)
	mark := bytes.Repeat([]byte("marked"), 20)
	entry := logtest.Entry(1, 3, 0)
	entry.Data, entry.Extensions = mark, []byte("extended")
	if err := errors.Join(l.Log.StoreLog(entry), l.Log.StoreLog(logtest.Entry(2, 3, 100)), l.Close()); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(path, BoltFile)
	whole, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range [][]byte{mark, []byte("extended"), []byte("AppendedAt")} {
		b := bytes.Clone(whole)
		for at, last := bytes.Index(b, part), 0; at >= 0; at = bytes.Index(b[last:], part) {
			last += at + len(part)
			b[last-1] ^= 4
		}
		write(t, name, b)
		_, err := d.OpenLogs(Bolt)
		wantError(t, err, "read entry 1 of the boltdb log: stored record is corrupt")
	}
	write(t, name, whole)
	l = openTestLogs(t, d, Bolt)
	var got raft.Log
	if err := l.Log.GetLog(1, &got); err != nil || !logtest.Same(&got, entry) {
		t.Errorf("entry 1: %+v, %v", got, err)
	}
}

func TestOpen_RejectsCorruptFileWithoutCrashing(t *testing.T) {
	for _, c := range []struct{ kind, file string }{
		{WAL, StableFile},
		{WAL, filepath.Join(WALDir, metadb.FileName)},
		{Bolt, BoltFile},
	} {
		t.Run(c.file, func(t *testing.T) {
			path := wholeLog(t, c.kind)
			d := openTestDir(t, path)
			name := filepath.Join(path, c.file)
			whole, err := os.ReadFile(name)
			if err != nil {
				t.Fatal(err)
			}
			b := bytes.Clone(whole)
			for i := 2 * os.Getpagesize(); i < len(b); i++ { // everything except the meta pages
				b[i] = 0xff
			}
			write(t, name, b)
			_, err = d.OpenLogs(c.kind)
			wantError(t, err, "cannot be opened")
			// Corrupt one word at a time in the page and element headers.
			pages := len(whole) / os.Getpagesize()
			for page := 2; page < pages; page += 1 + pages/12 {
				for i := 0; i < 48; i += 4 {
					b := bytes.Clone(whole)
					b[page*os.Getpagesize()+i] ^= 0x81
					write(t, name, b)
					if boltfile.Verify(name) == nil {
						if l, err := d.OpenLogs(c.kind); err == nil {
							l.Close()
						}
					}
				}
			}
		})
	}
}

// raft-wal truncates the log at the first frame that it cannot parse, which is correct for a write
// torn by a crash. But nothing can follow a torn write. If complete writes do follow, truncating
// would lose acknowledged entries.
func TestOpen_RejectsCorruptionBeforeEndOfWAL(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	l := openTestLogs(t, d, WAL)
	for i := range uint64(20) {
		logtest.Append(t, l.Log, 3*i+1, 3*i+3, 100)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	names, err := filepath.Glob(filepath.Join(path, WALDir, "*.wal"))
	if err != nil || len(names) != 1 {
		t.Fatal(names, err)
	}
	name := names[0]
	whole, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	frames := walFrames(whole)
	opens := func(b []byte) error {
		write(t, name, b)
		l, err := d.OpenLogs(WAL)
		if err == nil {
			err = l.Close()
		}
		return err
	}
	for i, at := range frames[:len(frames)-8] {
		if i%7 != 0 && whole[at] != segment.FrameCommit {
			continue
		}
		// Flip bits in the frame type, and bits of the length that move the end of the frame. Other
		// corruption is detected when the entry is read.
		for _, flip := range []struct {
			off int
			bit byte
		}{{0, 1}, {0, 2}, {0, 0x40}, {4, 0x10}, {4, 0x80}, {5, 1}} {
			b := bytes.Clone(whole)
			b[at+flip.off] ^= flip.bit
			if flip.off > 0 && whole[at] == segment.FrameCommit {
				continue // raft-wal verifies only the checksum of the last write
			}
			if err := opens(b); err == nil {
				t.Errorf("frame %d of %d: byte %d was flipped by %#x, and nobody noticed", i, len(frames), flip.off, flip.bit)
			} else {
				wantError(t, err, "log cannot be opened")
			}
		}
	}
	// The log must open with any part of the last write missing, and with the remains of a torn
	// write that was partly overwritten.
	last := frames[len(frames)-4]
	for n := 0; n < len(whole[last:]) && n < 600; n += 16 {
		b := bytes.Clone(whole)
		clear(b[last+n : last+n+8])
		if err := opens(b); err != nil {
			t.Errorf("without the bytes from %d of the last write: %v", n, err)
		}
	}
	b := bytes.Clone(whole)
	clear(b[last : last+8])
	write(t, name, b)
	l = openTestLogs(t, d, WAL)
	logtest.WantBounds(t, l.Log, 1, 57)
	logtest.Append(t, l.Log, 58, 58, 10)
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	l = openTestLogs(t, d, WAL)
	logtest.WantBounds(t, l.Log, 1, 58)
}

// walFrames returns the offsets of the frames in a segment.
func walFrames(b []byte) (at []int) {
	for i := walFileHeader; b[i] != 0; {
		at = append(at, i)
		size := 0
		if b[i] != segment.FrameCommit {
			size = int(binary.LittleEndian.Uint32(b[i+4:]))
		}
		i += walFrameHeader + (size+walFrameHeader-1)/walFrameHeader*walFrameHeader
	}
	return at
}

func TestGetLog_DetectsEntryAtWrongIndex(t *testing.T) {
	l, fl, _ := injected(t)
	logtest.Append(t, l.Log, 1, 300, 10)
	fl.wrong = true
	var e raft.Log
	if err := l.Log.GetLog(5, &e); !errors.Is(err, command.ErrCorrupt) {
		t.Errorf("got %v", err)
	}
}

func TestStoreLogs_LowSpaceIsNotPermanentFailure(t *testing.T) {
	l, fl, _ := injected(t)
	limits := disk.DefaultLimits
	free := limits.Floor() - 1
	l.log.disk.Space = func(string) (uint64, error) { return free, nil }
	err := l.Log.StoreLog(logtest.Entry(1, 1, 10))
	if !errors.Is(err, disk.ErrNoSpace) || strings.Contains(err.Error(), "\n") {
		t.Fatalf("got %v", err)
	}
	if fl.calls != 0 {
		t.Error("the file was touched")
	}
	if l.Err() != nil {
		t.Error("it counts as a failure")
	}
	if err := l.Log.DeleteRange(1, 1); err != nil { // deleting frees space, so it is allowed
		t.Error(err)
	}
	free = limits.Floor()
	if err := l.Log.StoreLog(logtest.Entry(1, 1, 10)); err != nil {
		t.Error(err)
	}
}

func TestStable_StoresVoteAtomically(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		want := func(term uint64, candidate string) {
			t.Helper()
			gotTerm, terr := l.Stable.GetUint64([]byte(LastVoteTermKey))
			got, cerr := l.Stable.Get([]byte(LastVoteCandKey))
			if term == 0 {
				if terr == nil || terr.Error() != "not found" || cerr == nil || cerr.Error() != "not found" {
					t.Fatalf("no vote: %v, %v", terr, cerr)
				}
				return
			}
			if terr != nil || cerr != nil || gotTerm != term || string(got) != candidate {
				t.Fatalf("vote (%d, %q), %v, %v; want (%d, %q)", gotTerm, got, terr, cerr, term, candidate)
			}
		}
		set := func(term uint64, candidate string) {
			t.Helper()
			if err := l.Stable.SetUint64([]byte(LastVoteTermKey), term); err != nil {
				t.Fatal(err)
			}
			if candidate == "" {
				return // simulate a crash here
			}
			if err := l.Stable.Set([]byte(LastVoteCandKey), []byte(candidate)); err != nil {
				t.Fatal(err)
			}
		}
		want(0, "")
		set(4, "")
		want(0, "")
		l = reopen()
		want(0, "")
		set(5, "n1")
		want(5, "n1")
		set(6, "")
		want(5, "n1")
		l = reopen()
		want(5, "n1")
		set(7, "n2")
		l = reopen()
		want(7, "n2")
	})
}

// Using another node's stable store could make a node vote twice in one term. A file from the first
// release names no node, so any node may open it until the next write.
func TestStable_RejectsFileOfAnotherNode(t *testing.T) {
	d := openTestDir(t, filepath.Join(t.TempDir(), "data"))
	path := filepath.Join(d.path, StableFile)
	open := func(node string) (*Logs, error) {
		c := d.config(WAL)
		c.Node = node
		return Open(*c)
	}
	term := []byte(CurrentTermKey)
	db, err := openStable(path, "")
	if err != nil {
		t.Fatal(err)
	}
	for round := range uint64(2) { // the second round simulates a downgrade to the first release
		if err := errors.Join((&stableRecord{Term: 3 + round}).write(db), db.Close()); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(InspectStable(d.path, "n1"), InspectStable(d.path, "n2")); err != nil {
			t.Errorf("a file that names nobody: %v", err)
		}
		l, err := open("n1")
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Stable.SetUint64(term, 7); err != nil {
			t.Error(err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if err := InspectStable(d.path, "n1"); err != nil {
			t.Error(err)
		}
		wantError(t, InspectStable(d.path, "n2"), "belongs to node n1")
		_, err = open("n2")
		wantError(t, err, "belongs to node n1")
		CheckStable(d.path, "n1", func(f Finding) { t.Errorf("%+v", f) })
		found := 0
		CheckStable(d.path, "n2", func(f Finding) { found++; wantError(t, f.Err, "belongs to node n1") })
		if found != 1 {
			t.Errorf("a check finds %d things", found)
		}
		if db, err = openStable(path, ""); err != nil {
			t.Fatal(err)
		}
		b, err := db.Get([]byte(stableKey))
		if err != nil {
			t.Fatal(err)
		}
		var first struct { // the record as the first release decodes it
			Term uint64 `json:"term"`
		}
		if err := json.Unmarshal(b[:len(b)-4], &first); err != nil || first.Term != 7 {
			t.Errorf("the first release reads %+v, %v", first, err)
		}
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
}

func TestStable_DetectsFlippedBits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "data")
	d := openTestDir(t, path)
	l := openTestLogs(t, d, WAL)
	if err := errors.Join(
		l.Stable.SetUint64([]byte(CurrentTermKey), 1<<40+5),
		l.Stable.SetUint64([]byte(LastVoteTermKey), 1<<40+5),
		l.Stable.Set([]byte(LastVoteCandKey), []byte("n1-0123456789abcdef")),
		l.SetPeer("n2-0123456789abcdef", peerproto.PeerSeen{Starts: 3, LastIndex: 70}),
		l.Close(),
	); err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(path, StableFile)
	whole, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	page := os.Getpagesize()
	for _, spoil := range []struct {
		what string
		do   func(b []byte)
	}{
		{"the first header", func(b []byte) { b[60] ^= 1 }},
		{"the second header", func(b []byte) { b[page+60] ^= 1 }},
		{"the record", func(b []byte) { flipAfter(b, `"term":`, 2) }},
		{"its name", func(b []byte) { flipAfter(b, stableKey, -1) }},
	} {
		b := bytes.Clone(whole)
		spoil.do(b)
		write(t, name, b)
		l, err := d.OpenLogs(WAL)
		if err == nil {
			l.Close()
			t.Errorf("%s was flipped, and nobody noticed", spoil.what)
			continue
		}
		wantError(t, err, "stable.db cannot be opened")
	}
}

// flipAfter flips the lowest bit of the byte at offset off after each occurrence of text in b.
func flipAfter(b []byte, text string, off int) {
	for at := 0; ; {
		i := bytes.Index(b[at:], []byte(text))
		if i < 0 {
			return
		}
		at += i + len(text)
		b[at+off] ^= 1
	}
}

func TestStable_TermSurvivesRestart(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		if _, err := l.Stable.GetUint64([]byte(CurrentTermKey)); err == nil || err.Error() != "not found" {
			t.Errorf("absent term: %v", err)
		}
		if err := l.Stable.SetUint64([]byte(CurrentTermKey), 17); err != nil {
			t.Fatal(err)
		}
		l = reopen()
		if term, err := l.Stable.GetUint64([]byte(CurrentTermKey)); term != 17 || err != nil {
			t.Errorf("term %d, %v", term, err)
		}
	})
}

func TestSetPeer_SurvivesRestart(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, reopen func() *Logs) {
		want := map[string]peerproto.PeerSeen{"n2-a": {Starts: 3, LastIndex: 70}, "n3-b": {Starts: 1, LastIndex: 9}}
		for id, v := range want {
			if err := l.SetPeer(id, peerproto.PeerSeen{Starts: 1}); err != nil {
				t.Fatal(err)
			}
			if err := l.SetPeer(id, v); err != nil {
				t.Fatal(err)
			}
		}
		l.Peers()["n4"] = peerproto.PeerSeen{} // modifies only a copy
		l = reopen()
		if got := l.Peers(); !reflect.DeepEqual(got, want) {
			t.Errorf("peers %v", got)
		}
		if err := l.SetPeer("n2-a", peerproto.PeerSeen{}); err != nil {
			t.Fatal(err)
		}
		l = reopen()
		delete(want, "n2-a")
		if !reflect.DeepEqual(l.Peers(), want) {
			t.Errorf("peers %v", l.Peers())
		}
	})
}

func TestRecentEntries_StaysWithinLimits(t *testing.T) {
	var r recentEntries
	check := func() {
		t.Helper()
		bytes, n := 0, 0
		for _, e := range r.ring {
			if e != nil {
				bytes += len(e.Data)
				n++
			}
		}
		if bytes != r.bytes || (bytes > recentBytes && n > 1) || uint64(n) != r.next-r.low {
			t.Fatalf("%d entries of %d bytes; noted %d to %d, %d bytes", n, bytes, r.low, r.next, r.bytes)
		}
		for i := r.low; i < r.next; i++ {
			var e raft.Log
			if !r.get(i, &e) || e.Index != i {
				t.Fatalf("entry %d: %+v", i, e)
			}
		}
	}
	has := func(i uint64, want bool) {
		t.Helper()
		var e raft.Log
		if got := r.get(i, &e); got != want {
			t.Fatalf("entry %d is held: %v", i, got)
		}
	}
	add := func(first, last uint64, size int) {
		for i := first; i <= last; i++ {
			r.add([]*raft.Log{{Index: i, Data: make([]byte, size)}})
			check()
		}
	}
	has(0, false)
	add(1, 1000, 100)
	has(1000, true)
	has(800, false)
	add(1001, 1040, 1<<20) // a few large entries
	has(1040, true)
	has(1020, false)
	r.forget(1, 1030)
	check()
	has(1030, false)
	has(1031, true)
	r.forget(1035, 1040)
	check()
	has(1035, false)
	add(1035, 1036, 10)
	has(1036, true)
	add(5000, 5001, 10) // after a reset
	has(1036, false)
	has(5000, true)
	add(5002, 5002, recentBytes+1) // the last entry is kept regardless of its size
	has(5001, false)
	has(5002, true)
	add(5003, 5003, 1)
	has(5002, false)
	has(5003, true)
}

// noRotation is a segment table that rejects a second segment. It simulates a crash between the
// append that fills the first segment and the creation of the next.
type noRotation struct{ *walMeta }

func (m noRotation) CommitState(s types.PersistentState) error {
	if len(s.Segments) > 1 {
		return errors.New("crash")
	}
	return m.walMeta.CommitState(s)
}

func TestOpenWAL_RepairsFullLastSegment(t *testing.T) {
	for _, torn := range []bool{false, true} {
		t.Run(fmt.Sprintf("torn=%v", torn), func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), WALDir)
			last := fillSegment(t, dir)
			if torn {
				// The append that filled the segment was only partly written. Its index is on disk,
				// but its end is not.
				name := filepath.Join(dir, "00000000000000000001-0000000000000000.wal")
				b, err := os.ReadFile(name)
				if err != nil {
					t.Fatal(err)
				}
				end := len(bytes.TrimRight(b, "\x00"))
				clear(b[end-6:])
				write(t, name, b)
				last--
			}
			for range 3 { // reopening without an append must work too
				w, err := openWAL(dir, testSegment, nil, hclog.NewNullLogger())
				if err != nil {
					t.Fatal(err)
				}
				got, err := w.LastIndex()
				if err != nil || got != last {
					t.Fatalf("last index %d, %v; want %d", got, err, last)
				}
				for i := uint64(1); i <= last; i++ {
					logtest.WantEntry(t, w, i, 1, 1000)
				}
				if err := w.Close(); err != nil {
					t.Fatal(err)
				}
			}
			w, err := openWAL(dir, testSegment, nil, hclog.NewNullLogger())
			if err != nil {
				t.Fatal(err)
			}
			defer w.Close()
			logtest.Append(t, w, last+1, last+200, 1000)
			for i := uint64(1); i <= last+200; i++ {
				logtest.WantEntry(t, w, i, 1, 1000)
			}
			if err := checkWAL(dir); err != nil {
				t.Error(err)
			}
		})
	}
}

// A crash may leave a segment listed in the table before its file was created. No entries are lost
// in that case.
func TestOpenWAL_AllowsMissingUnusedSegment(t *testing.T) {
	dir := filepath.Join(t.TempDir(), WALDir)
	w, err := openWAL(dir, testSegment, nil, hclog.NewNullLogger())
	if err != nil {
		t.Fatal(err)
	}
	logtest.Append(t, w, 1, 10, 100)
	if err := w.DeleteRange(1, 10); err != nil { // starts a new segment
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	names, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
	if len(names) != 1 {
		t.Fatal(names)
	}
	remove(t, names[0])
	if err := checkWAL(dir); err != nil {
		t.Fatal(err)
	}
	if w, err = openWAL(dir, testSegment, nil, hclog.NewNullLogger()); err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	logtest.Append(t, w, 11, 12, 100)
	if err := checkWAL(dir); err != nil {
		t.Fatal(err)
	}
}

func BenchmarkAppend(b *testing.B) {
	for _, kind := range []string{WAL, Bolt} {
		for _, n := range []int{1, 64} {
			b.Run(fmt.Sprintf("%s/%dx256B", kind, n), func(b *testing.B) {
				d := openTestDir(b, filepath.Join(b.TempDir(), "data"))
				d.walSegment = SegmentBytes
				l := openTestLogs(b, d, kind)
				data := make([]byte, 256)
				next := uint64(1)
				b.ReportAllocs()
				for b.Loop() {
					batch := make([]*raft.Log, n)
					for i := range batch {
						batch[i] = &raft.Log{Index: next, Term: 1, Data: data, AppendedAt: time.Unix(1.7e9, 0)}
						next++
					}
					if err := l.Log.StoreLogs(batch); err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*n), "ns/entry")
			})
		}
	}
}

// fillSegment fills the first segment of a new log and prevents the next segment from being
// created. It returns the last index.
func fillSegment(t *testing.T, dir string) uint64 {
	t.Helper()
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	db := &metadb.BoltMetaDB{}
	files := &walFiles{Filer: segment.NewFiler(dir, walfs.New()), dir: dir, meta: db}
	meta := noRotation{&walMeta{BoltMetaDB: db, files: files}}
	w, err := wal.Open(dir, wal.WithMetaStore(meta), wal.WithSegmentFiler(files), wal.WithCodec(walCodec{}), wal.WithSegmentSize(testSegment), wal.WithLogger(hclog.NewNullLogger()))
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := errors.Join(w.Close(), meta.Close()); err != nil {
			t.Fatal(err)
		}
	}()
	for i := uint64(1); ; i++ {
		err := w.StoreLog(logtest.Entry(i, 1, 1000))
		if errors.Is(err, wal.ErrSealed) {
			return i - 1
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Raft assumes that a deleted suffix still exists until it has appended the replacement. It would
// try to read those entries and crash the process.
func TestStoreLogs_LowSpaceAfterSuffixDeleteIsPermanentFailure(t *testing.T) {
	l, _, _ := injected(t)
	logtest.Append(t, l.Log, 1, 9, 10)
	limits := disk.DefaultLimits
	free := limits.Floor() - 1
	l.log.disk.Space = func(string) (uint64, error) { return free, nil }
	l.log.disk.Check()
	if err := l.Log.DeleteRange(1, 3); err != nil { // delete a prefix, as after a snapshot
		t.Fatal(err)
	}
	if err := l.Log.StoreLog(logtest.Entry(10, 1, 10)); !errors.Is(err, disk.ErrNoSpace) || l.Err() != nil {
		t.Fatalf("behind the end: %v, final: %v", err, l.Err())
	}
	if err := l.Log.DeleteRange(8, 9); err != nil {
		t.Fatal(err)
	}
	if err := l.Log.StoreLog(logtest.Entry(8, 2, 10)); !errors.Is(err, disk.ErrNoSpace) || l.Err() == nil {
		t.Fatalf("in the place of others: %v, final: %v", err, l.Err())
	}
	free = 1 << 40
	if err := l.Log.StoreLog(logtest.Entry(8, 2, 10)); err == nil {
		t.Error("an entry is taken again")
	}
	if err := <-l.log.disk.Failed(); !errors.Is(err, command.ErrDiskFull) {
		t.Errorf("the node hears of %v", err)
	}
}

func TestUsedEnd_SkipsHolesAndZeros(t *testing.T) {
	const size = 3 << 20
	for _, c := range []struct {
		name     string
		from, at int64 // at is the offset of the last nonzero byte, or -1
		zeros    int64 // number of zeros written after it
		want     int64
	}{
		{"nothing", 32, -1, 0, 32},
		{"only before", 1000, 500, 0, 1000},
		{"behind a hole", 32, 2<<20 + 5, 0, 2<<20 + 6},
		{"before written zeros", 32, 300, 1 << 20, 301},
		{"the last byte of all", 32, size - 1, 0, size},
		{"from the end", size, 5, 0, size},
	} {
		f, err := os.Create(filepath.Join(t.TempDir(), "segment"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		err = f.Truncate(size)
		if c.at >= 0 {
			_, werr := f.WriteAt([]byte{1}, c.at)
			_, zerr := f.WriteAt(make([]byte, c.zeros), c.at+1)
			err = errors.Join(err, werr, zerr)
		}
		if err != nil {
			t.Fatal(err)
		}
		if got, err := usedEnd(f, c.from); err != nil || got != c.want {
			t.Errorf("%s: %d, %v; want %d", c.name, got, err, c.want)
		}
	}
}

// The log never stores or returns an entry that differs from the proposed one, even if it was
// corrupted in memory.
func TestLogs_DetectsEntryCorruptedInMemory(t *testing.T) {
	bothStores(t, func(t *testing.T, l *Logs, _ func() *Logs) {
		entry := func(index uint64) *raft.Log {
			data := bytes.Repeat([]byte{byte(index)}, 100)
			return &raft.Log{Index: index, Term: 1, Data: data, Extensions: logentry.Seal(data)}
		}
		first := entry(1)
		if err := l.Log.StoreLog(first); err != nil {
			t.Fatal(err)
		}
		first.Data[50] ^= 8 // the cache may share these bytes
		var got raft.Log
		if err := l.Log.GetLog(1, &got); err != nil || !bytes.Equal(got.Data, entry(1).Data) {
			t.Errorf("entry 1: %v, %x", err, got.Data)
		}
		second := entry(2)
		second.Data[50] ^= 8
		if err := l.Log.StoreLog(second); !errors.Is(err, command.ErrUnsealed) {
			t.Errorf("a changed entry was stored: %v", err)
		}
		logtest.WantBounds(t, l.Log, 1, 1)
	})
}

// A segment table that is truncated or has a corrupt byte is either read or rejected, and never
// crashes the process.
func TestCheckWAL_SurvivesCorruptSegmentTable(t *testing.T) {
	dir := wholeLog(t, WAL)
	path := filepath.Join(dir, WALDir, metadb.FileName)
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for n := 0; n < len(whole); n += 509 {
		write(t, path, whole[:n])
		checkWAL(filepath.Dir(path))
	}
	for i := 0; i < len(whole); i += 13 {
		b := bytes.Clone(whole)
		b[i] ^= 0xff
		f := filepath.Join(dir, "flipped")
		write(t, f, b)
		p, err := boltfile.Open(f)
		if err != nil {
			continue
		}
		p.Get(metadb.MetaBucket, metadb.MetaKey)
		p.Get(metadb.StableBucket, walInUse)
		p.Close()
	}
}
