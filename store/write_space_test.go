package store

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// tightDisk is a disk that is full while tight is set and a certain file exists.
type tightDisk struct {
	cfg            StateConfig
	tight, refused atomic.Bool
}

func filledBy(t *testing.T, name string) *tightDisk {
	dir := t.TempDir()
	d := &tightDisk{cfg: StateConfig{Dir: dir, Disk: disk.New(dir, hclog.NewNullLogger(), nil)}}
	d.cfg.Disk.Space = func(string) (uint64, error) {
		if _, err := os.Stat(filepath.Join(dir, name)); err == nil && d.tight.Load() {
			d.refused.Store(true)
			return 0, nil
		}
		return disk.DefaultReserve, nil // so little that Disk measures again each time
	}
	return d
}

func TestRestore_DoesNotWaitForSpaceUsedByPrebuiltFile(t *testing.T) {
	t.Parallel()
	d := filledBy(t, filepath.Join(datadir.ScratchDir, "ahead-1"))
	s := openTestState(t, d.cfg)
	_, snapshot := clusterWithSnapshot(t)
	c := stageSnapshot(t, s, snapshot)
	if err := s.BuildRestore(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	d.tight.Store(true)
	if err := withoutWaiting(t, "the restore", func() error { _, err := restoreNow(t, s, c); return err }); err != nil {
		t.Fatal(err)
	}
	if len(liveRecords(t, s)) != 51 {
		t.Error("the archive is not restored")
	}
}

func TestBackfill_RemovesItsFileOnFullDisk(t *testing.T) {
	t.Parallel()
	for _, compacted := range []bool{false, true} {
		d, from := filledBy(t, datadir.RewriteFile), stateWithHistory(t, StateConfig{})
		s := newLearner(t, from, d.cfg)
		putKey(t, s, "x", "1")
		want := disk.ErrNoSpace
		if compacted { // the past is no longer needed
			if s.Backfill(t.Context(), cutAfter(openerFor(from), 300<<10, new(int64))) == nil {
				t.Fatal("the stream was not cut")
			}
			inOneEntry(t, s, func(b *Batch) { b.Compact(b.Revision()) })
			want = nil
		}
		d.tight.Store(true)
		if err := withoutWaiting(t, "the backfill", func() error { return s.Backfill(t.Context(), openerFor(from)) }); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		if err := d.cfg.Disk.CheckSpace(); err != nil {
			t.Error(err)
		}
	}
}

func TestFlush_DropsInterruptedTransferOnFullDisk(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	d := filledBy(t, datadir.IncomingDir)
	s, stream := openTestState(t, d.cfg), writeCopy(t, someState(t))
	if _, err := s.ReceiveTransfer(t.Context(), bytes.NewReader(stream[:len(stream)/2])); err == nil {
		t.Fatal("half of a copy was taken")
	}
	d.tight.Store(true)
	putKey(t, s, "x", "1")
	if err := withoutWaiting(t, "the flush", func() error { return s.Flush(t.Context()) }); err != nil || !d.refused.Load() {
		t.Errorf("flush: %v; the disk was full: %v", err, d.refused.Load())
	}
}

// awaitingRepair returns a state with a corrupt range, and a peer's response to its repair request.
func awaitingRepair(t *testing.T, cfg StateConfig) (*State, []byte) {
	from, s := someState(t), openTestState(t, cfg)
	fillFile(t, from)
	syncState(t, from, s)
	_ = s.current.Load().file.Corruption.Add(statefile.CorruptAt(schema.BucketKeys, []byte("key/123"), command.ErrCorrupt))
	return s, transferFor(t, from, s.TransferRequest(false))
}

func TestRepair_WaitingForSpaceDoesNotBlockRewrite(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	d := filledBy(t, datadir.StateFile)
	s, stream := awaitingRepair(t, d.cfg)
	d.tight.Store(true)
	repaired := make(chan error, 1)
	go func() {
		_, err := s.ReceiveTransfer(t.Context(), bytes.NewReader(stream))
		repaired <- err
	}()
	eventually(t, "the wait for space", d.refused.Load)
	if err := withoutWaiting(t, "the rewrite", s.rewrite); err != nil {
		t.Error(err)
	}
	d.tight.Store(false)
	if err := <-repaired; !errors.Is(err, command.ErrNotReady) {
		t.Errorf("the repair of a file that was replaced: %v", err)
	}
}
