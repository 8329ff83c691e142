package storage

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// A write under a prefix that requires journals waits for them on the member that has proposed it,
// because that member sees the write's result even if the leader changes. The member's replica may be
// too old to have the requirement, so the leader marks the results to which one applies.

// requirements returns the requirements in this node's replica.
func (jr *JournalTracker) requirements() ([]command.JournalRequirement, error) {
	return jr.required.Get(jr.state, func(v command.View) ([]command.JournalRequirement, error) {
		all, _, err := command.ReadJournalRequirements(v)
		return all, err
	})
}

// MayRequire reports whether a requirement in this node's replica applies to c, or might because it
// cannot be read.
func (jr *JournalTracker) MayRequire(c command.Command) bool {
	all, err := jr.requirements()
	if err != nil {
		return command.IsData(c)
	}
	return slices.ContainsFunc(all, func(r command.JournalRequirement) bool { return r.AppliesTo(c) })
}

// AwaitRequired waits until the required journals have the command c, which was committed at the
// given revision. It returns command.ErrNotJournaled if they do not confirm that in time.
func (jr *JournalTracker) AwaitRequired(ctx context.Context, c command.Command, revision uint64) error {
	began, behind := time.Now(), jr.state.Revision() < revision
	all, err := jr.requirements()
	if err != nil || behind {
		all, err = jr.router.AskLeader(ctx, peerproto.MethodRequired, revision, jr.RequirementsAt)
	}
	if err != nil {
		return command.ErrNotJournaled.With("revision %d is committed, but the journals that it requires are unknown: %v", revision, err)
	}
	for _, r := range all {
		if !r.AppliesTo(c) {
			continue
		}
		names, need := command.ParseJournaled(r.Journaled)
		timeout := r.TimeoutFor(c)
		wait := max(timeout-time.Since(began), min(timeout, journalPoll))
		if have := jr.AwaitJournals(ctx, names, need, revision, wait); len(have) < need {
			return command.ErrNotJournaled.With("revision %d is committed and requires %s, but within %s it was confirmed by %s%s",
				revision, r.Journaled, timeout, cmp.Or(strings.Join(have, ","), "no journal"), jr.describeMissing(names))
		}
	}
	return nil
}

// describeMissing returns the end of an error message if one of the journals does not exist, and otherwise "".
func (jr *JournalTracker) describeMissing(names []string) string {
	v, err := jr.state.View()
	if err != nil {
		return ""
	}
	defer v.Close()
	if errors.Is(command.KnowsJournals(v, names), command.ErrUnknownJournal) {
		return "; a required journal does not exist in this cluster, so " + command.MissingJournalRemedy
	}
	return ""
}

// RequirementsAt serves MethodRequired. A new leader may not have applied the revision yet.
func (jr *JournalTracker) RequirementsAt(ctx context.Context, revision uint64) ([]command.JournalRequirement, error) {
	if err := jr.state.WaitRevision(ctx, revision); err != nil {
		return nil, err
	}
	return jr.requirements()
}
