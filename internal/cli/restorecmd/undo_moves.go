package restorecmd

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
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
)

// replacedWrites holds, for each revision whose writes an undo deletes or overwrites, one of its keys and its reason.
type replacedWrites map[uint64]struct{ key, reason string }

func (r replacedWrites) add(s command.UndoStep) {
	if w := r[s.Index]; s.Conflict == "" && s.Action != command.UndoCreate && s.Index > 0 {
		if w.key = s.Key; s.Author != nil {
			w.reason = s.Author.Reason
		}
		r[s.Index] = w
	}
}

// spans returns ranges that cover all revisions. It joins close ones, because a few more changes cost less than a request.
func (r replacedWrites) spans() (spans []client.Span) {
	const maxGap = 100
	for _, revision := range slices.Sorted(maps.Keys(r)) {
		if last := len(spans) - 1; last >= 0 && revision-spans[last].To <= maxGap {
			spans[last].To = revision
		} else {
			spans = append(spans, client.Span{From: revision, To: revision})
		}
	}
	return spans
}

// checkUndoneMoves requires --partial if an undo deletes or overwrites keys that were moved to prefix from elsewhere, because
// they would then exist under neither name. It reads the rest of a very large plan only if it could stop the command.
func checkUndoneMoves(cmd *cobra.Command, c *client.Client, prefix string, o client.UndoOptions, preview undoPreview) error {
	if cliutil.AllSet(cmd, "partial") || !preview.partial && preview.sum.Deleted+preview.sum.Reverted == 0 {
		return nil
	}
	var hazard string
	replaced := preview.replaced
	err := guard.Read(cmd, "whether the keys were moved here", func(ctx context.Context) (err error) {
		if preview.sum.Changes() > cliutil.StepsShown || preview.partial && cliutil.Strict() {
			o.DryRun, o.Step = true, func(s command.UndoStep) error { replaced.add(s); return nil }
			_, _, err = c.Undo(ctx, prefix, pinned(o, preview.plan))
		}
		var oldest uint64
		for spans := replaced.spans(); prefix != "" && len(spans) > 0 && hazard == "" && err == nil; {
			if spans[0].From = max(spans[0].From, oldest); spans[0].From <= spans[0].To {
				hazard, err = renamedInto(ctx, c, prefix, spans[0], replaced)
			}
			if e, ok := errors.AsType[*client.Error](err); ok && e.Oldest > spans[0].From {
				oldest, err = e.Oldest, nil
			} else {
				spans = spans[1:]
			}
		}
		return err
	}, "partial")
	if err == nil && hazard == "" {
		hazard, err = movedByJob(cmd, c, prefix, replaced)
	}
	if err != nil || hazard == "" {
		return err
	}
	return cliutil.Guard(cmd, "partial", hazard+", so this command may delete its only copy", "move the keys back, use a prefix that covers both names")
}

// renamedInto describes a key outside prefix that a replaced revision in span has deleted while it wrote the same value under prefix,
// and that is still missing.
func renamedInto(ctx context.Context, c *client.Client, prefix string, span client.Span, replaced replacedWrites) (hazard string, err error) {
	var revision, checked uint64
	var written, deleted map[string]string // the keys of revision, by the digests of their values
	_, _, err = c.Changes(ctx, "", span, func(ch client.Change) error {
		if _, ok := replaced[ch.Index]; !ok || ch.Index == checked {
			return nil
		}
		if ch.Index != revision {
			revision, written, deleted = ch.Index, map[string]string{}, map[string]string{}
		}
		var digest string
		if inside := strings.HasPrefix(ch.Record.Key, prefix); inside && ch.Op != client.OpDelete {
			digest = origin.ContentDigest(ch.Record.Value)
			written[digest] = ch.Record.Key
		} else if !inside && ch.Op == client.OpDelete && ch.Prev != nil {
			digest = origin.ContentDigest(ch.Prev.Value)
			deleted[digest] = ch.Record.Key
		}
		if written[digest] == "" || deleted[digest] == "" {
			return nil
		}
		checked = revision
		_, _, err := c.Get(ctx, deleted[digest])
		if errors.Is(err, command.ErrKeyNotFound) {
			hazard = fmt.Sprintf("revision %d moved %q to %q", revision, deleted[digest], written[digest])
		}
		return err
	}, client.Stale())
	if hazard != "" {
		return hazard, nil
	}
	return "", err
}

// movedByJob is like renamedInto for a send. It can only warn of an unlisted job that an earlier release may have run.
func movedByJob(cmd *cobra.Command, c *client.Client, prefix string, replaced replacedWrites) (hazard string, err error) {
	const ofSend = string(command.JobSend) + " "
	keys := map[string]string{} // by reason
	for _, w := range replaced {
		keys[w.reason] = max(keys[w.reason], w.key)
	}
	if delete(keys, ""); len(keys) == 0 {
		return "", nil
	}
	jobs, err := guard.CopyJobs(cmd, c, "partial")
	var warned bool
	for _, reason := range slices.Sorted(maps.Keys(keys)) {
		name, moved := strings.CutSuffix(reason, command.MoveReasonSuffix)
		switch i := slices.IndexFunc(jobs, func(j command.Job) bool { return name == cmp.Or(j.Reason, ofSend+j.ID) }); {
		case i >= 0 && jobs[i].Mode == command.ModeMove && (!jobs[i].From.Local() || !strings.HasPrefix(jobs[i].From.Prefix, prefix)):
			return fmt.Sprintf("job %s moved %q here from %v", jobs[i].ID, keys[reason], jobs[i].From), nil
		case i < 0 && moved:
			return fmt.Sprintf("%s moved %q here", name, keys[reason]), nil
		case i < 0 && strings.HasPrefix(reason, ofSend) && !warned:
			cliutil.Warner(cmd)(fmt.Sprintf("%q comes from %s; if that job moved its keys, this command deletes their only copy", keys[reason], reason))
			warned = true
		}
	}
	return "", err
}
