package membership

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// checkQuorumWithout returns an error if the member is a voter, and a majority of the remaining
// voters would not respond without it. See majorityResponds for the errors.
func (ro *Roster) checkQuorumWithout(ctx context.Context, id string) error {
	if !ro.cluster.IsVoter(id) {
		return nil
	}
	return ro.majorityResponds(ctx, "", id)
}

// majorityResponds returns nil if a majority of the voters responds now and is in this leader's
// term. It evaluates the configuration as it would be after a change. The argument named with is
// the ID of a voter to add, and the argument named without is the ID of a voter to remove. Either
// may be "". A voter whose disk has failed does not count, because it may respond but cannot
// acknowledge entries.
//
// If there is no such majority, the error is normally command.ErrNoTarget. It is
// command.ErrNotLeader if a voter is in a later term, which means that this node is about to be
// deposed.
func (ro *Roster) majorityResponds(ctx context.Context, with, without string) error {
	ctx, cancel := context.WithTimeout(ctx, ro.Cfg.RoundTimeout)
	defer cancel()
	others, self := ro.cluster.Voters()
	if without == ro.ID {
		self = 0
	}
	others = slices.DeleteFunc(others, func(other string) bool { return other == without })
	if with != "" {
		others = append(others, with)
	}
	voters, answer := len(others)+self, self
	others = slices.DeleteFunc(others, func(other string) bool {
		r, ok := ro.reports.Get(other)
		return ok && r.Disk == command.DiskFailed
	})
	term := ro.cluster.CurrentTerm()
	answers := core.FanOut(others, func(id string) error { return ro.awaitVoterTerm(ctx, id, term) })
	later := false
	for i := 0; i < len(others) && answer < voters/2+1; i++ {
		if err := <-answers; err == nil {
			answer++
		} else {
			later = later || errors.Is(err, request.ErrNewerTerm)
		}
	}
	switch {
	case answer >= voters/2+1:
		return nil
	case later:
		return command.ErrNotLeader
	case with != "":
		return command.ErrNoTarget.With("with %s, only %d of %d voters respond, which is not a majority", with, answer, voters)
	}
	return command.ErrNoTarget.With("without %s, only %d of %d voters respond, which is not a majority", without, answer, voters)
}

// awaitVoterTerm asks a voter for its term repeatedly, until the voter is in the given term or ctx
// is done. It gives up early only if the voter is in a later term.
//
// Retrying is necessary because a leader may have to remove a voter right after its election, for
// example when an operator removes the previous leader, or right after a partition has healed. A
// voter whose vote was not needed learns the term a moment later, and a voter that was cut off
// responds a moment later.
func (ro *Roster) awaitVoterTerm(ctx context.Context, id string, term uint64) error {
	for {
		err := ro.reads.AskTerm(ctx, id, term)
		if err == nil || errors.Is(err, request.ErrNewerTerm) || !retry.Sleep(ctx, ro.Beat()) {
			return err
		}
	}
}
