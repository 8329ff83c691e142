package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// transferWait is how long a node that is asked for a copy waits until it has
// applied what the asker has. After that it sends what there is: it may be
// unable to get further before the asker has its copy.
const transferWait = time.Second

// stateTransfer sends the state to other members and receives it from them.
type stateTransfer struct {
	*env
	state interface {
		StateReader
		TransferState
	}
	logs      Logs
	identity  Identity
	transport interface {
		Caller
		CopyFetcher
	}
	traffic   *traffic
	cluster   *clusterView
	shortcuts interface{ fail() }
	handover  interface {
		yieldLeadership(ctx context.Context) error
	}
	localLog interface {
		applyLog(to uint64) error
		dropStaleLog() error
	}
	logKeeper interface {
		blockTrimming() (release func())
		extendLog() (release func())
		holdLog() (release func())
	}
	guard interface {
		stateError() error
		lockState() (unlock func())
		shareState() (unlock func())
		stateReplaced() (index uint64)
	}
	pauser interface {
		Paused() bool
		syncing() (context.Context, error)
	}

	fetches   flight[struct{}]
	fetchFrom atomic.Value // string: whom the next fetch asks
	catchUp   atomic.Pointer[command.CatchUp]
	mu        sync.Mutex // held while a copy is taken in, until it is in place or staged for Raft
}

// Copy implements [Node.Copy].
func (tr *stateTransfer) Copy(ctx context.Context, from command.Hello, req []byte, w io.Writer) error {
	if err := tr.guard.stateError(); err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, transferWait)
	err := tr.state.WaitApplied(short, from.Applied)
	cancel()
	if err != nil && ctx.Err() != nil {
		return err
	}
	tr.traffic.of(from.ID, func(m *memberTraffic) { m.request = "copy" })
	return tr.state.WriteCopy(ctx, req, transferCounter{w, tr.traffic, from.ID})
}

// OfferCopy implements [Node.OfferCopy].
func (tr *stateTransfer) OfferCopy(ctx context.Context, to string) error {
	defer tr.logKeeper.extendLog()()
	_, err := tr.transport.Call(ctx, to, methodFetch, nil)
	if err != nil && ctx.Err() == nil {
		tr.shortcuts.fail()
	}
	return err
}

// fetch takes a copy from a member, by Raft's order. Requests that come while
// one is under way share the next, since a repeated offer follows a broken one.
//
// What it takes is in place, or staged for the restore that Raft orders next.
func (tr *stateTransfer) fetch(ctx context.Context, from string) error {
	tr.fetchFrom.Store(from)
	_, err := tr.fetches.do(ctx, func() (struct{}, error) {
		tr.mu.Lock()
		defer tr.mu.Unlock()
		ctx, err := tr.pauser.syncing()
		if err != nil {
			return struct{}{}, err
		}
		tr.installStaged()
		_, err = tr.receive(ctx, false, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			return tr.transport.FetchCopy(ctx, tr.fetchFrom.Load().(string), req)
		})
		if err != nil && tr.pauser.Paused() {
			err = command.ErrPaused // it goes on where it was once the copy is resumed
		}
		return struct{}{}, err
	})
	return err
}

// installStaged puts a full copy in place that is still staged when the next one is ordered:
// who ordered it leads no more, or lost the line before it was complete. What is asked for
// then is only what came since. Otherwise a copy that takes longer than the line or the
// leader lasts would be taken again and again. Needs copying.
func (tr *stateTransfer) installStaged() {
	defer tr.guard.shareState()()
	switch err := tr.state.SwapCopy(false); {
	case err == nil:
		index := tr.guard.stateReplaced()
		tr.log.Info("a copy is in place whose sender did not wait for it", "index", index)
	case !errors.Is(err, command.ErrNotReady): // there is none, or it holds less than the state
		tr.log.Warn("a copy that was taken cannot be put in place", "error", err)
	}
}

// How a copy that breaks off is taken up again.
const (
	// transferAttempts bounds the tries in a row that come no further. Then it is for
	// whoever wanted the copy to want it again.
	transferAttempts      = 8
	transferRetryDelay    = 50 * time.Millisecond // before the second try, doubled for each further one
	transferMaxRetryDelay = 2 * time.Second
)

// opener opens the stream that answers a copy request.
type opener func(ctx context.Context, req []byte) (io.ReadCloser, error)

// receive takes a copy in: of what this state lacks, or with full of
// everything. A stream that breaks is asked for again at once, and the request
// then says where it was, so that only the rest travels. When that does not
// help, because what comes does not fit, is damaged at the same place twice or can never be put
// in place, everything is asked for. It gives up after copyTries that came no further, and at once when
// the member does not begin or lacks what is damaged here (command.ErrNotRepaired): another
// one may have it.
//
// On return a delta or a range is in place, and a full copy is staged. Needs
// copying.
func (tr *stateTransfer) receive(ctx context.Context, full bool, open opener) (command.CatchUp, error) {
	began := tr.cfg.Clock.Steady()
	var taken uint64
	var before []byte // request of the try before
	tries, damaged, begun := 0, 0, false
	backoff := retry.Backoff{Min: transferRetryDelay, Max: transferMaxRetryDelay}
	for {
		if err := tr.state.RoomForCopy(); err != nil {
			return command.CatchUp{}, err
		}
		req := tr.state.CopyRequest(full)
		if !bytes.Equal(req, before) {
			tries, damaged, before = 0, 0, req
			backoff.Reset()
		}
		c, got, err := tr.receiveOnce(ctx, req, open)
		taken, begun = taken+got, begun || got > 0
		if err == nil {
			return tr.completed(c, taken, began), nil
		}
		tries++
		if errors.Is(err, command.ErrDamaged) {
			damaged++
		}
		inVain := tries == transferAttempts-1 && !errors.Is(err, io.ErrUnexpectedEOF) // it comes, and is not taken in
		full = full || damaged == 2 || begun && (errors.Is(err, command.ErrDiverged) || inVain)
		if ctx.Err() != nil || !begun || tries == transferAttempts || command.Permanent(err) || errors.Is(err, command.ErrNotRepaired) {
			return command.CatchUp{}, err
		}
		tr.log.Info("a copy broke off and is taken up again", "error", err, "bytes", got)
		if !backoff.Wait(ctx) {
			return command.CatchUp{}, ctx.Err()
		}
	}
}

// receiveOnce takes in one stream, and says how many bytes of it came.
func (tr *stateTransfer) receiveOnce(ctx context.Context, req []byte, open opener) (command.CatchUp, uint64, error) {
	r, err := open(ctx, req)
	if err != nil {
		return command.CatchUp{}, 0, fmt.Errorf("ask for a copy: %w", err)
	}
	defer r.Close()
	counted := &countingReader{r: r}
	c, err := tr.state.ReceiveCopy(ctx, counted)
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

// replaceState takes a full copy from a member and puts it in place while Raft
// runs. Raft cannot be asked for one.
func (tr *stateTransfer) replaceState(ctx context.Context, from string) error {
	defer tr.logKeeper.holdLog()()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	if _, err := tr.receive(ctx, true, tr.memberOpener(from)); err != nil {
		return err
	}
	return tr.swapState()
}

// memberOpener opens copies of a member.
func (tr *stateTransfer) memberOpener(id string) opener {
	return func(ctx context.Context, req []byte) (io.ReadCloser, error) {
		return tr.transport.FetchCopy(ctx, id, req)
	}
}

// swapState puts the staged copy in place, also one that ends below what this
// node has applied: Raft hands no entry over twice, so what follows the copy is
// applied from the node's own log, which is held meanwhile. Nobody sees the state
// in between, and no snapshot speaks of it. Needs copying.
//
// If the log has been trimmed past the copy all the same, the state stays as it is and the
// caller takes a newer copy.
func (tr *stateTransfer) swapState() error {
	defer tr.logKeeper.blockTrimming()()
	defer tr.guard.lockState()()
	had, _ := tr.state.Applied()
	first, _, err := tr.logs.Bounds()
	if err != nil {
		return err
	}
	if index := tr.state.StagedCopy(); index > 0 && index < had && index+1 < first {
		return command.ErrNotReady.With("the state transfer ends at entry %d, and the log no longer has the entries before %d", index, first)
	}
	if err := tr.state.SwapCopy(true); err != nil {
		return err
	}
	if err := tr.localLog.applyLog(had); err != nil {
		// The state lacks entries that Raft takes for applied. The next start
		// finds out and takes another copy.
		err = fmt.Errorf("the copy cannot be brought to entry %d, which this node had applied: %w", had, err)
		tr.Fail(err, true)
		return err
	}
	return nil
}

// completed records and logs a state transfer that began at the given time on the monotonic clock.
func (tr *stateTransfer) completed(c command.CatchUp, bytes uint64, began time.Duration) command.CatchUp {
	c.Bytes, c.Seconds = bytes, (tr.cfg.Clock.Steady() - began).Seconds()
	tr.CaughtUp(c)
	tr.log.Info("took a copy", "kind", c.Kind, "changes", c.Records, "bytes", c.Bytes, "seconds", c.Seconds)
	return c
}

// CaughtUp implements [Node.CaughtUp].
func (tr *stateTransfer) CaughtUp(c command.CatchUp) { tr.catchUp.Store(&c) }

// CatchUp implements [Node.CatchUp].
func (tr *stateTransfer) CatchUp() command.CatchUp {
	if c := tr.catchUp.Load(); c != nil {
		return *c
	}
	return command.CatchUp{}
}

// fetchMissing takes from a member what this one's request asks for, or everything where the
// member finds that to be the better answer, and puts it in place while Raft runs.
func (tr *stateTransfer) fetchMissing(ctx context.Context, from string) error {
	defer tr.logKeeper.holdLog()()
	tr.mu.Lock()
	defer tr.mu.Unlock()
	c, err := tr.receive(ctx, false, tr.memberOpener(from))
	if err != nil || c.Kind != command.CopyFull {
		return err
	}
	if err := tr.handover.yieldLeadership(ctx); err != nil {
		return err
	}
	return tr.swapState()
}

// repairFailed reports whether a member that was asked for what is damaged here has answered, and
// had it no more. err is how that ended.
func (tr *stateTransfer) repairFailed(err error) bool {
	return errors.Is(err, command.ErrNotRepaired) || err == nil && len(tr.state.Damaged()) > 0
}
