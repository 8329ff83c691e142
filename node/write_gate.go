package node

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// Most writes cost the nodes about what their bytes do. One that deletes or reads whole
// trees may be a few bytes and cost whatever the trees hold. The leader looks at that
// before it lets such a write into the log, and of the large ones it lets in one at a time,
// with pauses: so neither the memory of answers nor the time in which nobody else's write is
// applied adds up, however many are sent.
const (
	// largeTree is how many keys a write deletes that takes a turn, and hugeTree how many
	// fill the store's buffer, so that the next one waits until they are on disk.
	largeTree, hugeTree = 1024, 100_000
	// largeAnswer is the cost of an answer that takes a turn.
	largeAnswer = 1 << 20
)

var errNoTurn = command.ErrBusy.With("large deletes and transactions run one at a time; this one timed out waiting, and nothing was written")

// writeGate runs on the leader, and admits writes to the log only if the cluster has room for them.
type writeGate struct {
	*env
	state interface {
		SpaceState
		StateReader
	}
	group    *groupcommit.Group
	cluster  *clusterView
	guard    interface{ stateError() error }
	verifier interface{ Diverged() uint64 }
	fence    interface{ fencedOff() error }
	disk     interface {
		Disk() command.Disk
		diskRefuses(w groupcommit.Write) error
		quorumFree(d command.Disk) uint64
		usableFree() uint64
	}

	deletes deleteBudget
	heavy   chan struct{} // holds one: the large write that is let into the log
}

// submit puts a write into the log as group.submit does, a heavy one when it is its turn.
// Errors are also command.ErrAnswerTooLarge and command.ErrBusy: it has not happened.
func (wg *writeGate) submit(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	if w.Trees == nil {
		return wg.submitWithRoom(ctx, w, 0)
	}
	deletes, answer, err := wg.cost(w.Trees)
	switch {
	case err != nil:
		return command.Result{}, err
	case answer > command.MaxAnswer && !wg.hasResultOf(w.Once):
		return command.Result{}, command.ErrAnswerTooLarge
	case deletes < largeTree && answer < largeAnswer:
		return wg.submitWithRoom(ctx, w, deletes)
	}
	turn := ctx
	if !w.Expires.IsZero() {
		var cancel context.CancelFunc
		turn, cancel = context.WithDeadline(ctx, w.Expires)
		defer cancel()
	}
	select {
	case wg.heavy <- struct{}{}:
		began := time.Now()
		defer func() { // others write meanwhile for as long as this one has kept them
			time.AfterFunc(time.Since(began), func() { <-wg.heavy })
		}()
	case <-turn.Done():
		return command.Result{}, errNoTurn
	}
	// On a disk that is low on space, the free space must reflect earlier deletes.
	if (deletes >= hugeTree || deletes >= largeTree && isLow(wg.disk.Disk())) && wg.state.Flush(turn) != nil {
		return command.Result{}, errNoTurn
	}
	return wg.submitWithRoom(ctx, w, deletes)
}

// cost says about how many keys a command deletes, and how large its answer is, judged by
// the state as it is now.
func (wg *writeGate) cost(c command.Command) (deletes uint64, answer int64, err error) {
	view, err := wg.state.View()
	if err != nil {
		return 0, 0, err
	}
	defer view.Close()
	for op := range command.Ops(c) {
		if op.Verb == command.VerbDeleteTree && deletes < hugeTree {
			keys, _, err := view.TreeSize(op.Key)
			if err != nil {
				return 0, 0, err
			}
			deletes += keys
		}
	}
	if txn, ok := c.(*command.Txn); ok { // only a transaction returns records
		answer, err = txn.Cost(view)
	}
	return deletes, answer, err
}

// admitWrite says why this leader must not propose a write now: another site has
// become home; its contents are wrong, so what it would answer is; its disk hangs or
// is full; or the data is full. The last is a
// limit of the leader, whichever node the write came by: two nodes with different
// ones must not decide one entry differently, so it is judged before there is an
// entry. Above it every write that puts is refused, whatever it would replace.
func (wg *writeGate) admitWrite(w groupcommit.Write) error {
	if err := wg.fence.fencedOff(); err != nil {
		return err
	}
	if wg.verifier.Diverged() != 0 {
		return command.ErrNotLeader.With("%v", wg.guard.stateError())
	}
	if err := wg.disk.diskRefuses(w); err != nil {
		return err
	}
	if wg.cfg.MaxData == 0 || !w.Grows {
		return nil
	}
	if size := wg.state.DataBytes(); size >= wg.cfg.MaxData && !wg.hasResultOf(w.Once) {
		return command.ErrDataFull.With("%d of %d bytes", size, wg.cfg.MaxData)
	}
	return nil
}

// hasResultOf reports whether a write with that idempotency key has happened already:
// to repeat it adds nothing, and its sender is owed the result.
func (wg *writeGate) hasResultOf(onceKey string) bool {
	if onceKey == "" {
		return false
	}
	view, err := wg.state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	known, err := view.Remembers(onceKey)
	return err == nil && known
}

// submitOwn commits a command of this leader's own, which a full disk does not refuse.
func (wg *writeGate) submitOwn(c command.Command) error {
	ctx, cancel := context.WithTimeout(wg.ctx, wg.cfg.Wait)
	defer cancel()
	_, err := wg.group.Submit(ctx, groupcommit.Write{Encoded: command.Append(nil, c)})
	return err
}
