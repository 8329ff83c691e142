package raftlog

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

func TestStoreLogs_HangingAppendMarksDiskStalled(t *testing.T) {
	l, fl, _ := injected(t)
	watched := l.log.disk
	watched.SetLimits(disk.Limits{Stall: 20 * time.Millisecond, Slow: time.Second, Reserve: disk.DefaultReserve})
	if v := watched.Look(); v.State != command.DiskOK || v.Stalled != 0 {
		t.Errorf("idle: %+v", v)
	}
	fl.block = make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() { l.Log.StoreLog(logtest.Entry(1, 1, 10)) })
	shows := func() bool {
		v := watched.Look()
		return v.State == command.DiskStalled && v.Call == "append to the Raft log"
	}
	for deadline := time.Now().Add(10 * time.Second); !shows(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("a hanging append does not show within ten seconds")
		}
	}
	close(fl.block)
	wg.Wait()
	if v := watched.Look(); v.State != command.DiskOK || v.Stalled != 0 {
		t.Errorf("afterwards: %+v", v)
	}
}

// A full disk is reported differently from a broken one, because a restart may succeed once space
// is available.
func TestStoreLogs_DistinguishesFullDiskFromBrokenDisk(t *testing.T) {
	for _, c := range []struct {
		err  error
		full bool
	}{{syscall.ENOSPC, true}, {syscall.EDQUOT, true}, {syscall.EIO, false}} {
		l, fl, _ := injected(t)
		fl.store = fmt.Errorf("write: %w", c.err)
		if err := l.Log.StoreLog(logtest.Entry(1, 1, 10)); err == nil {
			t.Fatal("stored")
		}
		err := <-l.log.disk.Failed()
		if errors.Is(err, command.ErrDiskFull) != c.full || l.log.disk.Look().State != command.DiskFailed {
			t.Errorf("%v: %v, %+v", c.err, err, l.log.disk.Look())
		}
	}
}
