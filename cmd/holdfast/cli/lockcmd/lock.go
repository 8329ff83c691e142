// Package lockcmd implements holdfast lock and session.
package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// lockKillAfter is how long the child command has to exit after the lock is lost, before it is
// killed.
const lockKillAfter = 5 * time.Second

// leftoverGrace is how long processes such as a logger have to exit by themselves after the child command.
const leftoverGrace = time.Second

// NewCommand returns the command "holdfast lock".
func NewCommand() *cobra.Command {
	var (
		conn  cliutil.Conn
		opts  client.LockOptions
		delay time.Duration
		leave bool
	)
	cmd := &cobra.Command{
		Use:   "lock [flags] KEY -- COMMAND [ARG]...",
		Short: "Run a command while holding a lock",
		Long: `Acquire the lock on KEY, run COMMAND, and release the lock. The key keeps its
value and flags. If the node is behind, COMMAND waits up to a minute for it, so
that reads there show the previous holder's writes.

If the lock is lost or holdfast receives a termination signal, COMMAND and its
child processes are asked to stop once: they get SIGTERM, unless that signal or
Ctrl-C has already reached them. Any that remain get SIGKILL 5 seconds after the
lock is lost or COMMAND exits, or on a second signal. After the loss of the lock,
a shorter --lock-delay shortens that time.

A process that has detached into its own session is a daemon, and stays. If
COMMAND exits and leaves other processes running, they are stopped in the same
way before the lock is released, which is a failure. If they need no lock, use
--leave-running.

A job that stays suspended (Ctrl-Z) for two thirds of --ttl, or for --lock-delay
(at least 1s), loses the lock, and COMMAND is killed before it can resume. On
systems other than Linux, Ctrl-Z is ignored.

If a node fails or is cut off, the command continues at the next address in
--http-addr. It warns while no node can confirm the lock.

COMMAND's environment has HOLDFAST_LOCK_KEY, HOLDFAST_LOCK_SESSION and
HOLDFAST_LOCK_FENCE. The last is a fencing token, which increases with each
holder even if the key is deleted. The protected resource can reject requests
with a lower number than the highest that it has seen.

Exit status: that of COMMAND, or 128 plus the signal number if a signal killed
it; 3 if the lock was lost; 4 if --try finds the lock held; 2 if COMMAND
succeeded but the cluster was unavailable for the release; 1 on other failures.`,
		Example: `  holdfast lock locks/migrate -- ./migrate.sh
  holdfast lock --try locks/report -- ./report.sh --daily`,
		Args: func(cmd *cobra.Command, args []string) error {
			if at := cmd.ArgsLenAtDash(); at != 1 || len(args) < 2 {
				return problem.New("usage: "+cmd.UseLine(), "%s needs a key, --, and a command", cmd.CommandPath())
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if opts.TTL < 0 || delay < 0 {
				return problem.New("use a duration such as 15s", "--ttl and --lock-delay must not be negative")
			}
			if opts.TTL == 0 { // the client would replace 0 with its default
				return problem.New("use a duration such as 15s", "--ttl 0 is not supported, because the lock would outlive this process")
			}
			if cmd.Flags().Changed("lock-delay") {
				opts.LockDelay = &delay
			}

			conn.OnHealth = follow.ReportLock(cmd.ErrOrStderr())
			c, err := conn.Open()
			if err != nil {
				return err
			}
			defer c.Close()
			var stopper stopper
			defer trapSignals(cmd, stopper.kill)()

			if err := checkPermanent(cmd, c, args[0]); err != nil {
				return cliutil.WithStatus(1, err)
			}

			host, _ := os.Hostname()
			opts.Name = fmt.Sprintf("holdfast lock by pid %d at %s", os.Getpid(), host)
			l, err := c.Lock(cmd.Context(), args[0], opts)
			if errors.Is(err, client.ErrLockHeld) {
				return cliutil.WithStatus(cliutil.ExitLockHeld, problem.New("try again later, or omit --try to wait",
					"the lock on %s %s", args[0], whyUnavailable(cmd.Context(), c, args[0])))
			}
			if err != nil {
				return cliutil.WithStatus(1, err) // other statuses are reserved for the child command
			}

			address, err := awaitReplica(cmd, c, l)
			if err != nil {
				_ = unlock(cmd, l) // otherwise the lock expires
				return cliutil.WithStatus(1, fmt.Errorf("the command was not started: %w", err))
			}
			return runLocked(cmd, l, job{
				line: args[1:], env: lockEnvironment(c, address), leaveRunning: leave, stopper: &stopper,
				suspension: maxSuspension(opts.TTL, delay), lostGrace: min(delay, lockKillAfter),
			})
		},
	}

	conn.Add(cmd)
	conn.AddReason(cmd)
	cmd.Flags().DurationVar(&opts.TTL, "ttl", 15*time.Second, "session TTL: the minimum time that the lock stays held if this process dies")
	cmd.Flags().DurationVar(&delay, "lock-delay", 15*time.Second, "time during which a lost lock cannot be acquired again")
	cmd.Flags().BoolVar(&opts.Try, "try", false, "exit instead of waiting if the lock is held")
	cmd.Flags().BoolVar(&leave, "leave-running", false, "let the background jobs that COMMAND leaves running continue without the lock")
	return cmd
}

// whyUnavailable completes the sentence "the lock on KEY ..." for a lock that was not granted.
func whyUnavailable(ctx context.Context, c *client.Client, key string) string {
	const held = "is held by another session"
	ctx, cancel := context.WithTimeout(ctx, cliutil.AdviceTimeout)
	defer cancel()
	rec, _, err := c.Get(ctx, key, client.Consistent())
	if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
		return held
	}
	if rec.Session == "" {
		if retained, _, _ := c.RetainedLocks(ctx, key, client.Consistent()); retained[key] != "" {
			return display.Retention(retained[key])
		}
		return "has no holder now, but is in its lock delay, is kept for the session that held it when the key was deleted, or is passing to another session"
	}
	s, _, err := c.Session(ctx, rec.Session)
	if err != nil || s.Name == "" {
		return held
	}
	return fmt.Sprintf("%s (%q)", held, s.Name)
}

// trapSignals catches the signals that would otherwise terminate this process and leave the child
// command running without the lock. The first signal cancels cmd's context, the second calls
// kill, and a third has its default effect. The caller must call stop.
func trapSignals(cmd *cobra.Command, kill func()) (stop func()) {
	proctree.Inherited() // A signal may arrive before the command is started.
	ctx, end := context.WithCancel(cmd.Context())
	cmd.SetContext(ctx)
	signals, done := make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(signals, cliutil.StopSignals(syscall.SIGQUIT, syscall.SIGALRM, syscall.SIGUSR1, syscall.SIGUSR2)...)
	go func() {
		if awaitSecondSignal(signals, done, end) {
			kill()
			signal.Stop(signals)
		}
	}()
	return func() {
		signal.Stop(signals)
		close(done)
		end()
	}
}

// awaitSecondSignal calls first when the first signal arrives, and returns true when a second one
// does. It returns false when done is closed. Signals within cliutil.DuplicateSignalWindow of the first do
// not count.
func awaitSecondSignal(signals <-chan os.Signal, done <-chan struct{}, first func()) bool {
	var at time.Time
	for {
		select {
		case <-done:
			return false
		case <-signals:
		}
		switch {
		case at.IsZero():
			at = time.Now()
			first()
		case time.Since(at) > cliutil.DuplicateSignalWindow:
			return true
		}
	}
}

// maxSuspension returns how long a command may stay suspended. After that, its lock counts as lost for lack
// of renewals, or may have a new holder because the session was destroyed.
func maxSuspension(ttl, lockDelay time.Duration) time.Duration {
	return min(ttl*2/3, max(lockDelay, time.Second))
}

// unlock releases l, even if the command has been interrupted.
func unlock(cmd *cobra.Command, l *client.Lock) error {
	// Unlocking takes a read and two writes, each of which may cross a long link.
	bounded, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), 3*client.DefaultTimeout)
	defer cancel()
	return l.Unlock(bounded)
}

// replicaWait limits how long other clients wait for a lock whose holder's node is behind.
const replicaWait = time.Minute

// awaitReplica waits until c's node has applied the acquisition of l. Until then, the command's reads at
// that node could miss the writes of the previous holder. It returns the node's address if it has caught up.
func awaitReplica(cmd *cobra.Command, c *client.Client, l *client.Lock) (address string, err error) {
	const hazard = "has not caught up with the lock, so reads there may miss the writes of the previous holder"
	backoff := retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}
	for began, noted := time.Now(), false; ; {
		_, meta, err := c.Get(cmd.Context(), l.Key, client.Stale())
		switch {
		case cmd.Context().Err() != nil || l.Context().Err() != nil:
			return "", errors.Join(context.Cause(cmd.Context()), context.Cause(l.Context()))
		case err != nil && !errors.Is(err, command.ErrKeyNotFound):
			if !cliutil.IsUnreadable(err) {
				cliutil.Warnf(cmd, "cannot check whether the node has the writes of the previous holder, so read with --consistent: %v", err)
			}
			return "", nil
		case max(meta.Index, meta.Applied) >= l.Fence:
			return meta.Address, nil
		case time.Since(began) > replicaWait:
			return "", problem.New("use another node", "%s %s", meta.Address, hazard)
		case time.Since(began) > time.Second && !noted:
			noted = true
			cmd.PrintErrf("note: waiting, because %s %s\n", meta.Address, hazard)
		}
		backoff.Wait(cmd.Context())
	}
}

// lockEnvironment returns the variables that make a lock's command use the keys of the same site as c, and
// try the node at address first.
func lockEnvironment(c *client.Client, address string) (env []string) {
	if site := c.RootSite(); site != "" {
		env = append(env, cliutil.EnvName("root-site")+"="+site)
	}
	name := cliutil.EnvName("http-addr")
	all := strings.Split(os.Getenv(name), ",")
	if i := slices.IndexFunc(all, func(a string) bool { return path.Base(strings.TrimSpace(a)) == path.Base(address) }); i > 0 && address != "" {
		env = append(env, name+"="+strings.Join(slices.Concat(all[i:], all[:i]), ","))
	}
	return env
}

// checkPermanent objects to locking a key that has a TTL. It leaves reporting a failed request to the lock.
func checkPermanent(cmd *cobra.Command, c *client.Client, key string) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), cliutil.LookupTimeout)
	defer cancel()
	for _, mode := range []client.ReadOption{client.Stale(), client.Consistent()} { // only an objection needs the leader
		if r, _, _ := c.Get(ctx, key, mode); r.TTL == 0 {
			return nil
		}
	}
	return problem.New("use separate keys for the lock and for the value that expires",
		"%s would have both a lock and a TTL, and its expiry would interrupt the lock's holder", key)
}
