package http

import (
	"cmp"
	"context"
	"math/rand/v2"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// maxHoldBack is how long a request that is being slowed down may wait in all for one resource.
const maxHoldBack = time.Minute

// giveWay is Teams.GiveWay for a client, which may be nil.
// The caller must hold no view and no page slot.
func (s *Server) giveWay(ctx context.Context, who *acl.Identity, c command.Command) (paused bool) {
	return s.teams != nil && who != nil && s.teams.GiveWay(ctx, who, c)
}

// beginLargeWork is Teams.BeginLargeWork for the request's client.
func (x *Exchange) beginLargeWork() (end func()) {
	if x.account == nil {
		return func() {}
	}
	return x.s.teams.BeginLargeWork(x.Identity())
}

// betweenPages notes that a large read is making progress, and gives way. A blocking query is exempt, because
// it must not hear of a change late.
func (x *Exchange) betweenPages() (paused bool) {
	if known, _ := x.Query.Index(); known > 0 || x.Query.Has(ParamWait) {
		return false
	}
	x.beginLargeWork()()
	return x.s.giveWay(x.Context(), x.Identity(), nil)
}

// pausedAfterRead calls betweenPages if a read has built a large response. If it returns true, the
// caller must read once more.
func (x *Exchange) pausedAfterRead() bool {
	return x.buffered() >= streamPiece && x.betweenPages()
}

// proposeShared gives way if c is large, and calls propose until the leader no longer holds the write back.
// The function propose must check the token.
func (x *Exchange) proposeShared(ctx context.Context, c command.Command, propose func() (command.Result, error)) (command.Result, error) {
	if x.account != nil && !x.IsDryRun() && x.account.ChargeWrite(c) {
		if x.s.giveWay(ctx, x.Identity(), c) && ctx.Err() != nil {
			return command.Result{}, ctx.Err()
		}
		defer x.beginLargeWork()()
	}
	for began := (time.Time{}); ; {
		res, err := propose()
		refusal := cmp.Or(err, res.Err)
		if refusal == nil || !accounting.IsWriteDelayed(refusal) {
			return res, err
		}
		if x.account != nil {
			x.s.teams.NoteDelay(x.Identity())
		}
		if began = cmp.Or(began, time.Now()); time.Since(began) > maxHoldBack || x.s.stopping.Err() != nil || !retry.Sleep(ctx, rand.N(rejectionDelay)) {
			return command.Result{}, refusal
		}
	}
}
