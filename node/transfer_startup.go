package node

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// repairAtStart takes copies from whichever member is found first until the state is
// healed, before Raft starts: of what it lacks, or of everything once that has not mended it.
// The log holds all that this node may have acknowledged beyond a copy, so any member's will do.
func (tr *stateTransfer) repairAtStart(ctx context.Context, healed func() bool) error {
	for full := false; ; {
		var problem error = errors.New("no --join address is given")
		repairFailed := false
		for _, addr := range tr.cfg.otherAddresses() {
			problem = tr.repairFrom(ctx, addr, full)
			repairFailed = repairFailed || tr.repairFailed(problem)
			if problem != nil {
				continue
			}
			if healed() {
				return tr.localLog.dropStaleLog()
			}
			problem = fmt.Errorf("the copy of %s is not enough", addr)
		}
		if repairFailed && !full {
			full = true
			continue
		}
		tr.log.Warn("no copy yet", "error", problem)
		if !retry.Sleep(ctx, time.Second) {
			return fmt.Errorf("no peer gave the copy that the state needs (%w); start a peer, or move the data directory away to join anew", problem)
		}
	}
}

// repairFrom takes from a member what this one lacks, or with full everything, and puts it in
// place while there is no Raft.
func (tr *stateTransfer) repairFrom(ctx context.Context, addr string, full bool) error {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	c, err := tr.receive(ctx, full, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
		return tr.transport.FetchCopyAddr(ctx, addr, req)
	})
	if err == nil && c.Kind == command.CopyFull {
		err = tr.state.SwapCopy(false)
	}
	return err
}

// How long a start may wait for leap: for a member to begin, and in all.
const (
	startupDeltaWait  = 50 * time.Millisecond
	startupDeltaLimit = time.Second
)

// startupDelta brings a state that missed much to where another member's is (step 3 of
// New): far quicker than by applying the log, since nothing needs to be decided
// again. Whatever goes wrong, Raft's log does it.
func (tr *stateTransfer) startupDelta(ctx context.Context) error {
	req := tr.state.LeapRequest()
	if req == nil || tr.pauser.Paused() || tr.identity.Promotion() != nil {
		return nil
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, startupDeltaLimit)
	defer cancel()
	giveUp := time.AfterFunc(startupDeltaWait, cancel)
	for _, addr := range tr.cfg.otherAddresses() {
		if ctx.Err() != nil {
			break
		}
		began := tr.cfg.Clock.Steady()
		c, bytes, err := tr.receiveOnce(ctx, req, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			r, err := tr.transport.FetchCopyAddr(ctx, addr, req)
			if err == nil {
				giveUp.Stop()
			}
			return r, err
		})
		if err != nil {
			tr.log.Debug("there is no delta to begin with", "from", addr, "error", err)
			continue
		}
		tr.completed(c, bytes, began)
		return tr.localLog.dropStaleLog()
	}
	return nil
}
