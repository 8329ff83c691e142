package filescmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"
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
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// planFlags are the flags of the commands that make a prefix equal to local files.
type planFlags struct {
	conn                      cliutil.Conn
	waits                     consistency.WaitFlags
	dryRun, diff, atomic, all bool
	prune, allowEmpty, yes    bool

	listedAt uint64 // the revision on which the plan is based
}

func (f *planFlags) add(cmd *cobra.Command, source string) {
	f.conn.Add(cmd)
	f.conn.AddReason(cmd)
	f.waits.Add(cmd)
	fs := cmd.Flags()
	fs.BoolVar(&f.dryRun, "dry-run", false, "show the changes without making them")
	fs.BoolVar(&f.diff, "diff", false, "also show how the values differ, which may reveal secrets")
	fs.BoolVar(&f.atomic, "atomic", false, "change nothing unless all changes fit in one transaction")
	fs.BoolVar(&f.prune, "prune", false, "delete the keys under PREFIX that are not in the "+source)
	fs.BoolVar(&f.allowEmpty, "allow-empty", false, "accept an empty "+source+" or entry, although it erases the stored values, or an empty segment in PREFIX")
	fs.BoolVar(&f.all, "all", false, allHelp)
	fs.BoolVar(&f.yes, "yes", false, "skip the confirmation prompt of --prune")
	review.AddFlags(cmd, review.Released{
		"force":         {command.EffectMassDelete, command.EffectOverwrite, command.EffectLifetime, command.EffectMismatch},
		"allow-empty":   {command.EffectMassDelete},
		"allow-wider":   {command.EffectExpose},
		"allow-foreign": {command.EffectMismatch},
	})
}

// planReport is the JSON output of kv sync and kv load.
type planReport struct {
	Prefix       string
	DryRun       bool
	Changes      []plannedChange
	Unchanged    int
	Extra        []string // keys that only --prune would delete
	Locked       []string // keys that --prune has kept
	Skipped      []string // files
	Transactions int
	Index        uint64 `json:",omitempty"`
}

type plannedChange struct {
	Action keysync.Action
	Key    string
	Diff   string `json:",omitempty"`
}

// check rejects flags that would have no effect, and returns the options for the last write.
func (f *planFlags) check(cmd *cobra.Command) ([]client.WriteOption, error) {
	switch {
	case f.yes && !f.prune:
		return nil, problem.New("add --prune, or remove the flag", "--yes only applies to --prune")
	case f.dryRun && f.waits.Wanted():
		return nil, problem.New("remove one of them", "--dry-run writes nothing, and cannot be used with --await or --journaled")
	}
	return f.waits.Options(cmd)
}

// run compares the source with its prefix, shows the difference, and applies it. It adds to the effects that the caller has found.
func (f *planFlags) run(cmd *cobra.Command, source upload.Source, effects command.Plan) error {
	prefix := source.Prefix
	opts, err := f.check(cmd)
	if err != nil {
		return err
	}
	if len(source.Records) == 0 && !f.allowEmpty {
		return problem.New("check the path, or add --allow-empty", "%s contains nothing to store%s", source.Name, describeSkipped(source.Skipped, "; skipped "))
	}
	if strings.Contains(strings.ReplaceAll(prefix, "://", ":"), "//") {
		if err := needFlag(cmd, "allow-empty", fmt.Sprintf("%q has an empty segment", prefix), "check for an unset shell variable"); err != nil {
			return err
		}
	}
	if err := checkWholeStore(cmd, prefix); err != nil {
		return err
	}

	c, err := f.conn.Open()
	if err != nil {
		return err
	}
	plan, err := f.plan(cmd, c, prefix, source)
	if err != nil {
		return err
	}

	report := f.report(prefix, source, plan)
	if err := f.show(cmd, report); err != nil {
		return err
	}

	if source.IsDocument() {
		if err := checkDocuments(cmd, c, source, plan); err != nil {
			return err
		}
	}
	if f.dryRun || report.Transactions > 1 {
		if err := f.checkSchemas(cmd, plan); err != nil {
			return err
		}
	}
	if f.atomic && report.Transactions > 1 {
		return problem.New("deploy fewer changes at a time, or remove --atomic", "nothing was changed, because %s", describeSteps(report))
	}

	ctx, err := f.confirm(cmd, source, plan, effects)
	if err != nil {
		return err
	}
	if !f.dryRun {
		if report.Index, err = f.apply(ctx, cmd, c, prefix, plan, opts); err != nil {
			return err
		}
		if report.Transactions > 1 && f.waits.Sites != "" && f.waits.Sites != "all" {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: --await has checked that the sites hold the keys of only the last of %d transactions; check holdfast sites policies\n",
				report.Transactions)
		}
		if err := consistency.AwaitRequired(cmd.Context(), cmd, c, prefix); err != nil {
			return err
		}
	}
	return f.conn.Line(cmd, report, "%s", summarizePlan(report, plan))
}

// plan reads the prefix and compares it with the source.
func (f *planFlags) plan(cmd *cobra.Command, c *client.Client, prefix string, source upload.Source) (*upload.Plan, error) {
	listed, meta, err := c.List(cmd.Context(), prefix, client.Consistent())
	if err != nil {
		return nil, err
	}
	hidden, err := hidesKeys(cmd, f.conn, c, prefix, meta)
	if err != nil {
		return nil, err
	}
	if hidden && source.IsDocument() {
		return nil, problem.New("set --token to a token that can, or load the values under a longer prefix",
			"%s needs to read all keys under %q, and the token cannot", cmd.CommandPath(), cmp.Or(prefix, "/"))
	}
	if err := checkVisible(cmd, prefix, hidden, f.prune); err != nil {
		return nil, err
	}
	if err := checkExcludes(cmd, source.Filter.Exclude, source.Name, prefix, listed); err != nil {
		return nil, err
	}
	f.listedAt = max(meta.Index, meta.Applied)
	return upload.NewPlan(cmd.Context(), c, source, meta.ClusterID(), listed, upload.Options{
		Prune: f.prune, AllowEmpty: f.allowEmpty, AllowOtherRoot: cliutil.AllSet(cmd, "force"),
	})
}

// confirm adds the effects of the plan to the given ones, and reviews them all.
func (f *planFlags) confirm(cmd *cobra.Command, source upload.Source, plan *upload.Plan, effects command.Plan) (context.Context, error) {
	found, warnings, err := plan.Effects(cmd.Context())
	if err != nil {
		return nil, err
	}
	effects.Merge(found)
	warnOfEffects(cmd, warnings)
	for _, change := range plan.Changes {
		// A document names each of its values, but a directory may have a stray file.
		kind := cliutil.StrayKind(change.Key, change.New.Value)
		if kind != "" && kind != cliutil.StrayKind(change.Key, change.Old.Value) && !source.IsDocument() {
			effects.Note(command.EffectExpose, "a file that looks like "+kind+" is stored", change.Key)
		}
		if size := uint64(len(change.New.Value)); size > command.DefaultMaxValue && f.dryRun {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: the value of %q has %d bytes, so the real run fails unless the nodes' --max-value is raised from its default of %d\n",
				change.Key, size, command.DefaultMaxValue)
		}
	}
	var action string
	if n := plan.Count(keysync.Delete); f.prune && n > 0 && cliutil.MustConfirm(cmd, f.yes) {
		action = "apply these changes, and delete " + units.Plural(n, "key")
	}
	return review.Confirm(cmd, effects, action)
}

// warnOfEffects prints the effects that the flags do not accept.
func warnOfEffects(cmd *cobra.Command, effects []command.Effect) {
	for _, e := range effects {
		if !review.Allowed(cmd).Has(e.Kind) {
			cliutil.Warner(cmd)(e.String())
		}
	}
}

// hidesKeys reports whether ACLs may have hidden keys from the listing of prefix that returned meta.
func hidesKeys(cmd *cobra.Command, conn cliutil.Conn, c *client.Client, prefix string, meta client.Meta) (bool, error) {
	if meta.Filtered || conn.Authenticates() {
		return meta.Filtered, nil
	}
	// A node does not tell a client without a token that it has filtered a response.
	decisions, _, err := c.Authorize(cmd.Context(), "", client.Permission{Resource: "key_prefix", Access: "read", Segment: prefix})
	if err != nil && !cliutil.IsUnreadable(err) {
		return false, cliutil.WarnOrRefuse(cmd.ErrOrStderr(), fmt.Errorf("cannot check whether ACLs hide keys: %w", err))
	}
	return len(decisions) == 1 && !decisions[0].Allow, nil
}

// checkVisible warns if keys under prefix are hidden. With prune that is an error, because the command
// cannot tell a hidden key from a missing one.
func checkVisible(cmd *cobra.Command, prefix string, hidden, prune bool) error {
	switch {
	case hidden && prune:
		return problem.New("set --token to a token that can, or remove --prune",
			"--prune needs to read all keys under %q, and the token cannot", cmp.Or(prefix, "/"))
	case hidden:
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the token cannot read all keys under %q, so some may be omitted\n", cmp.Or(prefix, "/"))
	}
	return nil
}

// apply makes the changes, and returns the index of the last write.
func (f *planFlags) apply(
	ctx context.Context, cmd *cobra.Command, c *client.Client, prefix string, plan *upload.Plan, opts []client.WriteOption,
) (uint64, error) {
	applied, meta, err := plan.Apply(ctx, opts...)
	if len(plan.Changes) == 0 {
		if !f.waits.Wanted() {
			return 0, nil
		}
		meta, err := plan.Await(ctx, opts...)
		if err != nil {
			return 0, err
		}
		return 0, f.waits.CheckWrite(meta)
	}

	f.waits.Partial = true
	if err == nil {
		// A truncated source looks like a deliberate removal of its last keys.
		if plan.Count(keysync.Delete) > 0 && !f.conn.JSON {
			hint := undohint.Hint{Before: f.listedAt}
			for _, change := range plan.Changes {
				hint.Add(change.Key)
			}
			hint.Print(cmd, c, prefix, meta.Index)
		}
		return meta.Index, f.waits.CheckWrite(meta)
	}

	progress := fmt.Sprintf("%d of %d changes were applied", applied, len(plan.Changes))
	_, conflict := errors.AsType[*keysync.ConflictError](err)
	switch {
	case errors.Is(err, command.ErrOutcomeUnknown) || cmd.Context().Err() != nil:
		return 0, problem.New("run the command again to finish", "at least %s: %w", progress, err)
	case errors.Is(err, command.ErrNotJournaled):
		return 0, problem.New("check the journals with holdfast backup journals, and then run the command again", "%s: %w", progress, err)
	case applied == 0:
		progress = "nothing was changed"
	}
	if conflict {
		return 0, problem.New("inspect that change with holdfast kv history, and then run the command again",
			"%s: %w", progress, cliutil.Reword(err.Error(), cliutil.ErrCondition))
	}
	return 0, problem.New(cmp.Or(cliutil.Remedy(err), "correct the cause, and run the command again"), "%s: %w", progress, err)
}

func (f *planFlags) report(prefix string, source upload.Source, plan *upload.Plan) planReport {
	r := planReport{
		Prefix: prefix, DryRun: f.dryRun, Changes: make([]plannedChange, len(plan.Changes)), Unchanged: len(plan.Unchanged),
		Extra: orEmpty(plan.Extra), Locked: orEmpty(plan.Locked), Skipped: orEmpty(source.Skipped), Transactions: plan.Steps(),
	}
	for i, c := range plan.Changes {
		r.Changes[i] = plannedChange{Action: c.Action, Key: c.Key}
		if f.diff {
			r.Changes[i].Diff = diffValues(c)
		}
	}
	return r
}

// orEmpty returns a slice that is [] in JSON if it has no elements.
func orEmpty(names []string) []string { return append([]string{}, names...) }

// show prints the changes, and the notes about what is left out.
func (f *planFlags) show(cmd *cobra.Command, r planReport) error {
	notes := cmd.ErrOrStderr()
	if !f.conn.JSON {
		err := cliutil.Buffered(cmd.OutOrStdout(), func(w io.Writer) error {
			for _, c := range r.Changes {
				fmt.Fprintf(w, "%s %s\n", c.Action, c.Key)
				for line := range strings.Lines(c.Diff) {
					fmt.Fprintf(w, "    %s\n", cliutil.Printable(strings.TrimSuffix(line, "\n")))
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		if len(r.Skipped) > 0 {
			fmt.Fprintln(notes, describeSkipped(r.Skipped, "skipped "))
		}
		if len(r.Extra) > 0 {
			fmt.Fprintf(notes, "kept %s that --prune would delete: %s\n", units.Plural(len(r.Extra), "key"), cliutil.Some(r.Extra, cliutil.NamesShown))
		}
	}
	if len(r.Locked) > 0 {
		fmt.Fprintf(notes, "warning: locked keys are not deleted: %s\n", cliutil.Some(r.Locked, cliutil.NamesShown))
	}
	if r.Transactions > 1 && !f.atomic {
		fmt.Fprintf(notes, "warning: %s, so readers can see some changes before others\n", describeSteps(r))
	}
	return nil
}

func describeSkipped(names []string, before string) string {
	if len(names) == 0 {
		return ""
	}
	return before + cliutil.Printable(cliutil.Some(names, cliutil.NamesShown))
}

func describeSteps(r planReport) string {
	return fmt.Sprintf("the changes need %d transactions (each holds up to %d keys and %s of JSON)",
		r.Transactions, keysync.MaxTxnOps, units.Bytes(keysync.MaxTxnBytes))
}

func summarizePlan(r planReport, plan *upload.Plan) string {
	created, updated, deleted := plan.Count(keysync.Create), plan.Count(keysync.Update), plan.Count(keysync.Delete)
	switch {
	case len(r.Changes) == 0:
		return fmt.Sprintf("no changes, %d unchanged", r.Unchanged)
	case r.DryRun:
		return fmt.Sprintf("dry run: %d to create, %d to update, %d to delete, %d unchanged", created, updated, deleted, r.Unchanged)
	}
	return fmt.Sprintf("%d created, %d updated, %d deleted, %d unchanged, in %s at index %d",
		created, updated, deleted, r.Unchanged, units.Plural(r.Transactions, "transaction"), r.Index)
}

// diffValues returns the hunks of a unified diff between the old and the new value.
func diffValues(c keysync.Change) string {
	before, after := c.Old.Value, c.New.Value
	var flags string
	if c.Action == keysync.Update && c.Old.Flags != c.New.Flags {
		flags = fmt.Sprintf("flags %d -> %d\n", c.Old.Flags, c.New.Flags)
	}
	if c.Action == keysync.Update && c.Old.TTL != 0 {
		flags += fmt.Sprintf("TTL %v -> none\n", c.Old.TTL)
	}
	isBinary := func(b []byte) bool { return !utf8.Valid(b) || bytes.Contains(b, []byte{0}) }
	if isBinary(before) || isBinary(after) {
		return flags + fmt.Sprintf("binary value, %s -> %s\n", units.Bytes(uint64(len(before))), units.Bytes(uint64(len(after))))
	}
	// Most values have no final newline, so it is only mentioned if one side has it and the other does not.
	a, b := string(before), string(after)
	if !strings.HasSuffix(a, "\n") && !strings.HasSuffix(b, "\n") {
		a, b = endLine(a), endLine(b)
	}
	return flags + strings.TrimPrefix(udiff.Unified("", "", a, b), "--- \n+++ \n")
}

// endLine adds a newline to text that is not empty.
func endLine(text string) string {
	if text == "" {
		return ""
	}
	return text + "\n"
}
