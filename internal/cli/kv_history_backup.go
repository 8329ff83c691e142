package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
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
	compacted := func() bool { return oldest > max(span.From, 1) }
	if len(changes) < span.Limit && compacted() {
		rest := client.Span{From: span.From, To: min(cmp.Or(span.To, oldest), oldest), Limit: span.Limit - len(changes)}
		if len(changes) > 0 {
			rest.To = min(rest.To, changes[len(changes)-1].Index-1)
		}
		if rest.To < max(rest.From, 1) {
			return changes, ""
		}
		older, meta, err := c.History(ctx, key, rest, append(slices.Clip(opts), client.InBackup())...)
		if err != nil {
			return changes, fmt.Sprintf("history before revision %d has been compacted, so older changes may be missing; holdfast journal print lists those that a journal has. %s",
				oldest, whyNoBackup(ctx, c, err))
		}
		if changes, oldest = append(changes, older...), meta.Oldest; len(changes) < span.Limit && compacted() {
			return changes, fmt.Sprintf("history and the backup reach back to revision %d without a gap, so older changes may be missing; holdfast backup status lists earlier intervals, if any", oldest)
		}
	}
	if len(changes) >= span.Limit {
		return changes, fmt.Sprintf("the list ends at --limit %d, so older changes may be missing", span.Limit)
	}
	return changes, ""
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
