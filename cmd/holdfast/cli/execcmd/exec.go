// Package execcmd implements holdfast exec, which runs a command with keys in its environment.
package execcmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// The exit statuses of exec itself, which are those of env(1).
const (
	execFailed    = 125
	execCannotRun = 126
	execNotFound  = 127
)

// execFlags are the flags of exec.
type execFlags struct {
	envFlags
	hooks               hooks.Hooks
	restart             bool
	signal              string
	debounce, killAfter time.Duration
	timeout, maxStale   time.Duration
}

// NewCommand returns the command "holdfast exec".
func NewCommand() *cobra.Command {
	var (
		conn  cliutil.Conn
		flags execFlags
	)
	cmd := &cobra.Command{
		Use:   "exec --prefix PREFIX [flags] -- COMMAND [ARG]...",
		Short: "Run a command with keys as its environment",
		Long: `Run COMMAND with an environment variable for each key under PREFIX. With
--prefix app/, the key app/db/max-conns becomes DB_MAX_CONNS. Keys override
inherited variables, and a later --prefix overrides an earlier one. COMMAND does
not inherit the ACL token. Keys cannot set variables such as PATH or LD_PRELOAD
unless --allow names them.

With --restart, COMMAND is restarted when its variables change. With --signal,
it gets a signal instead. A signal cannot change the environment of a running
process, so COMMAND must then read the new values from Holdfast itself. COMMAND
keeps running while the cluster is unreachable.

With --restart and --health, COMMAND gets its last good variables back if it
becomes unhealthy or exits after a change. With --restart or --signal, the result
of each change is reported to the cluster.

` + follow.Help + `

Exit status: that of COMMAND, or 128 plus the signal number if a signal killed
it; 125 if the keys cannot be read or used; 126 if COMMAND cannot be run; 127 if
it is not found; 1 if the command line is invalid.`,
		Example: `  holdfast exec --prefix app/ -- ./server

  # Override shared settings, and restart the server when a setting changes
  holdfast exec --prefix shared/ --prefix app/ --restart -- ./server`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() != 0 || len(args) == 0 {
				return problem.New("usage: "+cmd.UseLine(), "%s needs -- and a command after its flags", cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error { return runExec(cmd, &conn, &flags, args) },
	}
	conn.Add(cmd)
	flags.envFlags.add(cmd)
	flags.hooks.AddHealthFlags(cmd)
	set := cmd.Flags()
	set.BoolVar(&flags.restart, "restart", false, "restart the command when its variables change")
	set.StringVar(&flags.signal, "signal", "", "`name` of a signal, such as HUP, to send to the command when its variables change")
	set.DurationVar(&flags.debounce, "debounce", time.Second, "time without further changes before a restart or signal")
	set.DurationVar(&flags.killAfter, "kill-after", 10*time.Second, "time that the command has to exit after SIGTERM, before it gets SIGKILL")
	set.DurationVar(&flags.timeout, "timeout", follow.StartTimeout, "maximum time to wait for the cluster at the start; 0 means no limit")
	set.DurationVar(&flags.maxStale, "max-stale", 0, "maximum staleness of the keys at the start (default: no limit)")
	return cmd
}

func (f *execFlags) follows() bool { return f.restart || f.signal != "" }

// validate checks the flags, and returns the signal that --signal names, or 0.
func (f *execFlags) validate(cmd *cobra.Command) (syscall.Signal, error) {
	given := cmd.Flags().Changed
	sig := unix.SignalNum("SIG" + strings.TrimPrefix(strings.ToUpper(f.signal), "SIG"))
	switch {
	case f.restart && f.signal != "":
		return 0, problem.New("remove one of them", "--restart cannot be used with --signal")
	case f.hooks.HasHealth() && !f.restart:
		return 0, problem.New("use --restart, or remove --health", "--health needs --restart, because only a restart can restore the last good variables")
	case f.signal != "" && sig == 0:
		return 0, problem.New("use a name such as HUP or USR1", "--signal %q is not the name of a signal", f.signal)
	case !f.follows() && (given("debounce") || given("kill-after")):
		return 0, problem.New("add one of them, or remove the flag", "--debounce and --kill-after only apply to --restart and --signal")
	case min(f.debounce, f.killAfter, f.timeout) < 0:
		return 0, problem.New("use a duration such as 5s", "--debounce, --kill-after and --timeout must not be negative")
	case given("max-stale") && f.maxStale <= 0:
		return 0, problem.New("use a duration such as 5s", "--max-stale must be positive, not %v", f.maxStale)
	}
	return sig, cmp.Or(f.hooks.Validate(cmd, false), f.envFlags.validate())
}

func runExec(cmd *cobra.Command, conn *cliutil.Conn, flags *execFlags, line []string) error {
	sig, err := flags.validate(cmd)
	if err != nil {
		return err
	}
	if slices.Contains(flags.prefixes, "") && !flags.all {
		return problem.New("check for an unset shell variable, or confirm with --all", `the prefix "/" selects every key`)
	}
	path, err := findCommand(line[0])
	if err != nil {
		return err
	}

	source := &envSource{needsLeader: conn.AuthMethod != "" && conn.FallbackTokenFile == "", flags: flags, line: line, log: cmd.ErrOrStderr()}
	source.warnings = follow.RetryWarner{Output: source.log, Prefix: "the command keeps running, and a change is not applied: "}
	conn.OnHealth = source.warnings.ReportKeys
	c, err := conn.Open()
	if err != nil {
		return cliutil.WithStatus(execFailed, err)
	}
	defer c.Close()

	token, err := conn.Secret()
	if err == nil && flags.passToken {
		token, err = c.Secret(cmd.Context()) // logs in if necessary
	}
	if err != nil {
		return cliutil.WithStatus(execFailed, err)
	}
	source.c, source.inherited = c, flags.inherit(os.Environ(), token)
	defer source.close()

	source.confirmer = hooks.Confirmer{Required: flags.hooks.Any()}
	env, err := source.open(cmd.Context())
	var versions *versions
	if flags.follows() {
		flags.hooks.Inherit(token, source.log)
		reporter := hooks.NewReporter(cmd.Context(), c.Report, subject(line, flags.prefixes), true)
		defer reporter.Close()
		versions = newVersions(&flags.hooks, reporter, source.log)
		defer versions.close()
		err = versions.begin(cmd.Context(), source, change{env, source.indexes, source.layers, err})
	}
	if err != nil {
		return cliutil.WithStatus(execFailed, err)
	}

	for _, status := range source.mirrors {
		status.WarnIfPartial(cmd, *conn, c)
	}

	if !flags.follows() {
		if token == "" && conn.AuthMethod != "" {
			source.close()                 // or its caches would log in again
			_, _ = c.Logout(cmd.Context()) // if this fails, the token expires
		}
		// With nothing left to do, this process becomes the command. Signals, the terminal and the
		// exit status then work exactly as they do without holdfast.
		return cannotRun(line[0], syscall.Exec(path, line, env))
	}

	// A signal such as SIGHUP cancels cmd's context, but the command may well survive it.
	ctx, stop := context.WithCancel(context.WithoutCancel(cmd.Context()))
	updates, done := make(chan change), make(chan struct{})
	go func() {
		defer close(done)
		source.follow(ctx, updates, versions.retry)
	}()
	defer func() { stop(); <-done }()
	s := supervisor{line: line, versions: versions, onChange: sig, killAfter: flags.killAfter, log: cmd.ErrOrStderr()}
	return s.run(cmd.Context(), updates)
}

// subject identifies a command among those of its host. Its arguments may hold secrets, so it has only their checksum.
func subject(line, prefixes []string) string {
	return fmt.Sprintf("exec %s %.4x", line[0], sha256.Sum256(fmt.Appendf(nil, "%q %q", line, prefixes)))
}

// findCommand returns the path of a program. It searches the PATH of this process, which keys cannot
// change.
func findCommand(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err != nil {
		return "", cannotRun(name, err)
	}
	return path, nil
}

// cannotRun returns the error, with its exit status, for a program that did not start.
func cannotRun(name string, err error) error {
	if _, lookErr := exec.LookPath(name); lookErr == nil && errors.Is(err, fs.ErrNotExist) {
		return cliutil.WithStatus(execCannotRun, problem.New("check its #! line, or the system that it was built for",
			"cannot run %s: its interpreter was not found", name))
	}
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, exec.ErrNotFound) {
		return cliutil.WithStatus(execNotFound, problem.New("check the name of the command", "cannot run the command: %s was not found", name))
	}
	return cliutil.WithStatus(execCannotRun, problem.New("check that it is an executable file", "cannot run %s: %w", name, err))
}
