package node

import (
	"context"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// canSpare returns command.ErrNoTarget when a member is a voter without which no
// majority of the voters would answer.
func (ro *roster) canSpare(ctx context.Context, id string) error {
	if !ro.cluster.IsVoter(id) {
		return nil
	}
	return ro.majorityAnswers(ctx, "", id)
}

// majorityAnswers returns nil when most of the voters, with one more or without one of them,
// are there now and follow this leader. One whose disk has failed may answer, but acknowledges
// nothing. Errors: command.ErrNoTarget; command.ErrNotLeader, a voter that would be needed is in
// a later term, so this node is about to be deposed.
func (ro *roster) majorityAnswers(ctx context.Context, with, without string) error {
	ctx, cancel := context.WithTimeout(ctx, ro.cfg.RoundTimeout)
	defer cancel()
	others, self := ro.cluster.voters()
	if without == ro.id {
		self = 0
	}
	others = slices.DeleteFunc(others, func(other string) bool { return other == without })
	if with != "" {
		others = append(others, with)
	}
	voters, answer := len(others)+self, self
	others = slices.DeleteFunc(others, func(other string) bool {
		r, ok := ro.reports.get(other)
		return ok && r.Disk == command.DiskFailed
	})
	term := ro.cluster.CurrentTerm()
	answers := fanOut(others, func(id string) error { return ro.followsInto(ctx, id, term) })
	later := false
	for i := 0; i < len(others) && answer < voters/2+1; i++ {
		if err := <-answers; err == nil {
			answer++
		} else {
			later = later || errors.Is(err, errNewerTerm)
		}
	}
	switch {
	case answer >= voters/2+1:
		return nil
	case later:
		return command.ErrNotLeader
	case with != "":
		return command.ErrNoTarget.With("with %s, %d of %d voters answer, which is no majority", with, answer, voters)
	}
	return command.ErrNoTarget.With("without %s, %d of %d voters answer, which is no majority", without, answer, voters)
}

// followsInto asks a voter for its term until that is this one, or ctx ends. A leader may
// be asked to take a vote in its first moments, as by an operator who removes the leader
// before it, or right after a cut has healed: a voter that was not needed to elect it
// hears of the term a moment later, and one that was cut off answers a moment later.
// Only a later term is final.
func (ro *roster) followsInto(ctx context.Context, id string, term uint64) error {
	for {
		err := ro.reads.askTerm(ctx, id, term)
		if err == nil || errors.Is(err, errNewerTerm) || !retry.Sleep(ctx, ro.beat()) {
			return err
		}
	}
}
