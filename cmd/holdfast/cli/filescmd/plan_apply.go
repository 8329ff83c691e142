package filescmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/undohint"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/delivery/upload"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// deployAttempts is how often a plan is sent while other clients change keys that turn out not to affect it.
const deployAttempts = 5

// apply makes the changes, and returns their revision, or 0 if there are none.
func (f *planFlags) apply(
	ctx context.Context, cmd *cobra.Command, c *client.Client, source upload.Source, plan *upload.Plan, opts []client.WriteOption,
) (uint64, error) {
	meta, err := plan.Apply(ctx, opts...)
	for attempt := 1; attempt < deployAttempts && errors.Is(err, client.ErrPrefixChanged) && !cmd.Flags().Changed("cas"); attempt++ {
		var current *upload.Plan
		if current, err = plan.Again(cmd.Context()); err != nil {
			break
		}
		if key := plan.FirstDifference(current); key != "" {
			return 0, problem.New("inspect that change with holdfast kv history, and then run the command again",
				"nothing was changed: %w", cliutil.Reword(fmt.Sprintf("another client has changed %q", key), cliutil.ErrCondition))
		}
		meta, err = current.Apply(ctx, opts...)
	}
	if consistency.Failed(err) {
		return 0, f.explain(cmd, source.Prefix, len(plan.Changes) > 0, err)
	}
	if len(plan.Changes) == 0 {
		return 0, f.waits.CheckWrite(meta)
	}
	// A truncated source looks like a deliberate removal of its last keys.
	if plan.Count(keysync.Delete) > 0 && !f.conn.JSON {
		undohint.PrintChange(cmd, source.Prefix, meta.Index)
	}
	return meta.Index, f.waits.CheckWrite(meta)
}

// try sends the request of apply as a dry run. Its effects are among those that confirm has shown.
func try(cmd *cobra.Command, plan *upload.Plan, opts []client.WriteOption) error {
	found, err := review.Check(cmd, func(ctx context.Context) error {
		_, err := plan.Send(ctx, opts...)
		return err
	})
	if err == nil {
		_, err = review.Confirm(cmd, command.Plan{Unchecked: found.Unchecked}, "")
	}
	return err
}

// explain says what has become of the changes after a deploy has failed with err.
func (f *planFlags) explain(cmd *cobra.Command, prefix string, hasChanges bool, err error) error {
	switch {
	case errors.Is(err, client.ErrPrefixChanged):
		return f.prefixChanged(cmd, prefix)
	case errors.Is(err, command.ErrCompacted):
		return problem.New(reviewAgain, "nothing was changed: %w", err)
	case !hasChanges:
		return err
	case errors.Is(err, command.ErrOutcomeUnknown) || cliutil.ErrorCode(err) == command.ErrPeer.Code || cmd.Context().Err() != nil:
		return problem.New("check with --dry-run, or run the command again", "either all changes were applied or none: %w", err)
	case errors.Is(err, command.ErrNotJournaled):
		return problem.New("check the journals with holdfast backup journals, and then run the command again", "all changes were applied: %w", err)
	}
	return problem.New(cmp.Or(cliutil.Remedy(err), "correct the cause, and run the command again"), "nothing was changed: %w", err)
}

const reviewAgain = "review the changes again with --dry-run, and pass the revision that it prints to --cas"

// prefixChanged returns the error for a deploy whose condition has failed.
func (f *planFlags) prefixChanged(cmd *cobra.Command, prefix string) error {
	cause, remedy := fmt.Sprintf("the keys under %q have changed since revision %d", cmp.Or(prefix, "/"), f.cas), reviewAgain
	if !cmd.Flags().Changed("cas") {
		cause = fmt.Sprintf("other clients keep creating keys under %q", cmp.Or(prefix, "/"))
		remedy = "run the command again, or give the files a prefix of their own"
	}
	return problem.New(remedy, "nothing was changed: %w", cliutil.Reword(cause, cliutil.ErrCondition))
}

// reviewedRevision returns the revision to pass to --cas after a listing of prefix. That is the one of its last change,
// unless history has lost it. Until its first deploy, only history can show that the prefix has stayed the same.
func reviewedRevision(ctx context.Context, c *client.Client, prefix string, listing client.Meta) uint64 {
	if _, _, err := c.Keys(ctx, prefix, "", client.AtRevision(listing.Index, 0), client.Limit(1), client.Stale()); errors.Is(err, command.ErrCompacted) {
		return max(listing.Index, listing.Applied)
	}
	return listing.Index
}
