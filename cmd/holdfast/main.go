// Command holdfast is the whole of Holdfast: the server (agent), a cluster of
// five on one machine to try it on (dev), and the command line.
package main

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
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/util/termsafe"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

func main() {
	if zone, err := units.LocalZone(); err == nil { // otherwise warnAboutZone reports the error
		time.Local = zone
	}
	ctx, stop := signal.NotifyContext(context.Background(), endings()...)
	// The first signal asks for a clean end, the second one enforces it.
	context.AfterFunc(ctx, func() { time.AfterFunc(sameSignal, stop) })
	os.Exit(execute(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr, withTimerSlack(runAgent)))
}

// sameSignal is how soon after a signal another one is the same: timeout(1) sends it to the process, and
// to its group.
const sameSignal = 100 * time.Millisecond

// endings are the signals that ask a program to end, and more.
func endings(more ...os.Signal) []os.Signal {
	signals := append(more, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // as nohup does
		signals = append(signals, syscall.SIGHUP)
	}
	return signals
}

// runner is what turns a checked configuration into a running node, until ctx
// ends. It returns nil after a clean stop.
type runner func(ctx context.Context, cfg agentConfig) error

// execute runs one command line and returns its exit status. A failure is one
// line on stderr that names the cause and the remedy, or with --json an object.
func execute(ctx context.Context, args []string, in io.Reader, out, errs io.Writer, run runner) int {
	// All output is escaped, because any message may quote a user's text. See dataOutput for the exception.
	safeOut, safeErrs := termsafe.NewWriter(out), termsafe.NewWriter(errs)
	defer func() { _, _ = safeOut.Flush(), safeErrs.Flush() }()
	out, errs = safeOut, safeErrs
	root := newRoot(run)
	root.SetArgs(args)
	root.SetIn(in)
	root.SetOut(out)
	root.SetErr(errs)
	cmd, err := root, longWithOneDash(root, args)
	if err == nil {
		cmd, err = root.ExecuteContextC(context.WithValue(ctx, argumentsKey{}, args))
	}
	if err == nil {
		return 0
	}
	if errors.Is(err, errNo) {
		return 1
	}
	if wantsJSON(cmd, args) {
		_ = json.NewEncoder(errs).Encode(reportOf(err))
	} else {
		_, _ = fmt.Fprintln(errs, "holdfast:", explain(err))
	}
	return exitStatus(err)
}

// errNo ends a command whose answer was "no", and is printed.
var errNo = errors.New("no")

// wantsJSON reports whether failures are to be objects: also when the command line is so wrong that its
// flags were not taken in.
func wantsJSON(cmd *cobra.Command, args []string) bool {
	own := cmd.Flags().Lookup("json")
	if own == nil && !cmd.HasSubCommands() {
		return false // it has no such flag
	}
	for _, f := range []*pflag.Flag{own, cmd.Root().Flags().Lookup("json")} {
		if f != nil && f.Changed {
			return f.Value.String() == "true"
		}
	}
	if at := slices.Index(args, "--"); at >= 0 {
		args = args[:at]
	}
	byVariable, _ := strconv.ParseBool(os.Getenv(envName("json")))
	return byVariable || slices.Contains(args, "--json")
}
