package filescmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/aymanbagabas/go-udiff"
	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/keysync"
	"github.com/holdfast-db/holdfast/feature/delivery/upload"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// planFlags are the flags of the commands that make a prefix equal to local files.
type planFlags struct {
	conn                        cliutil.Conn
	waits                       consistency.WaitFlags
	dryRun, diff, exitCode, all bool
	prune, allowEmpty, yes      bool
	cas                         uint64
}

func (f *planFlags) add(cmd *cobra.Command, source string) {
	f.conn.Add(cmd)
	f.conn.AddReason(cmd)
	f.waits.Add(cmd)
	fs := cmd.Flags()
	fs.BoolVar(&f.dryRun, "dry-run", false, "show the changes and the revision of PREFIX, and change nothing")
	fs.BoolVar(&f.exitCode, "exit-code", false, fmt.Sprintf("exit with status %d if --dry-run finds any changes", cliutil.ExitDrift))
	fs.Uint64Var(&f.cas, "cas", 0, "change nothing if PREFIX has changed since this `revision`, which --dry-run prints")
	fs.BoolVar(&f.diff, "diff", false, "also show how the values differ, which may reveal secrets")
	fs.BoolVar(&f.prune, "prune", false, "delete the keys under PREFIX that are not in the "+source)
	fs.BoolVar(&f.allowEmpty, "allow-empty", false, "accept an empty "+source+" or entry, although it erases the stored values, or an empty segment in PREFIX")
	fs.BoolVar(&f.all, "all", false, allHelp)
	fs.BoolVar(&f.yes, "yes", false, "skip the confirmation prompt of --prune")
	review.AddFlags(cmd)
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
	Transactions int      // 1, or 0 if there are no changes
	Index        uint64   `json:",omitempty"`
	Revision     uint64   `json:",omitempty"` // of the prefix, in a dry run
}

type plannedChange struct {
	Action keysync.Action
	Key    string
	Diff   string `json:",omitempty"`
}

// check rejects flags that would have no effect, and returns the options for the write.
func (f *planFlags) check(cmd *cobra.Command) ([]client.WriteOption, error) {
	if f.exitCode && !f.dryRun {
		return nil, problem.New("add --dry-run, or remove the flag", "--exit-code only applies to --dry-run")
	}
	return f.waits.Options(cmd)
}

// run compares the source with its prefix, shows the difference, and applies it.
func (f *planFlags) run(cmd *cobra.Command, source upload.Source) error {
	prefix := source.Prefix
	opts, err := f.check(cmd)
	if err != nil {
		return err
	}
	if len(source.Records) == 0 && !f.allowEmpty {
		return problem.New("check the path, or add --allow-empty", "%s contains nothing to store%s", source.Name, describeSkipped(source.Skipped, "; skipped "))
	}
	if cliutil.HasEmptySegment(prefix) {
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
	plan, listing, err := f.plan(cmd, c, source)
	if err != nil {
		return err
	}

	report := f.report(prefix, source, plan)
	if err := f.show(cmd, report); err != nil {
		return err
	}

	if source.IsDocument() {
		warnOfValueSchemas(cmd, c, source)
	}
	ctx, err := f.confirm(cmd, c, source, plan)
	if err != nil {
		return err
	}
	if f.dryRun {
		report.Revision = reviewedRevision(cmd.Context(), c, prefix, listing)
	}
	if err = plan.CheckSize(); err != nil {
		err = cliutil.Doubt(cmd, problem.New("deploy to narrower prefixes, or write the keys in several revisions with holdfast kv import, which also reads a directory",
			"nothing was changed, because %w", err))
	} else if f.dryRun {
		err = try(cmd, plan, opts)
	} else if report.Index, err = f.apply(ctx, cmd, c, source, plan, opts); err == nil {
		err = consistency.AwaitRequired(cmd.Context(), cmd, c, prefix, report.Index)
	}
	if err != nil {
		return err
	}
	if err := f.conn.Line(cmd, report, "%s", summarizePlan(report, plan)); err != nil || !f.exitCode || len(plan.Changes) == 0 {
		return err
	}
	return cliutil.WithStatus(cliutil.ExitDrift, cliutil.ErrNo)
}

// plan lists the prefix and compares it with the source. It also returns the metadata of the listing.
func (f *planFlags) plan(cmd *cobra.Command, c *client.Client, source upload.Source) (*upload.Plan, client.Meta, error) {
	listed, meta, err := c.List(cmd.Context(), source.Prefix, client.Consistent(), client.IgnoreHidden(source.Patterns()...))
	if err == nil {
		err = f.checkListing(cmd, source, listed, meta)
	}
	if err != nil {
		return nil, meta, err
	}
	o := upload.Options{Prune: f.prune, AllowEmpty: f.allowEmpty}
	if cmd.Flags().Changed("cas") {
		o.CAS = &f.cas
	}
	plan, err := upload.NewPlan(cmd.Context(), c, source, listed, meta, o)
	if errors.Is(err, client.ErrPrefixChanged) {
		err = f.prefixChanged(cmd, source.Prefix)
	}
	return plan, meta, err
}

// checkListing returns an error if the listing is no basis for a plan.
func (f *planFlags) checkListing(cmd *cobra.Command, source upload.Source, listed []command.Record, meta client.Meta) error {
	prefix := source.Prefix
	hidden := hidesKeys(f.conn, meta)
	if hidden && source.IsDocument() {
		return problem.New("set --token to a token that can, or load the values under a longer prefix",
			"%s needs to read all keys under %q, and the token cannot", cmd.CommandPath(), cmp.Or(prefix, "/"))
	}
	if err := checkVisible(cmd, prefix, hidden, f.prune); err != nil {
		return err
	}
	return checkExcludes(cmd, source.Filter.Exclude, source.Name, prefix, slices.Values(listed))
}

// confirm reviews the effects of the plan.
func (f *planFlags) confirm(cmd *cobra.Command, c *client.Client, source upload.Source, plan *upload.Plan) (context.Context, error) {
	effects, err := plan.Effects(cmd.Context())
	if err != nil {
		return nil, err
	}
	secrets := review.Secrets{Client: c}
	for _, change := range plan.Changes {
		secrets.Add(cmd.Context(), change.Key, change.New.Value, change.Old.Value)
	}
	effects.Merge(secrets.Effects(cmd.Context(), source.Prefix))
	if !slices.ContainsFunc(source.Records, document.HasValue) { // Only then does --allow-empty state the deletions.
		review.AcceptWith(cmd, "allow-empty", command.EffectMassDelete)
	}
	var action string
	if n := plan.Count(keysync.Delete); f.prune && n > 0 && cliutil.MustConfirm(cmd, f.yes) {
		action = "apply these changes, and delete " + units.Plural(n, "key")
	}
	return review.Confirm(cmd, effects, action)
}

// hidesKeys reports whether ACLs may have hidden keys from the listing that returned meta. A node does not tell
// a client without a token that it has filtered a response, so the rules decide for such a client.
func hidesKeys(conn cliutil.Conn, meta client.Meta) bool {
	return meta.Filtered || (meta.Restricted() && !conn.Authenticates())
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

func (f *planFlags) report(prefix string, source upload.Source, plan *upload.Plan) planReport {
	r := planReport{
		Prefix: prefix, DryRun: f.dryRun, Changes: make([]plannedChange, len(plan.Changes)), Unchanged: len(plan.Unchanged),
		Extra: orEmpty(plan.Extra), Locked: orEmpty(plan.Locked), Skipped: orEmpty(source.Skipped), Transactions: min(len(plan.Changes), 1),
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
			for _, key := range r.Locked {
				fmt.Fprintf(w, "keep %s (locked)\n", key)
			}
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
	return nil
}

func describeSkipped(names []string, before string) string {
	if len(names) == 0 {
		return ""
	}
	return before + cliutil.Printable(cliutil.Some(names, cliutil.NamesShown))
}

func summarizePlan(r planReport, plan *upload.Plan) string {
	created, updated, deleted := plan.Count(keysync.Create), plan.Count(keysync.Update), plan.Count(keysync.Delete)
	switch {
	case r.DryRun && len(r.Changes) == 0:
		return fmt.Sprintf("no changes, %d unchanged, at revision %d", r.Unchanged, r.Revision)
	case r.DryRun:
		return fmt.Sprintf("dry run: %d to create, %d to update, %d to delete, %d unchanged, at revision %d",
			created, updated, deleted, r.Unchanged, r.Revision)
	case len(r.Changes) == 0:
		return fmt.Sprintf("no changes, %d unchanged", r.Unchanged)
	}
	return fmt.Sprintf("%d created, %d updated, %d deleted, %d unchanged, in 1 transaction at index %d", created, updated, deleted, r.Unchanged, r.Index)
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
