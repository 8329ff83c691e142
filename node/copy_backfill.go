package node

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// How often a backfill is tried.
const (
	backfillPause    = time.Second // also how soon it begins; doubled for each try that failed
	backfillMaxPause = 10 * time.Second
)

// backfilling fetches the history that a new copy has left out to serve the present
// first. It is no part of Raft and holds nothing up.
func (n *Node) backfilling() {
	backoff, told := retry.Backoff{Min: backfillPause, Max: backfillMaxPause}, ""
	for backoff.Wait(n.ctx) {
		switch err := n.backfill(); {
		case err == nil:
			backoff.Reset()
			told = ""
		case n.ctx.Err() == nil && !n.Paused() && err.Error() != told:
			told = err.Error()
			n.log.Info("the past is not here yet", "error", err)
		}
	}
}

// backfill asks one member after the other, until all of history is here.
func (n *Node) backfill() error {
	if n.parts.State.Backfilled() || n.contentsError() != nil {
		return nil // what is wrong is replaced as a whole
	}
	err := errors.New("there is no other member")
	for _, from := range n.nearest() {
		// Only the streams end when this copy is paused: what has come is kept.
		err = n.parts.State.Backfill(n.ctx, func(_ context.Context, req []byte) (io.ReadCloser, error) {
			ctx, err := n.syncing()
			if err != nil {
				return nil, err
			}
			return n.parts.Transport.FetchCopy(ctx, from, req)
		})
		if err == nil || n.ctx.Err() != nil || n.Paused() {
			break
		}
	}
	return err
}

// nearest lists the other members, those of this site first: the slow line is not between.
func (n *Node) nearest() []string {
	ids := n.sources()
	_, members, err := n.clusterTable()
	if err != nil {
		return ids
	}
	far := map[string]int{}
	for _, m := range members {
		if m.Site != n.cfg.Self.Site {
			far[m.ID] = 1
		}
	}
	slices.SortStableFunc(ids, func(a, b string) int { return far[a] - far[b] })
	return ids
}

// A new learner gets a copy instead of the whole log when that is far less.
const (
	copyShare    = 4 // times the data that the log must take
	copyLeastLog = 1 << 20
)

// copyFirst reports whether this node leads and a learner that has nothing is to begin with
// a copy: the log goes through all of the past before it comes to the present.
func (n *Node) copyFirst() bool {
	if !n.isLeader() || n.raft.AppliedIndex() == 0 || !n.parts.State.Backfilled() {
		return false // else Raft itself may want the entry, to apply it
	}
	log := n.parts.Logs.Bytes(0, n.raft.LastIndex())
	if log < copyLeastLog || log/copyShare <= n.parts.State.DataBytes() {
		return false
	}
	_, members, err := n.clusterTable()
	return err == nil && slices.ContainsFunc(members, func(m command.Member) bool {
		return m.Role == command.RoleLearner && n.parts.Transport.Replication(m.ID).Index == 0
	})
}
