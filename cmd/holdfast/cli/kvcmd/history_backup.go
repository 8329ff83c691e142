package kvcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// applyTimes narrows span to the times in --since and --until. It returns the time of --since if
// that is not covered, so that the caller can filter by it.
func applyTimes(cmd *cobra.Command, c *client.Client, span *client.Span, opts []client.ReadOption) (uncovered time.Time, err error) {
	for _, pair := range [][]string{{"from", "since"}, {"to", "until"}} {
		if given := cliutil.GivenFlags(cmd, pair...); len(given) > 1 {
			return uncovered, problem.New("remove one of them", "%s and %s cannot be used together", given[0], given[1])
		}
	}
	since, badSince := display.PastTime(cmd, "since")
	until, badUntil := display.PastTime(cmd, "until")
	if err := cmp.Or(badSince, badUntil); err != nil {
		return uncovered, err
	}
	if !until.IsZero() {
		if since.After(until) {
			return uncovered, problem.New("swap the two times", "--since is later than --until")
		}
		found, err := consistency.RevisionAt(cmd.Context(), c, until, opts)
		if e, ok := errors.AsType[*client.Error](err); ok {
			e.Hint = strings.ReplaceAll(e.Hint, "--rev", "--to")
		}
		if err != nil {
			return uncovered, err
		}
		span.To = found.Revision
	}
	if since.IsZero() {
		return uncovered, nil
	}
	found, err := consistency.RevisionAt(cmd.Context(), c, since, opts)
	if errors.Is(err, command.ErrNoPointInTime) || errors.Is(err, command.ErrCompacted) {
		return since, nil
	}
	span.From = found.Revision + 1
	return uncovered, err
}

// continueInBackup adds the backup's changes to those from history, which begins at the revision
// passed as oldest. It also returns a note if the result may still lack changes within span.
func continueInBackup(
	ctx context.Context, c *client.Client, key string, span client.Span, changes []client.Change, oldest uint64, opts []client.ReadOption,
) (_ []client.Change, note string) {
	var notes []string
	addNote := func(format string, args ...any) { notes = append(notes, fmt.Sprintf(format, args...)) }
	inBackup := append(slices.Clip(opts), client.InBackup())

	// Each round adds the interval that precedes the revision start, which the options in source can read.
	start, source := oldest, opts
	want := client.Span{From: span.From, To: min(cmp.Or(span.To, oldest), oldest), Limit: span.Limit}
	// A change from before start may have been restored, so that newer ones precede it in the backup.
	isFull := func() bool { return len(changes) >= span.Limit && changes[span.Limit-1].Index > start }
	for first := true; span.Limit > 0 && !isFull() && start > max(span.From, 1); first = false {
		older, meta, err := c.History(ctx, key, want, inBackup...)
		failed, ok := errors.AsType[*client.Error](err)
		gap := ok && failed.Next > 0
		if gap {
			addNote("the backup has a gap after revision %d, so changes from there to revision %d may be missing", failed.Next, want.To)
			want.From, want.To = 0, failed.Next
			older, meta, err = c.History(ctx, key, want, inBackup...)
		}

		// A gap or a full restore can change the key without a record of that change.
		unrecorded := (gap || !first) && start <= cmp.Or(span.To, start)
		var after []client.Change
		if err == nil && unrecorded {
			if after, _, err = c.History(ctx, key, client.Span{To: start, Limit: 1}, source...); errors.Is(err, command.ErrKeyNotFound) {
				err = nil
			}
		}
		if err != nil && first {
			addNote("history before revision %d has been compacted, so older changes may be missing; holdfast backup journal print lists those that a journal has. %s",
				oldest, whyNoBackup(ctx, c, err))
			break
		} else if err != nil || meta.Oldest > want.To {
			addNote("history and the backup reach back to revision %d, so older changes may be missing; holdfast backup status lists earlier intervals, if any",
				start)
			break
		}

		switch ch, changed := netChange(key, start, older, after); {
		case !unrecorded || !changed:
		case !gap:
			older = slices.Insert(older, 0, ch)
			addNote("revision %d is a full restore", start)
		case len(after) == 0 || after[0].Index <= want.To: // otherwise the last change in the gap is listed already
			older = slices.Insert(older, 0, ch)
			addNote("the %s at revision %d happened at an unknown point in that gap", ch.Op, start)
		}

		changes = slices.DeleteFunc(joinChanges(changes, older), func(ch client.Change) bool { return ch.Index < span.From })
		start, source, want = meta.Oldest, inBackup, client.Span{To: meta.Oldest - 1, Limit: span.Limit}
	}

	if len(changes) >= span.Limit {
		changes = changes[:span.Limit]
		addNote("the list ends at --limit %d, so older changes may be missing", span.Limit)
	}
	return changes, strings.Join(notes, "; ")
}

// joinChanges appends older to changes. Where they overlap, it keeps the changes of older.
func joinChanges(changes, older []client.Change) []client.Change {
	if len(older) == 0 {
		return changes
	}
	if last := len(changes) - 1; last >= 0 && changes[last].Index == older[0].Index && older[0].Time.IsZero() {
		return append(changes, older[1:]...) // A base records no time or author.
	}
	return append(slices.DeleteFunc(changes, func(ch client.Change) bool { return ch.Index <= older[0].Index }), older...)
}

// netChange returns the effect on key of a full restore or a gap that ends at revision, given the newest changes before and after it.
func netChange(key string, revision uint64, before, after []client.Change) (_ client.Change, changed bool) {
	existed := len(before) > 0 && before[0].Op != client.OpDelete
	if len(after) == 0 || after[0].Op == client.OpDelete {
		return client.Change{Index: revision, Op: client.OpDelete, Record: command.Record{Key: key}}, existed
	}
	return client.Change{Index: revision, Op: after[0].Op, Record: after[0].Record}, !existed || !before[0].Record.Copied().Equal(after[0].Record.Copied())
}

// whyNoBackup explains a failed read from the backup in one sentence.
func whyNoBackup(ctx context.Context, c *client.Client, cause error) string {
	if b, err := c.Backup(ctx); err == nil && b.Settings == nil {
		return "The cluster has no backup"
	}
	return "The backup cannot be used: " + cause.Error()
}

// getFromBackup returns the record that key had at a revision that history no longer has.
func getFromBackup(ctx context.Context, c *client.Client, key string, revision uint64) (command.Record, error) {
	changes, _, err := c.History(ctx, key, client.Span{To: revision, Limit: 1}, client.Stale(), client.InBackup())
	switch {
	case err != nil:
		return command.Record{}, err
	case len(changes) == 0 || changes[0].Op == client.OpDelete:
		return command.Record{}, command.ErrKeyNotFound
	}
	return changes[0].Record, nil
}
