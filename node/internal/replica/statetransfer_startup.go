package replica

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// repairAtStart fetches state transfers from the addresses in Config.Join, before Raft starts,
// until the given function reports that the state is repaired. It first requests only the missing
// data, and then everything if that was not enough. Any member will do as the source, because the
// local log has all later entries that this node may have acknowledged.
//
// A learner must not wait for another member before it serves, because its site may be cut off. It
// gets an error with the given cause instead, and can then use node.NewReadOnly.
func (tr *StateTransfer) repairAtStart(ctx context.Context, cause error, repaired func() bool) error {
	if tr.Cfg.Self.Role == command.RoleLearner && tr.identity.Promotion() == nil {
		return cause
	}
	for full := false; ; {
		var problem error = errors.New("no --join address is given")
		repairFailed := false
		for addr := range core.LiveFirst(ctx, tr.transport, tr.Cfg.OtherAddresses()) {
			problem = tr.RepairFrom(ctx, addr, full)
			repairFailed = repairFailed || tr.repairFailed(problem)
			if problem != nil {
				continue
			}
			if repaired() {
				return tr.localLog.DropStaleLog()
			}
			problem = fmt.Errorf("the state transfer from %s did not repair the state", addr)
		}
		if repairFailed && !full {
			full = true
			continue
		}
		tr.Log.Warn("cannot get a state transfer; retrying", "error", problem)
		if !retry.Sleep(ctx, time.Second) {
			return fmt.Errorf("no member sent the state transfer that this node needs (%w); start another member, or move the data directory away to join as a new member"+
				command.KeepDataDir, problem)
		}
	}
}

// RepairFrom fetches the data that this node lacks, or all data if full is set, from the node at
// addr, and installs it. Raft must not be running.
func (tr *StateTransfer) RepairFrom(ctx context.Context, addr string, full bool) error {
	tr.mu.Lock()
	defer tr.mu.Unlock()
	c, err := tr.receive(ctx, full, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
		return tr.transport.FetchTransferAddr(ctx, addr, req)
	})
	if err == nil && c.Kind == command.CopyFull {
		err = tr.state.InstallTransfer(false)
	}
	return err
}

// startupDeltaWait is how long StartupDelta waits for a member to start sending, and
// startupDeltaLimit is its total timeout.
const (
	startupDeltaWait  = 50 * time.Millisecond
	startupDeltaLimit = time.Second
)

// StartupDelta catches up a node that is far behind by fetching a delta from another member (step 3
// of node.New). That is much faster than applying the log, because no command has to be evaluated again.
// If no delta arrives, the node catches up from the log as usual.
func (tr *StateTransfer) StartupDelta(ctx context.Context) error {
	req := tr.state.DeltaRequest()
	if req == nil || tr.pauser.Paused() || tr.identity.Promotion() != nil {
		return nil
	}
	tr.mu.Lock()
	defer tr.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, startupDeltaLimit)
	defer cancel()
	giveUp := time.AfterFunc(startupDeltaWait, cancel)
	for _, addr := range tr.Cfg.OtherAddresses() {
		if ctx.Err() != nil {
			break
		}
		began := tr.Cfg.Clock.Monotonic()
		c, bytes, err := tr.receiveOnce(ctx, req, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			r, err := tr.transport.FetchTransferAddr(ctx, addr, req)
			if err == nil {
				giveUp.Stop()
			}
			return r, err
		})
		if err != nil {
			tr.Log.Debug("no incremental state transfer is available at startup", "from", addr, "error", err)
			continue
		}
		tr.completed(c, bytes, began)
		return tr.localLog.DropStaleLog()
	}
	return nil
}

// FetchState updates a state, which belongs to no running node, with a state transfer from the
// member at addr. If the transfer is interrupted, the next call continues it.
func FetchState(ctx context.Context, cfg core.Config, state core.TransferState, t core.Transport, addr string) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	tr := &StateTransfer{Env: core.NewEnv(cfg), state: state, transport: t}
	defer tr.Cancel()
	return tr.RepairFrom(ctx, addr, false)
}
