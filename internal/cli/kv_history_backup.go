package cli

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
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// revisionAt returns the revision that was current at t, from history or else from the backup.
func revisionAt(ctx context.Context, c *client.Client, t time.Time, opts []client.ReadOption) (command.Found, error) {
	found, err := c.RevisionAt(ctx, t, append(slices.Clip(opts), client.InBackup())...)
	if cliutil.ErrorCode(err) == "bad_request" { // an older node
		return c.RevisionAt(ctx, t, opts...)
	}
	return found, err
}

// applyTimes narrows span to the times in --since and --until. It returns the time of --since if
// that is not covered, so that the caller can filter by it.
func applyTimes(cmd *cobra.Command, c *client.Client, span *client.Span, opts []client.ReadOption) (uncovered time.Time, err error) {
	for _, pair := range [][]string{{"from", "since"}, {"to", "until"}} {
		if given := givenFlags(cmd, pair...); len(given) > 1 {
			return uncovered, problem.New("remove one of them", "%s and %s cannot be used together", given[0], given[1])
		}
	}
	since, badSince := pastTime(cmd, "since")
	until, badUntil := pastTime(cmd, "until")
	if err := cmp.Or(badSince, badUntil); err != nil {
		return uncovered, err
	}
	if !until.IsZero() {
		if since.After(until) {
			return uncovered, problem.New("swap the two times", "--since is later than --until")
		}
		found, err := revisionAt(cmd.Context(), c, until, opts)
		if err != nil {
			return uncovered, err
		}
		span.To = found.Revision
	}
	if since.IsZero() {
		return uncovered, nil
	}
	found, err := revisionAt(cmd.Context(), c, since, opts)
	if errors.Is(err, command.ErrNoMoment) || errors.Is(err, command.ErrCompacted) {
		return since, nil
	}
	span.From = found.Revision + 1
	return uncovered, err
}

// continueInBackup adds the backup's changes to those from history, which begins at the revision
// passed as oldest. It also returns a note if the result may still lack changes within span.
func continueInBackup(ctx context.Context, c *client.Client, key string, span client.Span, changes []client.Change, oldest uint64, opts []client.ReadOption) (_ []client.Change, note string) {
	var restores string
	if len(changes) < span.Limit && oldest > max(span.From, 1) {
		read := func(s client.Span) ([]client.Change, client.Meta, error) {
			return c.History(ctx, key, s, append(slices.Clip(opts), client.InBackup())...)
		}
		older, meta, err := read(client.Span{From: span.From, To: min(cmp.Or(span.To, oldest), oldest), Limit: span.Limit})
		if err != nil {
			return changes, fmt.Sprintf("history before revision %d has been compacted, so older changes may be missing; holdfast journal print lists those that a journal has. %s",
				oldest, whyNoBackup(ctx, c, err))
		}
		// A full restore begins a new timeline, and the previous one ends just before it.
		for changes = joinChanges(changes, older); len(changes) < span.Limit && meta.Oldest > max(span.From, 1); {
			start := meta.Oldest
			var restored []client.Change
			if older, meta, err = read(client.Span{To: start - 1, Limit: span.Limit}); err == nil {
				restored, _, err = read(client.Span{To: start, Limit: 1})
			}
			if err != nil || meta.Oldest >= start {
				return changes, restores + fmt.Sprintf("history and the backup reach back to revision %d, so older changes may be missing; holdfast backup status lists earlier intervals, if any", start)
			}
			if ch, changed := changeOfRestore(key, start, older, restored); changed {
				older = slices.Insert(older, 0, ch)
				restores += fmt.Sprintf("revision %d is a full restore; ", start)
			}
			changes = slices.DeleteFunc(joinChanges(changes, older), func(ch client.Change) bool { return ch.Index < span.From })
		}
	}
	if len(changes) >= span.Limit {
		return changes[:span.Limit], restores + fmt.Sprintf("the list ends at --limit %d, so older changes may be missing", span.Limit)
	}
	return changes, strings.TrimSuffix(restores, "; ")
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

// changeOfRestore returns the effect on key of a full restore at revision, given the newest changes before and after it.
func changeOfRestore(key string, revision uint64, before, after []client.Change) (_ client.Change, changed bool) {
	existed := len(before) > 0 && before[0].Op != client.OpDelete
	if len(after) == 0 {
		return client.Change{Index: revision, Op: client.OpDelete, Record: command.Record{Key: key}}, existed
	}
	return client.Change{Index: revision, Op: after[0].Op, Record: after[0].Record}, !existed || !before[0].Record.Copied().Equal(after[0].Record.Copied())
}

// whyNoBackup explains a failed read from the backup in one sentence.
func whyNoBackup(ctx context.Context, c *client.Client, cause error) string {
	if b, err := c.Backup(ctx); err == nil && b.Settings == nil {
		return "The cluster has no backup"
	}
	return "The backup did not supply them: " + cause.Error()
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
