package kvcmd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

// importCheck finds the effects of kv import.
type importCheck struct {
	cmd    *cobra.Command
	c      *client.Client
	prefix string // is added to each key

	change  command.BulkChange // without keys
	streams bool               // the input can be read only once, so its effects are warnings during the import
	skipped bool               // no node responded before the import
}

// plan validates the input and returns its effects. It copies a pipe to a file if they could stop the command.
func (k *importCheck) plan(in *cliutil.Source) (command.Plan, error) {
	k.change = command.BulkChange{Prefix: strings.TrimLeft(k.prefix, "/")}
	ctx, mayStop := k.cmd.Context(), cliutil.MustConfirm(k.cmd, false) || isDryRun(k.cmd)
	if !mayStop {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, cliutil.LookupTimeout)
		defer cancel()
	}

	plan, err := k.c.PlanKeys(ctx, k.change)
	k.skipped = err != nil && !cliutil.IsUnreadable(err)
	if k.skipped && mayStop { // Otherwise the import retries until --timeout.
		return plan, err
	}

	if mayStop || plan.Enforced {
		if err := in.Spool(k.cmd); err != nil {
			return plan, err
		}
	}
	if err := k.checkSchemas(in); err != nil {
		return plan, err
	}

	k.change.Source = sourceOf(in)
	if from := k.change.Source.Root; from != "" && cliutil.AllSet(k.cmd, "allow-foreign") {
		if root, err := origin.TokenRoot(k.cmd.Context(), k.c); err == nil && root != from { // The released flag accepts the readers of another root.
			review.AddFlags(k.cmd, review.Released{"allow-foreign": {command.EffectExpose}})
		}
	}

	// Strict mode lets an export revert later writes, so it refuses this kind only for an unfit file.
	overwrite := review.Released{"force": {command.EffectOverwrite}}
	if cliutil.AllSet(k.cmd, "force") {
		review.AddFlags(k.cmd, overwrite)
	}

	k.streams = in.File() == nil || k.skipped
	if k.streams {
		buffered := bufio.NewReader(in.Reader)
		kvexport.NoteSetAside(&plan, buffered)
		in.Reader = buffered
		return plan, nil
	}

	plan, unfit, err := kvexport.PlanImport(k.cmd.Context(), k.c, io.NewSectionReader(in.File(), 0, math.MaxInt64), k.change)
	if unfit {
		review.AddFlags(k.cmd, overwrite)
	}
	advisory := !mayStop && !plan.Enforced
	if err != nil && !isDryRun(k.cmd) && (cliutil.IsUnreadable(err) || advisory) { // The import says how far it gets.
		plan.Unchecked, err = err.Error(), nil
	}
	return plan, err
}

// sourceOf returns the origin that the input states.
func sourceOf(in *cliutil.Source) (source *command.BulkSource) {
	if f := in.File(); f != nil {
		source = origin.OfExport(f).Source()
	} else {
		var start bytes.Buffer
		source = origin.Record{}.WithRecords(io.TeeReader(in.Reader, &start), 1).Source()
		in.Reader = io.MultiReader(&start, in.Reader)
	}
	source.Prefix = "" // The records have their full names.
	return source
}

// watch passes pairs on. If they come from a stream, it warns of the effects that the node does not report.
func (k *importCheck) watch(pairs iter.Seq2[client.Pair, error]) iter.Seq2[client.Pair, error] {
	if !k.streams {
		return pairs
	}
	const batch = 100_000
	return func(yield func(client.Pair, error) bool) {
		var plan command.Plan
		change := k.change
		warn := func() {
			if k.prefix != "" || change.Source.ACLMode.Enforces() {
				found, _ := k.c.PlanKeys(k.cmd.Context(), change) // The import reports a node that cannot be reached.
				plan.Add(slices.DeleteFunc(found.Effects, func(e command.Effect) bool { return e.Kind != command.EffectExpose })...)
			}
			_, _ = review.Confirm(k.cmd, plan, "") // A command that could be refused does not stream.
			plan, change.Keys = command.Plan{}, nil
		}
		for p, err := range pairs {
			if errors.Is(err, kvexport.ErrTruncated) {
				plan.Add(command.Effect{Kind: command.EffectOverwrite, Summary: err.Error()})
			} else if p.MaybeEphemeral {
				plan.Note(command.EffectLifetime, kvexport.MaybeEphemeral, p.Key)
			}
			if err != nil || len(change.Keys) == batch {
				warn()
			}
			change.Keys = append(change.Keys, command.BulkKey{Key: strings.TrimLeft(k.prefix+p.Key, "/")})
			if !yield(p, err) {
				return
			}
		}
		warn()
	}
}
