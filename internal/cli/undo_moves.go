package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// checkUndoneMoves requires --partial if an undo deletes or overwrites keys that were moved to prefix from elsewhere, because
// they would then exist under neither name. steps holds a sample of the plan, with one step for each revision.
func checkUndoneMoves(cmd *cobra.Command, c *client.Client, prefix string, steps []command.UndoStep) error {
	if len(steps) == 0 || allSet(cmd, "partial") {
		return nil
	}
	var hazard string
	err := readForGuard(cmd, "whether the keys were moved here", func(ctx context.Context) (err error) {
		for i := 0; i < len(steps) && hazard == "" && (err == nil || isUnreadable(err)); i++ {
			hazard, err = renamedInto(ctx, c, prefix, steps[i].Index)
		}
		return err
	}, "partial")
	if err == nil && hazard == "" {
		hazard, err = movedByJob(cmd, c, prefix, steps)
	}
	if err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "partial", hazard+", so this command may delete its only copy", "move the keys back, use a prefix that covers both names")
}

// renamedInto describes a key outside prefix that a revision has deleted while it wrote the same value under prefix, and that is still missing.
func renamedInto(ctx context.Context, c *client.Client, prefix string, revision uint64) (hazard string, err error) {
	written, deleted := map[string]string{}, map[string]string{} // keys by the digests of their values
	_, _, err = c.Changes(ctx, "", client.Span{From: revision, To: revision}, func(ch client.Change) error {
		if inside := strings.HasPrefix(ch.Record.Key, prefix); inside && ch.Op != client.OpDelete {
			written[contentDigest(ch.Record.Value)] = ch.Record.Key
		} else if !inside && ch.Op == client.OpDelete && ch.Prev != nil {
			deleted[contentDigest(ch.Prev.Value)] = ch.Record.Key
		}
		return nil
	}, client.Stale())
	for _, digest := range slices.Sorted(maps.Keys(deleted)) {
		if to, moved := written[digest]; moved {
			if _, _, err = c.Get(ctx, deleted[digest]); errors.Is(err, command.ErrKeyNotFound) {
				return fmt.Sprintf("revision %d moved %q to %q", revision, deleted[digest], to), nil
			}
			break
		}
	}
	return "", err
}

// movedByJob is like renamedInto for a send. It can only warn of a job that this cluster does not list.
func movedByJob(cmd *cobra.Command, c *client.Client, prefix string, steps []command.UndoStep) (hazard string, err error) {
	const ofSend = string(command.JobSend) + " "
	steps = slices.DeleteFunc(slices.Clone(steps), func(s command.UndoStep) bool { return s.Author == nil || s.Author.Reason == "" })
	if len(steps) == 0 {
		return "", nil
	}
	jobs, err := copyJobs(cmd, c, "partial")
	for _, s := range steps {
		i := slices.IndexFunc(jobs, func(j command.Job) bool { return s.Author.Reason == cmp.Or(j.Reason, ofSend+j.ID) })
		if i < 0 && strings.HasPrefix(s.Author.Reason, ofSend) {
			cliutil.Warner(cmd)(fmt.Sprintf("%q comes from %s; if that job moved its keys, this command deletes their only copy", s.Key, s.Author.Reason))
			break
		}
		if i >= 0 && jobs[i].Mode == command.ModeMove && (!jobs[i].From.Local() || !strings.HasPrefix(jobs[i].From.Prefix, prefix)) {
			return fmt.Sprintf("job %s moved %q here from %v", jobs[i].ID, s.Key, jobs[i].From), nil
		}
	}
	return "", err
}
