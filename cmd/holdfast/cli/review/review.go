// Package review shows the effects of a command, and decides once whether the command continues.
package review

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// Run makes a change that consists of one request. It calls change for a dry run, confirms the plan, and
// calls it again unless the command has --dry-run. See Confirm for the argument action.
func Run(cmd *cobra.Command, action string, change func(context.Context) error) error {
	plan, err := client.DryRun(cmd.Context(), change)
	if err != nil {
		return err
	}
	ctx, err := Confirm(cmd, plan, action)
	if err != nil || cliutil.AllSet(cmd, "dry-run") {
		return err
	}
	return change(ctx)
}

// Confirm shows the effects that the flags do not accept. It asks on a terminal, and otherwise refuses. A dry run
// only shows them. The returned context tells the server which effects were accepted.
//
// An action, such as "delete the role x", needs --yes or an answer even without effects. It may be empty.
func Confirm(cmd *cobra.Command, plan command.Plan, action string) (context.Context, error) {
	if plan.Unchecked != "" {
		cliutil.Warner(cmd)("could not check all effects: " + plan.Unchecked)
	}
	for _, note := range plan.Notes {
		cmd.PrintErrln("note:", cliutil.Printable(note))
	}
	allowed := Allowed(cmd)
	open := plan
	open.Effects = slices.DeleteFunc(slices.Clone(plan.Effects), func(e command.Effect) bool { return allowed.Has(e.Kind) })
	if err := decide(cmd, open, action); err != nil {
		return nil, err
	}
	return client.AllowEffects(cmd.Context(), allowed.With(plan.Kinds()...)...), nil
}

// decide returns nil if the command may continue despite the effects of open.
func decide(cmd *cobra.Command, open command.Plan, action string) error {
	needsYes := action != "" && !cliutil.AllSet(cmd, "yes")
	switch {
	case cliutil.AllSet(cmd, "dry-run"):
		show(cmd, open)
		return nil
	case len(open.Effects) > 0 && cliutil.Attended(cmd):
		show(cmd, open)
		if action == "" {
			action = "continue"
		}
		if cliutil.Confirm(cmd, false, action) != nil {
			return &cliutil.Refusal{Command: commandLine(cmd, open, false)}
		}
		return nil
	case len(open.Effects) > 0:
		return &cliutil.Refusal{Effects: open.Effects, Command: commandLine(cmd, open, needsYes)}
	}
	return cliutil.Confirm(cmd, !needsYes, action)
}

func show(cmd *cobra.Command, plan command.Plan) {
	for _, e := range plan.Effects {
		cmd.PrintErrln("effect:", cliutil.Printable(e.String()))
	}
}

// commandLine returns the user's command with the flags that accept the plan.
func commandLine(cmd *cobra.Command, plan command.Plan, needsYes bool) string {
	words := cliutil.TypedWords(cmd)
	flags := []string{"--allow", plan.Kinds().String()}
	if needsYes {
		flags = append(flags, "--yes")
	}
	end := slices.Index(words, "--")
	if end < 0 {
		end = len(words)
	}
	return "holdfast " + strings.Join(slices.Insert(words, end, flags...), " ")
}
