package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// copyPatience is how long a node that is asked for a copy waits until it has
// applied what the asker has. After that it sends what there is: it may be
// unable to get further before the asker has its copy.
const copyPatience = time.Second

// Copy streams to a peer what its request asks for.
func (n *Node) Copy(ctx context.Context, from command.Hello, req []byte, w io.Writer) error {
	if err := n.contentsError(); err != nil {
		return err
	}
	short, cancel := context.WithTimeout(ctx, copyPatience)
	err := n.parts.State.WaitApplied(short, from.Applied)
	cancel()
	if err != nil && ctx.Err() != nil {
		return err
	}
	n.traffic.of(from.ID, func(m *memberTraffic) { m.request = "copy" })
	return n.parts.State.WriteCopy(ctx, req, copyTeller{w, &n.traffic, from.ID})
}

// OfferCopy makes the member to take from this node what it lacks and returns
// when it is complete and verified there. The transport runs it before a
// snapshot goes out: what Raft then sends is only a descriptor, so that its
// main loop on the receiver is held for the moment of the swap and no longer.
// Several members may be offered copies at once.
//
// Until it returns more of the log is kept than otherwise: what follows the copy is to be
// there still. A copy that takes hours must not fill the disk, though: a member that lacks
// more than that by then is offered another one, which is a small delta.
func (n *Node) OfferCopy(ctx context.Context, to string) error {
	defer n.extendLog()()
	_, err := n.parts.Transport.Call(ctx, to, methodFetch, nil)
	if err != nil && ctx.Err() == nil {
		n.shortcuts.fail()
	}
	return err
}

// fetchCopy takes a copy from a member, by Raft's order. Requests that come while
// one is under way share the next, since a repeated offer follows a broken one.
//
// What it takes is in place, or staged for the restore that Raft orders next.
func (n *Node) fetchCopy(ctx context.Context, from string) error {
	n.fetchFrom.Store(from)
	_, err := n.fetches.do(ctx, func() (struct{}, error) {
		n.copying.Lock()
		defer n.copying.Unlock()
		ctx, err := n.syncing()
		if err != nil {
			return struct{}{}, err
		}
		n.adoptCopy()
		_, err = n.takeCopy(ctx, false, func(ctx context.Context, req []byte) (io.ReadCloser, error) {
			return n.parts.Transport.FetchCopy(ctx, n.fetchFrom.Load().(string), req)
		})
		if err != nil && n.Paused() {
			err = command.ErrPaused // it goes on where it was once the copy is resumed
		}
		return struct{}{}, err
	})
	return err
}

// adoptCopy puts a full copy in place that is still staged when the next one is ordered:
// who ordered it leads no more, or lost the line before it was complete. What is asked for
// then is only what came since. Otherwise a copy that takes longer than the line or the
// leader lasts would be taken again and again. Needs copying.
func (n *Node) adoptCopy() {
	defer n.shareState()()
	switch err := n.parts.State.SwapCopy(false); {
	case err == nil:
		index, _ := n.parts.State.Applied()
		n.stateJumped(index)
		n.log.Info("a copy is in place whose sender did not wait for it", "index", index)
	case !errors.Is(err, command.ErrNotReady): // there is none, or it holds less than the state
		n.log.Warn("a copy that was taken cannot be put in place", "error", err)
	}
}

// How a copy that breaks off is taken up again.
const (
	// copyTries bounds the tries in a row that come no further. Then it is for
	// whoever wanted the copy to want it again.
	copyTries    = 8
	copyPause    = 50 * time.Millisecond // before the second try, doubled for each further one
	copyMaxPause = 2 * time.Second
)

// opener opens the stream that answers a copy request.
type opener func(ctx context.Context, req []byte) (io.ReadCloser, error)

// takeCopy takes a copy in: of what this state lacks, or with full of
// everything. A stream that breaks is asked for again at once, and the request
// then says where it was, so that only the rest travels. When that does not
// help, because what comes does not fit, is damaged at the same place twice or can never be put
// in place, everything is asked for. It gives up after copyTries that came no further, and at once when
// the member does not begin or lacks what is damaged here (command.ErrNotRepaired): another
// one may have it.
//
// On return a delta or a range is in place, and a full copy is staged. Needs
// copying.
func (n *Node) takeCopy(ctx context.Context, full bool, open opener) (command.CatchUp, error) {
	began := n.cfg.Clock.Steady()
	var taken uint64
	var before []byte // request of the try before
	tries, damaged, begun := 0, 0, false
	backoff := retry.Backoff{Min: copyPause, Max: copyMaxPause}
	for {
		if err := n.parts.State.RoomForCopy(); err != nil {
			return command.CatchUp{}, err
		}
		req := n.parts.State.CopyRequest(full)
		if !bytes.Equal(req, before) {
			tries, damaged, before = 0, 0, req
			backoff.Reset()
		}
		c, got, err := n.tryCopy(ctx, req, open)
		taken, begun = taken+got, begun || got > 0
		if err == nil {
			return n.completed(c, taken, began), nil
		}
		tries++
		if errors.Is(err, command.ErrDamaged) {
			damaged++
		}
		inVain := tries == copyTries-1 && !errors.Is(err, io.ErrUnexpectedEOF) // it comes, and is not taken in
		full = full || damaged == 2 || begun && (errors.Is(err, command.ErrDiverged) || inVain)
		if ctx.Err() != nil || !begun || tries == copyTries || command.Permanent(err) || errors.Is(err, command.ErrNotRepaired) {
			return command.CatchUp{}, err
		}
		n.log.Info("a copy broke off and is taken up again", "error", err, "bytes", got)
		if !backoff.Wait(ctx) {
			return command.CatchUp{}, ctx.Err()
		}
	}
}

// tryCopy takes in one stream, and says how many bytes of it came.
func (n *Node) tryCopy(ctx context.Context, req []byte, open opener) (command.CatchUp, uint64, error) {
	r, err := open(ctx, req)
	if err != nil {
		return command.CatchUp{}, 0, fmt.Errorf("ask for a copy: %w", err)
	}
	defer r.Close()
	counted := &countingReader{r: r}
	c, err := n.parts.State.ReceiveCopy(ctx, counted)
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
func (n *Node) replaceState(ctx context.Context, from string) error {
	defer n.holdLog()()
	n.copying.Lock()
	defer n.copying.Unlock()
	if _, err := n.takeCopy(ctx, true, n.memberOpener(from)); err != nil {
		return err
	}
	return n.swapState()
}

// memberOpener opens copies of a member.
func (n *Node) memberOpener(id string) opener {
	return func(ctx context.Context, req []byte) (io.ReadCloser, error) {
		return n.parts.Transport.FetchCopy(ctx, id, req)
	}
}

// swapState puts the staged copy in place, also one that ends below what this
// node has applied: Raft hands no entry over twice, so what follows the copy is
// applied from the node's own log, which is held meanwhile. Nobody sees the state
// in between, and no snapshot speaks of it. Needs copying.
//
// If the log has been trimmed past the copy all the same, the state stays as it is and the
// caller takes a newer copy.
func (n *Node) swapState() error {
	defer n.blockTrimming()()
	defer n.lockState()()
	had, _ := n.parts.State.Applied()
	first, _, err := n.parts.Logs.Bounds()
	if err != nil {
		return err
	}
	if index := n.parts.State.StagedCopy(); index > 0 && index < had && index+1 < first {
		return command.ErrNotReady.With("the state transfer ends at entry %d, and the log no longer has the entries before %d", index, first)
	}
	if err := n.parts.State.SwapCopy(true); err != nil {
		return err
	}
	if err := n.applyLog(had); err != nil {
		// The state lacks entries that Raft takes for applied. The next start
		// finds out and takes another copy.
		err = fmt.Errorf("the copy cannot be brought to entry %d, which this node had applied: %w", had, err)
		n.Fail(err, true)
		return err
	}
	return nil
}

// completed records and logs a state transfer that began at the given time on the monotonic clock.
func (n *Node) completed(c command.CatchUp, bytes uint64, began time.Duration) command.CatchUp {
	c.Bytes, c.Seconds = bytes, (n.cfg.Clock.Steady() - began).Seconds()
	n.CaughtUp(c)
	n.log.Info("took a copy", "kind", c.Kind, "changes", c.Records, "bytes", c.Bytes, "seconds", c.Seconds)
	return c
}

// CaughtUp records how this node got level.
func (n *Node) CaughtUp(c command.CatchUp) { n.catchUp.Store(&c) }

// CatchUp is how this node last got level.
func (n *Node) CatchUp() command.CatchUp {
	if c := n.catchUp.Load(); c != nil {
		return *c
	}
	return command.CatchUp{}
}

// takeMissing takes from a member what this one's request asks for, or everything where the
// member finds that to be the better answer, and puts it in place while Raft runs.
func (n *Node) takeMissing(ctx context.Context, from string) error {
	defer n.holdLog()()
	n.copying.Lock()
	defer n.copying.Unlock()
	c, err := n.takeCopy(ctx, false, n.memberOpener(from))
	if err != nil || c.Kind != command.CopyFull {
		return err
	}
	if err := n.yieldLeadership(ctx); err != nil {
		return err
	}
	return n.swapState()
}

// unmended reports whether a member that was asked for what is damaged here has answered, and
// had it no more. err is how that ended.
func (n *Node) unmended(err error) bool {
	return errors.Is(err, command.ErrNotRepaired) || err == nil && len(n.parts.State.Damaged()) > 0
}
