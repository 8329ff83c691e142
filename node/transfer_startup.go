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
func (n *Node) repairAtStart(ctx context.Context, healed func() bool) error {
	for full := false; ; {
		var problem error = errors.New("no --join address is given")
		unmended := false
		for _, addr := range n.cfg.otherAddresses() {
			problem = n.repairFrom(ctx, addr, full)
			unmended = unmended || n.unmended(problem)
			if problem != nil {
				continue
			}
			if healed() {
				return n.dropStaleLog()
			}
			problem = fmt.Errorf("the copy of %s is not enough", addr)
		}
		if unmended && !full {
			full = true
			continue
		}
		n.log.Warn("no copy yet", "error", problem)
		if !retry.Sleep(ctx, time.Second) {
			return fmt.Errorf("no peer gave the copy that the state needs (%w); start a peer, or move the data directory away to join anew", problem)
		}
	}
}

// repairFrom takes from a member what this one lacks, or with full everything, and puts it in
// place while there is no Raft.
func (n *Node) repairFrom(ctx context.Context, addr string, full bool) error {
	n.copying.Lock()
	defer n.copying.Unlock()
	c, err := n.takeCopy(ctx, full, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
		return n.parts.Transport.FetchCopyAddr(ctx, addr, req)
	})
	if err == nil && c.Kind == command.CopyFull {
		err = n.parts.State.SwapCopy(false)
	}
	return err
}

// How long a start may wait for leap: for a member to begin, and in all.
const (
	startupDeltaPatience = 50 * time.Millisecond
	startupDeltaLimit    = time.Second
)

// startupDelta brings a state that missed much to where another member's is (step 3 of
// New): far quicker than by applying the log, since nothing needs to be decided
// again. Whatever goes wrong, Raft's log does it.
func (n *Node) startupDelta(ctx context.Context) error {
	req := n.parts.State.LeapRequest()
	if req == nil || n.Paused() || n.parts.Identity.Promotion() != nil {
		return nil
	}
	n.copying.Lock()
	defer n.copying.Unlock()
	ctx, cancel := context.WithTimeout(ctx, startupDeltaLimit)
	defer cancel()
	impatient := time.AfterFunc(startupDeltaPatience, cancel)
	for _, addr := range n.cfg.otherAddresses() {
		if ctx.Err() != nil {
			break
		}
		began := n.cfg.Clock.Steady()
		c, bytes, err := n.tryCopy(ctx, req, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			r, err := n.parts.Transport.FetchCopyAddr(ctx, addr, req)
			if err == nil {
				impatient.Stop()
			}
			return r, err
		})
		if err != nil {
			n.log.Debug("there is no delta to begin with", "from", addr, "error", err)
			continue
		}
		n.completed(c, bytes, began)
		return n.dropStaleLog()
	}
	return nil
}
