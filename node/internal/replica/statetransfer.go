package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/flight"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// transferWait is how long the sender of a state transfer waits to catch up with the requester.
// After that it sends the state that it has, because it may be unable to make progress until the
// requester has received the transfer.
const transferWait = time.Second

// deferralPause is the least time between a state transfer that has deferred a learner's backlog and the
// next transfer. A burst of writes would otherwise make the learner copy its state without a break.
const deferralPause = 5 * time.Second

// StateTransfer sends the state to other members and receives it from them.
type StateTransfer struct {
	*core.Env
	state     core.TransferState
	logs      core.Logs
	identity  core.Identity
	transport interface {
		core.Caller
		core.TransferFetcher
	}
	traffic   *core.Traffic
	cluster   *core.ClusterView
	shortcuts *Shortcuts
	handover  *handover.Handover
	localLog  *storage.LocalLog
	logKeeper *storage.LogKeeper
	guard     *storage.StateGuard
	verifier  *Verifier
	journals  *storage.JournalTracker
	pauser    *core.Pauser

	fetches   flight.Group[struct{}]
	fetchFrom atomic.Value // string; ID of the member that the next fetch asks
	catchUp   atomic.Pointer[command.CatchUp]
	mu        wake.Mutex // held while a transfer is received, until it is installed or staged
	nextFetch time.Time  // guarded by mu; see deferralPause
}

// ServeTransfer serves a peer's request for a state transfer, by writing the transfer to w.
func (tr *StateTransfer) ServeTransfer(ctx context.Context, from command.Hello, req []byte, w io.Writer) error {
	if err := tr.guard.StateError(); err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, transferWait)
	err := tr.state.WaitApplied(short, from.Applied)
	cancel()
	if err != nil && ctx.Err() != nil {
		return err
	}
	tr.traffic.Of(from.ID, func(m *core.MemberTraffic) { m.Request = "copy" })
	return tr.state.WriteTransfer(ctx, req, tr.traffic.CountTransfer(w, from.ID))
}

// OfferTransfer tells a member to fetch the state that it lacks from this node, and returns when the
// member has received and verified it. The transport calls OfferTransfer before it sends a Raft
// snapshot. The snapshot itself is then only a small descriptor, so it blocks the receiver's Raft
// main loop only while the files are swapped. OfferTransfer may be called for several members
// concurrently.
//
// Until OfferTransfer returns, this node keeps more of its log than usual, because the member will need
// the entries that follow the transfer. The log is still bounded, so that a transfer that takes
// hours cannot fill the disk. If those entries are gone by the end, the member is offered a second
// transfer, which is a small delta.
func (tr *StateTransfer) OfferTransfer(ctx context.Context, to string) error {
	defer tr.logKeeper.ExtendLog()()
	_, err := tr.transport.Call(ctx, to, peerproto.MethodFetch, tr.shortcuts.fetchRequest(to))
	if err != nil && ctx.Err() == nil {
		tr.shortcuts.fail()
	}
	return err
}

// Fetch serves MethodFetch: it receives a state transfer from the member whose Raft instance is
// about to send a snapshot. A request that arrives during a fetch usually follows a broken
// connection, so all such requests share the next fetch.
//
// When Fetch returns, a delta is installed, and a full transfer is staged for Raft to restore.
func (tr *StateTransfer) Fetch(ctx context.Context, from string, journalsCanWait bool) error {
	tr.fetchFrom.Store(from)
	_, err := tr.fetches.Do(ctx, func() (struct{}, error) {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		ctx, err := tr.pauser.Syncing()
		if err == nil {
			err = tr.verifier.awaitSharedHistory(tr.fetchFrom.Load().(string))
		}
		if err == nil {
			err = tr.verifier.setAsideIfDiverged(ctx, tr.fetchFrom.Load().(string), false)
		}
		if err != nil {
			return struct{}{}, err
		}
		tr.installStaged()
		tr.releaseJournals(ctx)
		tr.state.SetJournalsCanWait(journalsCanWait)
		defer tr.state.SetJournalsCanWait(false)
		if wait := time.Until(tr.nextFetch); wait > 0 && !tr.state.Backfilled() {
			retry.Sleep(ctx, wait) // receive reports a cancellation
		}
		c, err := tr.receive(ctx, false, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			return tr.transport.FetchTransfer(ctx, tr.fetchFrom.Load().(string), req)
		})
		if c.Kind == command.CopyFull && tr.state.Revision() > 0 {
			tr.nextFetch = time.Now().Add(deferralPause)
		}
		if err != nil && tr.pauser.Paused() {
			err = command.ErrPaused // the transfer continues after Resume
		}
		return struct{}{}, err
	})
	return err
}

// installStaged installs a full transfer that is still staged when the next one is requested. That
// happens if the sender lost leadership or its connection before the transfer was complete. The
// next request then asks only for later changes. Otherwise a transfer that takes longer than a
// connection or a leadership lasts would be repeated forever. The caller must hold mu.
func (tr *StateTransfer) installStaged() {
	if tr.state.StagedTransfer() == 0 {
		return // InstallTransfer would block applying until a running flush has ended
	}
	defer tr.guard.ShareState()()
	switch err := tr.state.InstallTransfer(false); {
	case err == nil:
		index := tr.guard.StateReplaced()
		tr.Log.Info("installed a state transfer after its sender had disconnected", "index", index)
	case !errors.Is(err, command.ErrNotReady): // ErrNotReady: none is staged, or it is older than the state
		tr.Log.Warn("cannot install a received state transfer", "error", err)
	}
}

// These constants control how an interrupted state transfer is retried.
const (
	// transferAttempts is the maximum number of consecutive attempts that make no progress. After
	// that, receive fails, and its caller decides whether to start over.
	transferAttempts      = 8
	transferRetryDelay    = 50 * time.Millisecond // doubles after each failed attempt
	transferMaxRetryDelay = 2 * time.Second
)

// opener sends a request for a state transfer, and returns the response stream.
type opener func(ctx context.Context, req []byte) (io.ReadCloser, error)

// receive receives a state transfer with the data that this node lacks, or with all data if full is
// set. When it returns, a delta or a range is installed, and a full transfer is staged. The caller
// must hold mu.
//
// If the stream breaks, receive requests the remainder. It switches to a full transfer if the data
// does not match this node's state, is corrupt at the same position twice, or keeps arriving
// without being accepted.
//
// It gives up after transferAttempts attempts without progress. It gives up immediately if the
// member sends nothing or lacks the ranges that are corrupt here (command.ErrNotRepaired), so that
// the caller can try another member.
func (tr *StateTransfer) receive(ctx context.Context, full bool, open opener) (command.CatchUp, error) {
	began := tr.Cfg.Clock.Monotonic()
	var taken uint64
	var before []byte // the previous attempt's request
	tries, rejected, corrupt, begun := 0, 0, 0, false
	backoff := retry.Backoff{Min: transferRetryDelay, Max: transferMaxRetryDelay}
	for {
		if err := tr.state.RoomForTransfer(); err != nil {
			return command.CatchUp{}, err
		}
		req := tr.state.TransferRequest(full)
		if !bytes.Equal(req, before) {
			tries, rejected, corrupt, before = 0, 0, 0, req
			backoff.Reset()
		}

		c, got, err := tr.receiveOnce(ctx, req, open)
		taken, begun = taken+got, begun || got > 0
		if err == nil {
			return tr.completed(c, taken, began), nil
		}

		tries++
		if got > 0 && !LinkFailed(err) {
			rejected++
		}
		if errors.Is(err, command.ErrCorrupt) {
			corrupt++
		}
		// The stream is not breaking, yet its data has been rejected in every attempt.
		neverAccepted := rejected == transferAttempts-1
		mismatched := begun && (errors.Is(err, command.ErrDiverged) || neverAccepted)
		full = full || corrupt == 2 || mismatched
		permanent := command.ClassesCannotJoin.Has(err) || errors.Is(err, command.ErrNotRepaired)
		if ctx.Err() != nil || !begun || tries == transferAttempts || permanent {
			return command.CatchUp{}, err
		}

		tr.Log.Info("resuming an interrupted state transfer", "error", err, "bytes", got)
		if !backoff.Wait(ctx) {
			return command.CatchUp{}, ctx.Err()
		}
	}
}

// LinkFailed reports whether a request to a member has failed because there was no connection, or the
// connection broke. Such an error says nothing about whether the request can succeed.
func LinkFailed(err error) bool {
	broken := errors.As(err, new(*net.OpError)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	timedOut := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded)
	return broken || timedOut || errors.Is(err, command.ErrOutcomeUnknown)
}

// receiveOnce receives one stream, and also returns the number of bytes that it read.
func (tr *StateTransfer) receiveOnce(ctx context.Context, req []byte, open opener) (command.CatchUp, uint64, error) {
	r, err := open(ctx, req)
	if err != nil {
		return command.CatchUp{}, 0, fmt.Errorf("request a state transfer: %w", err)
	}
	defer r.Close()
	counted := &countingReader{r: r}
	c, err := tr.state.ReceiveTransfer(ctx, counted)
	return c, counted.n, err
}

type countingReader struct {
	r io.Reader
	n uint64
}

func (c *countingReader) Read(b []byte) (int, error) {
	n, err := c.r.Read(b)
	c.n += uint64(n)
	return n, err
}

// replaceState fetches a full state transfer from a member, and installs it while Raft is running.
// hashicorp/raft gives a follower no way to request a snapshot.
func (tr *StateTransfer) replaceState(ctx context.Context, from string) error {
	defer tr.logKeeper.HoldLog()()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if err := tr.verifier.setAsideIfDiverged(ctx, from, true); err != nil {
		return err
	}
	if _, err := tr.receive(ctx, true, tr.memberOpener(from)); err != nil {
		return err
	}
	return tr.swapState()
}

// memberOpener returns an opener for state transfers from the member with the given ID.
func (tr *StateTransfer) memberOpener(id string) opener {
	return func(ctx context.Context, req []byte) (io.ReadCloser, error) {
		return tr.transport.FetchTransfer(ctx, id, req)
	}
}

// swapState installs the staged transfer, even if it ends before this node's applied index. Raft
// never delivers an entry twice, so swapState applies the missing entries from the local log, which
// it keeps from being trimmed. Neither readers nor Raft snapshots see the intermediate state. The
// caller must hold mu.
//
// If the log no longer has those entries, swapState leaves the state unchanged and returns
// command.ErrNotReady. The caller must then fetch a newer transfer.
func (tr *StateTransfer) swapState() error {
	defer tr.logKeeper.BlockTrimming()()
	defer tr.guard.LockState()()
	had, _ := tr.state.Applied()
	first, _, err := tr.logs.Bounds()
	if err != nil {
		return err
	}
	if index := tr.state.StagedTransfer(); index > 0 && index < had && index+1 < first {
		return command.ErrNotReady.With("the state transfer ends at entry %d, and the log no longer has the entries before %d", index, first)
	}
	if err := tr.state.InstallTransfer(true); err != nil {
		return err
	}
	if err := tr.localLog.ApplyLog(had); err != nil {
		// The state lacks entries that Raft considers applied, so the node must exit. The next
		// start detects the gap and fetches another transfer.
		err = fmt.Errorf("cannot advance the transferred state to entry %d, which this node had already applied: %w", had, err)
		tr.Fail(err, true)
		return err
	}
	return nil
}

// completed records and logs a state transfer that began at the given time on the monotonic clock.
func (tr *StateTransfer) completed(c command.CatchUp, bytes uint64, began time.Duration) command.CatchUp {
	c.Bytes, c.Seconds = bytes, (tr.Cfg.Clock.Monotonic() - began).Seconds()
	tr.CaughtUp(c)
	tr.Log.Info("received a state transfer", "kind", c.Kind, "changes", c.Records, "bytes", c.Bytes, "seconds", fmt.Sprintf("%.3f", c.Seconds))
	return c
}

// CaughtUp records how this node caught up with the leader, for [StateTransfer.CatchUp] to return.
func (tr *StateTransfer) CaughtUp(c command.CatchUp) { tr.catchUp.Store(&c) }

// CatchUp returns how this node last caught up with the leader: from the log or by a state
// transfer. It returns the zero value if nothing has been recorded since the node started.
func (tr *StateTransfer) CatchUp() command.CatchUp { return core.LoadOrZero(&tr.catchUp) }

// FetchMissing fetches the data that this node lacks from a member, and installs it while Raft is
// running. The member may choose to send a full transfer instead. In that case, a leader first
// transfers leadership.
func (tr *StateTransfer) FetchMissing(ctx context.Context, from string) error {
	defer tr.logKeeper.HoldLog()()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if err := tr.verifier.setAsideIfDiverged(ctx, from, true); err != nil {
		return err
	}
	c, err := tr.receive(ctx, false, tr.memberOpener(from))
	if err != nil || c.Kind != command.CopyFull {
		return err
	}
	if err := tr.handover.YieldLeadership(ctx); err != nil {
		return err
	}
	return tr.swapState()
}

// repairFailed reports whether a member responded to a request for the ranges that are corrupt on
// this node, but could not supply them. err is the result of that request.
func (tr *StateTransfer) repairFailed(err error) bool {
	return errors.Is(err, command.ErrNotRepaired) || (err == nil && len(tr.state.Corruptions()) > 0)
}
