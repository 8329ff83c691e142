package store

import (
	"bytes"
	"errors"
	"io"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/disk"
)

// failingWriter accepts left bytes and then fails.
type failingWriter struct{ left int }

func (w *failingWriter) Write(b []byte) (int, error) {
	w.left -= len(b)
	if w.left < 0 {
		return 0, io.ErrClosedPipe
	}
	return len(b), nil
}

func TestWriteCopy_KeepsNoLeaseForFullReceiver(t *testing.T) {
	volume := faultfs.Mount(t)
	from, s := stateWithHistory(t, StateConfig{}), openTestState(t, StateConfig{Dir: volume.Path()})
	stream := writeCopy(t, from)
	leased := func() bool {
		if from.WriteTransfer(t.Context(), s.TransferRequest(true), &failingWriter{len(stream) / 2}) == nil {
			t.Fatal("the copy did not break off")
		}
		return from.transfers.holds.Load() > 0
	}
	volume.Fail(faultfs.Fault{At: volume.Ops() + 1, Forever: true, Err: syscall.ENOSPC})
	if _, err := s.ReceiveTransfer(t.Context(), bytes.NewReader(stream)); !errors.Is(err, command.ErrDiskFull) {
		t.Errorf("a copy onto a full disk: %v", err)
	}
	if leased() {
		t.Error("history is held for a node that has no room")
	}
	volume.Heal()
	receiveCopy(t, s, stream)
	if !leased() {
		t.Error("no history is held for a node that has room again")
	}
}

func TestRoomForCopy_WaitsForSpaceOrTimeout(t *testing.T) {
	long.Skip(t)
	dir := t.TempDir()
	var free atomic.Uint64
	volume := disk.New(dir, hclog.NewNullLogger(), nil)
	volume.Space = func(string) (uint64, error) { return free.Load() << 20, nil }
	s := openTestState(t, StateConfig{Dir: dir, Disk: volume})
	free.Store(800)
	_ = s.recordSpaceFailure(syscall.ENOSPC, time.Minute, 0)
	for mib, want := range map[uint64]error{700: command.ErrDiskFull, 810: command.ErrDiskFull, 1000: nil} {
		free.Store(mib)
		if err := s.RoomForTransfer(); !errors.Is(err, want) {
			t.Errorf("with %d MiB: %v, want %v", mib, err, want)
		}
	}
	_ = s.recordSpaceFailure(syscall.EDQUOT, 0, 0)
	eventually(t, "the end of the pause", func() bool { return s.RoomForTransfer() == nil })
}
