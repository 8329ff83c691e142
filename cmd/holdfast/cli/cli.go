// Package cli assembles the holdfast command line. It has the root command, help and completion, and
// the handling of flags that applies to every command.
//
// Each group of commands is a package below this one: doctor, and those whose names end in "cmd". Only
// two groups import another: restorecmd builds on
// backupcmd, and doctor reads the settings of agentcmd. The groups share these packages, each of which
// imports only those listed before it:
//
//	cliutil      connections, settings, files, confirmations and exit statuses
//	display      tables, times and the JSON form of keys
//	proctree     the descendants of this process
//	follow       warnings of commands that keep running
//	review       the effects of a change, and their confirmation
//	consistency  flags for stale reads and awaited writes
//	undohint     the command line that undoes a bulk write
//
// Package clitest is the harness for their tests.
package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// Main runs the command in os.Args and returns its exit status.
func Main() int {
	if os.Args[0] == proctree.WatchdogName {
		return proctree.RunWatchdog()
	}
	if zone, err := units.LocalZone(); err == nil { // otherwise warnAboutZone reports the error
		time.Local = zone
	}
	ctx, stop := signal.NotifyContext(context.Background(), cliutil.StopSignals()...)
	// The first signal requests a clean shutdown. After that the handler is removed, so a second
	// signal terminates the process.
	context.AfterFunc(ctx, func() { time.AfterFunc(cliutil.DuplicateSignalWindow, stop) })
	return Execute(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, agentcmd.WithTimerSlack(agentcmd.Run))
}

// Execute runs one command line and returns its exit status. It prints a failure to errs as one
// line with the cause and the remedy, or as a JSON object with --json. A dry run may have several.
func Execute(ctx context.Context, args []string, in io.Reader, out, errs io.Writer, run agentcmd.Runner) int {
	// All output is escaped, because any message may quote a user's text. See cliutil.DataOutput
	// for the exception.
	safeOut, safeErrs := termsafe.NewWriter(out), termsafe.NewWriter(errs)
	defer func() { _, _ = safeOut.Flush(), safeErrs.Flush() }()
	out, errs = safeOut, safeErrs
	root := newRoot(run)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errs)
	addBuiltins(root)
	var doubts []error
	cmd, normalized, err := normalizeArgs(root, args)
	if err == nil {
		ctx = context.WithValue(ctx, cliutil.DoubtsKey{}, &doubts)
		acceptYes(cmd)
		parseNumbersAsDecimal(cmd)
		recordRepeats(cmd)
		root.SetArgs(append([]string{}, normalized...)) // cobra would replace nil with os.Args
		cmd, err = root.ExecuteContextC(context.WithValue(ctx, cliutil.ArgsKey{}, slices.Clone(args)))
	}
	if err != nil {
		doubts = append(doubts, err)
	}
	for _, err := range doubts {
		report(cmd, args, errs, err)
	}
	if len(doubts) == 0 {
		return 0
	}
	return cliutil.ExitStatus(doubts[0])
}

// report prints a failure.
func report(cmd *cobra.Command, args []string, errs io.Writer, err error) {
	if errors.Is(err, cliutil.ErrNo) {
		return
	}
	if cmd != nil && cmd.Name() == "agent" {
		err = agentcmd.ReportFailure(err)
	}
	err = review.AsRefusal(cmd, consistency.SuggestStale(cmd, err))
	if wantsJSON(cmd, args) {
		_ = json.NewEncoder(errs).Encode(cliutil.NewErrorReport(err))
	} else {
		if refusal, ok := errors.AsType[*cliutil.Refusal](err); ok {
			for _, e := range refusal.Effects {
				_, _ = fmt.Fprintln(errs, "effect:", cliutil.Printable(e.String()))
			}
		}
		_, _ = fmt.Fprintln(errs, "holdfast:", withoutProgramName(cliutil.Explain(err)))
	}
}

// withoutProgramName removes "holdfast" from the start of a message about a command, because the
// line that reports an error already starts with it.
func withoutProgramName(message string) string {
	if rest, ok := strings.CutPrefix(message, "holdfast has no "); ok {
		return "there is no " + rest
	}
	return strings.TrimPrefix(message, "holdfast ")
}

// wantsJSON reports whether errors should be printed as JSON. It also works if the command line is
// so malformed that its flags were not parsed.
func wantsJSON(cmd *cobra.Command, args []string) bool {
	own := cmd.Flags().Lookup("json")
	if own == nil && !cmd.HasSubCommands() {
		return false // the command has no --json flag
	}
	for _, f := range []*pflag.Flag{own, cmd.Root().Flags().Lookup("json")} {
		if f != nil && f.Changed {
			return f.Value.String() == "true"
		}
	}
	if at := slices.Index(args, "--"); at >= 0 {
		args = args[:at]
	}
	byVariable, _ := strconv.ParseBool(os.Getenv(cliutil.EnvName("json")))
	return byVariable || slices.Contains(args, "--json")
}
