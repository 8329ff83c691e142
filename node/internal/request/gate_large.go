package request

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// The cost of most writes is proportional to their size. But a write of a few bytes that deletes or
// reads a whole prefix costs as much as the keys under that prefix. The leader estimates this cost
// before it admits such a write to the log. It admits the large ones one at a time, with pauses
// between them. However many are sent, their responses then cannot exhaust memory, and they cannot
// starve other writes.
const (
	// A write that deletes at least largeTree keys must wait for its turn. One that deletes at
	// least hugeTree keys fills the store's buffer, so it also waits until earlier writes have been
	// flushed.
	largeTree, hugeTree = 1024, 100_000
	// largeResponse is the estimated response size, in bytes, at which a write must wait for its
	// turn.
	largeResponse = 1 << 20
	// A deploy must wait for its turn if it has largeDeploy bytes, or largeTree keys. So must a copy or a rollout of that many bytes.
	largeDeploy = 1 << 20
)

var errNoTurn = command.ErrBusy.With("large deletes, deploys and transactions run one at a time; this one timed out waiting, and nothing was written")

// awaitTurn waits for the turn of a large write, a restore or a change of restrictions. It returns
// command.ErrAnswerTooLarge for a write that would return too much data.
func (a *admission) awaitTurn() error {
	w := &a.w
	if w.Restricts || w.Restore != "" {
		return a.awaitRestrictionsTurn()
	}
	deploysMuch := isLargeDeploy(w)
	if w.Trees == nil && !deploysMuch {
		return nil
	}
	deletes, answer, err := a.cost(w.Trees)
	a.treeKeys = deletes
	switch {
	case err != nil:
		return err
	case answer > command.MaxAnswer && !core.HasResultOf(a.state, w.Once):
		return command.ErrAnswerTooLarge
	case deletes < largeTree && answer < largeResponse && !deploysMuch:
		return nil
	}
	turn, cancel := a.w.UntilExpiry(a.ctx)
	defer cancel()
	user := fair.UserOf(w.Author)
	if a.heavy.Acquire(turn, user, 1) != nil {
		return errNoTurn
	}
	began, heavy := time.Now(), a.heavy
	a.endTurn = func() { // give other writes as much time as this one has taken
		time.AfterFunc(time.Since(began), func() { heavy.Release(user, 1) })
	}
	// On a disk that is low on space, the free space must reflect earlier deletes.
	if (deletes >= hugeTree || (deletes >= largeTree && storage.IsLow(a.disk.Disk()))) && a.state.Flush(turn) != nil {
		return errNoTurn
	}
	return nil
}

// isLargeDeploy reports whether w is a large deploy, or passes one on.
func isLargeDeploy(w *groupcommit.Write) bool {
	switch c := w.Command.(type) {
	case *command.Deploy:
		return len(w.Encoded) >= largeDeploy || len(c.Keys.Ops) >= largeTree
	case *command.Txn, *command.PutMany, *command.RemoteCopy, *command.RolloutStep:
		return len(w.Encoded) >= largeDeploy
	}
	return false
}

// cost estimates, from the current state, how many keys a command deletes and how large its
// response is.
func (wg *WriteGate) cost(c command.Command) (deletes uint64, answer int64, err error) {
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
