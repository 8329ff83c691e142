// Package review shows the effects of a command, and decides once whether the command continues.
package review

import (
	"context"
	"errors"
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
	plan, err := Check(cmd, change)
	if err != nil {
		return err
	}
	ctx, err := Confirm(cmd, plan, action)
	if err != nil || cliutil.AllSet(cmd, "dry-run") {
		return err
	}
	return change(ctx)
}

// Check returns the plan of a change, as client.DryRun does. With --dry-run, it continues despite problems.
func Check(cmd *cobra.Command, change func(context.Context) error) (command.Plan, error) {
	plan, err := client.DryRun(cmd.Context(), change)
	if len(plan.Problems) == 0 || !cliutil.AllSet(cmd, "dry-run") {
		return plan, err
	}
	NoteProblems(cmd, plan)
	return plan, nil
}

// NoteProblems makes a dry run fail at its end with the problems of plan. A real run meets them by itself.
func NoteProblems(cmd *cobra.Command, plan command.Plan) {
	for _, p := range plan.Problems {
		if p.Code != command.ErrForbidden.Code || !onlyCompares(cmd) {
			_ = cliutil.Doubt(cmd, &client.Error{Code: p.Code, Message: p.Message, Hint: p.Hint})
		}
	}
}

// onlyCompares reports whether a dry run asks for differences. It then needs neither the right to write nor --allow.
func onlyCompares(cmd *cobra.Command) bool { return cliutil.AllSet(cmd, "dry-run", "exit-code") }

// AsRefusal converts the server's 409 unconfirmed into a cliutil.Refusal, which prints the command line with --allow.
// It returns other errors unchanged.
func AsRefusal(cmd *cobra.Command, err error) error {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || e.Code != "unconfirmed" || e.Plan == nil || err != error(e) {
		return err
	}
	return &cliutil.Refusal{Effects: e.Plan.Effects, Command: commandLine(cmd, *e.Plan, false)}
}

// Confirm shows the effects that the flags do not accept. It asks on a terminal, and otherwise refuses, as a dry run
// does at its end. The returned context tells the server which effects were accepted.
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
	dryRun := cliutil.AllSet(cmd, "dry-run")
	needsYes := action != "" && !cliutil.AllSet(cmd, "yes") && !dryRun
	switch {
	case onlyCompares(cmd):
		show(cmd, open)
		return nil
	case len(open.Effects) > 0 && cliutil.Attended(cmd) && !dryRun:
		show(cmd, open)
		if action == "" {
			action = "continue"
		}
		if cliutil.Confirm(cmd, false, action) != nil {
			return &cliutil.Refusal{Command: commandLine(cmd, open, false)}
		}
		return nil
	case len(open.Effects) > 0:
		return cliutil.Doubt(cmd, &cliutil.Refusal{Effects: open.Effects, Command: commandLine(cmd, open, needsYes)})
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
