package kvcmd

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// copyHelp is the part of the help that kv cp and kv mv share.
const copyHelp = `

If TO ends with a slash and FROM is a single key, the key keeps the last part of
its name. Use / as TO for the top level. Target keys get the value, the
flags and the TTL of their source, and the TTL starts again. No key with
different contents is replaced, unless you give --overwrite.

Up to 12,000 keys and 17 MiB are handled in one atomic step. A larger prefix
takes several steps, which readers see one at a time. Stop all writes to the
source first, because the command handles each key only once. It fails at the
end if it finds that the source has changed.

To resume after an interruption, run the command again. The second run does not
detect changes that were made during the first. Leave out --overwrite if you
can, so that keys which now differ are reported instead of replaced.

If TO is inside FROM, as a/old/ is inside a/, the keys that TO already has are
part of the source.`

// maxKeysNamed is the number of keys that an error gives as examples.
const maxKeysNamed = 3

func newKVCopy() *cobra.Command {
	return (&copier{run: (*client.Client).Copy, done: "copied"}).command(&cobra.Command{
		Use:   "cp FROM TO",
		Short: "Copy a key, or all keys with a prefix",
		Long:  `Copy a key within the cluster or, with --recurse, all keys that start with FROM.` + copyHelp,
		Example: `  holdfast kv cp app/colour app/colour.old
  holdfast kv cp --recurse app/staging/ app/production/`,
	})
}

func newKVMove() *cobra.Command {
	return (&copier{run: (*client.Client).Move, done: "moved", empties: true}).command(&cobra.Command{
		Use:   "mv FROM TO",
		Short: "Rename a key, or all keys with a prefix",
		Long: `Rename a key or, with --recurse, all keys that start with FROM. A locked key
cannot be moved.` + copyHelp,
		Example: `  holdfast kv mv app/color app/colour
  holdfast kv mv --recurse team-a/ teams/a/`,
	})
}

// copier implements kv cp and kv mv.
type copier struct {
	run  func(*client.Client, context.Context, string, string, client.CopyOptions) (client.CopyResult, client.Meta, error)
	done string // "copied" or "moved"
	// empties is set if the source should have no keys afterwards.
	empties bool

	conn    cliutil.Conn
	waits   consistency.WaitFlags
	options client.CopyOptions
}

// copyReport is the JSON output of kv cp and kv mv.
type copyReport struct {
	display.WriteReport
	client.CopyResult
}

func (f *copier) command(cmd *cobra.Command) *cobra.Command {
	cmd.Args = cliutil.Args(2, 2)
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return f.copy(cmd, args[0], args[1]) }
	f.conn.Add(cmd)
	f.conn.AddReason(cmd)
	f.waits.Add(cmd)
	cmd.Flags().BoolVar(&f.options.Recurse, "recurse", false, "treat FROM and TO as prefixes")
	cmd.Flags().BoolVar(&f.options.Overwrite, "overwrite", false, "replace target keys that have different contents")
	cmd.Flags().BoolVar(&f.options.Atomic, "atomic", false, "fail instead of taking several steps if the prefix is large")
	cmd.Flags().Bool("yes", false, cliutil.YesHelp)
	cmd.Flags().Bool("dry-run", false, cliutil.DryRunHelp)
	review.AddFlags(cmd)
	return cmd
}

func (f *copier) copy(cmd *cobra.Command, from, to string) (err error) {
	o := f.options
	if o.WaitFor, err = f.waits.Options(cmd); err != nil {
		return err
	}
	switch {
	case o.Recurse && strings.Trim(from, "/") == "":
		return problem.New("name a prefix", "FROM is empty, which would match every key in the store")
	case to == "":
		return problem.New("name a target, or use / for the top level", "TO is empty")
	case o.Recurse && to == "/":
		to = ""
	case !o.Recurse && strings.HasSuffix(from, "/"):
		return problem.New("add --recurse", "%s is a prefix", from)
	case !o.Recurse && strings.HasSuffix(to, "/"):
		to = strings.TrimPrefix(to+path.Base(from), "/")
	}

	c, err := f.conn.Open()
	if err != nil {
		return err
	}

	if o.Recurse {
		if err := consistency.CheckMirrorFinished(cmd.Context(), c, from); err != nil {
			return err
		}
	}
	plan, err := review.Check(cmd, func(ctx context.Context) error {
		_, _, err := f.run(c, ctx, from, to, o)
		return err
	})
	if err != nil {
		return f.explain(err, client.CopyResult{})
	}
	ctx, err := review.Confirm(cmd, plan, "")
	if err != nil {
		return err
	}
	if isDryRun(cmd) {
		return reportDryRun(cmd, f.conn, plan)
	}

	o.Strict = !review.Allowed(cmd).With(plan.Kinds()...).Has(command.EffectLifetime)
	progress := cliutil.NewProgress(cmd.ErrOrStderr())
	o.Progress = func(r client.CopyResult) {
		progress.Show(cliutil.ProgressState{Records: r.Keys, Bytes: r.Bytes, Done: int64(r.Keys), Total: int64(r.Total)})
	}
	res, meta, err := f.run(c, ctx, from, to, o)
	progress.Clear()
	if errors.Is(err, client.ErrSourceChanged) {
		return f.explainChange(cmd.Context(), c, from, res)
	} else if consistency.Failed(err) {
		return f.explain(err, res)
	}

	if res.Ephemeral > 0 {
		cmd.PrintErrln("note:", display.Ephemeral(res.Ephemeral))
	}

	f.waits.Partial = res.Steps > 1
	if err := f.waits.CheckWrite(meta); err != nil {
		return err
	}

	what := fmt.Sprintf("%s %s to %s", f.done, from, to)
	if o.Recurse {
		what = fmt.Sprintf("%s %s from %q to %q", f.done, units.Plural(res.Keys-res.Ephemeral, "key"), from, to)
	}
	if res.Steps > 1 {
		what += fmt.Sprintf(" in %d steps", res.Steps)
	}
	if res.Replaced > 0 {
		what += fmt.Sprintf(", replacing %s,", units.Plural(res.Replaced, "key"))
	}
	return f.conn.Line(cmd, copyReport{display.WriteReport{OK: true, Index: meta.Index}, res}, "%s at index %d", what, meta.Index)
}

// explainChange returns the error for a source that has changed between the steps.
func (f *copier) explainChange(ctx context.Context, c *client.Client, from string, res client.CopyResult) error {
	done := f.done + " " + units.Plural(res.Keys, "key")
	if !f.empties {
		return problem.New("stop its writers, and run the command again with --overwrite; that does not delete keys at the target",
			"%s, but %q changed between the steps, so the target may differ from it", done, from)
	}
	left, _, err := c.Keys(ctx, from, "", client.Consistent(), client.Limit(maxKeysNamed))
	switch {
	case err != nil:
		return fmt.Errorf("%s, but %q changed between the steps, and cannot be listed: %w", done, from, err)
	case len(left) > 0:
		return problem.New("stop the writers, and compare these keys with their targets before you use --overwrite; a counter, for example, has started again at 0",
			"%s, but clients wrote keys under %q that remain there, such as %q", done, from, left)
	}
	return problem.New("holdfast kv history shows what happened to a key that is missing",
		"%s of %d, because the others expired, or were deleted or moved elsewhere, between the steps", done, res.Total)
}

// explain adds the progress so far and a remedy to err.
func (f *copier) explain(err error, res client.CopyResult) error {
	if res.Steps > 0 {
		err = fmt.Errorf("%s %s of %s, and then stopped: %w", f.done, units.Count(res.Keys), units.Plural(res.Total, "key"), err)
	}
	switch unknown := errors.Is(err, command.ErrOutcomeUnknown) && f.options.Recurse; {
	case unknown && res.Steps > 0:
		return problem.New("run the same command again to resume",
			"%w; the next step, of up to %s keys, may have been applied too", err, units.Count(command.CopyStepKeys))
	case unknown:
		return problem.New("check the target, and run the same command again to resume, unless the target keys also start with FROM",
			"%s either no keys or those of the first step, up to %s: %w", f.done, units.Count(command.CopyStepKeys), err)
	case command.ReasonOf(err) == command.ReasonMixedList:
		return problem.New("delete the list at the target first, or choose another target", "%w", err)
	case errors.Is(err, command.ErrKeyExists):
		return problem.New("compare it with its source, and add --overwrite to replace it, or choose another target", "%w", err)
	case errors.Is(err, command.ErrKeyNotFound) && !f.options.Recurse:
		return problem.New("check the name, or add --recurse for a prefix", "%w", err)
	case res.Steps > 0 && cliutil.Remedy(err) != "":
		return problem.New(cliutil.Remedy(err)+"; then run the same command again to resume", "%w", err)
	case res.Steps > 0:
		return problem.New("run the same command again to resume", "%w", err)
	}
	return err
}
