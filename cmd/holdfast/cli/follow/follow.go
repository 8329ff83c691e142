// Package follow holds the timeouts and warnings of the commands that keep running to follow keys or a
// lock.
package follow

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Help is the part of the help that all commands that follow keys share.
const Help = `If the node is cut off from the leader, the command moves to a fresher address
in --http-addr. If there is none, it uses the node's replica and warns on
standard error.`

// ReportKeys returns the client.Config.OnHealth of a command that follows keys.
func ReportKeys(w io.Writer) func(client.FollowerHealth) {
	return reportHealth(w, "changes of the keys cannot be followed", "the keys are up to date again")
}

// ReportLock returns the client.Config.OnHealth of a command that holds a lock or waits for one.
func ReportLock(w io.Writer) func(client.FollowerHealth) {
	return reportHealth(w, "the lock cannot be confirmed", "the lock is confirmed again")
}

// reportHealth returns a function that prints one line for each change of health.
func reportHealth(w io.Writer, failing, recovered string) func(client.FollowerHealth) {
	return func(h client.FollowerHealth) {
		switch {
		case errors.Is(h.Err, command.ErrForbidden):
			fmt.Fprintf(w, "warning: %s, because access is denied: %s\n", failing, cliutil.Explain(h.Err))
		case h.Err != nil:
			fmt.Fprintf(w, "warning: waiting for the cluster, because %s: %s\n", failing, cliutil.Explain(h.Err))
		case h.Stale:
			fmt.Fprintf(w, "warning: the keys may be out of date (%s), because node %s at %s is cut off from the leader, behind it, or paused\n",
				display.Age(h.Meta), h.Meta.Node, h.Meta.Address)
			if h.OtherCluster != "" {
				fmt.Fprintf(w, "warning: skipping %s, where another cluster responds; check --http-addr\n", h.OtherCluster)
			}
		default:
			fmt.Fprintln(w, "holdfast:", recovered)
		}
	}
}

// RetryWarner reports the failures of a step that a command keeps retrying, once for each cause.
type RetryWarner struct {
	Output io.Writer
	Prefix string

	mu           sync.Mutex
	last         string // the cause of the last warning; guarded by mu
	failing      bool   // guarded by mu
	owesRecovery bool   // ReportKeys has held back its report of a recovery; guarded by mu
}

// Warn prints err, unless the last warning had the same cause. The text of an outage changes with its
// duration and with the node that responds, so only its code counts, and the remedy if no node responds.
func (r *RetryWarner) Warn(err error) {
	text := cliutil.Explain(err)
	cause := text
	if cliutil.IsUnavailable(err) {
		cause = cliutil.ErrorCode(err)
	}
	if cause == cliutil.CodeUnreachable {
		cause = cliutil.Remedy(err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if cause != r.last {
		fmt.Fprintf(r.Output, "warning: %s%s\n", r.Prefix, text)
	}
	r.last, r.failing = cause, true
}

// Succeeded makes the next failure print a warning again.
func (r *RetryWarner) Succeeded() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.owesRecovery {
		ReportKeys(r.Output)(client.FollowerHealth{})
	}
	r.last, r.failing, r.owesRecovery = "", false, false
}

// ReportKeys is like the function of that name. While the step fails, the recovery of a node does not make the
// output current, so the report waits for the step, and the step's warning is repeated.
func (r *RetryWarner) ReportKeys(h client.FollowerHealth) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.owesRecovery = r.failing && h.Err == nil && !h.Stale
	if r.owesRecovery {
		r.last = ""
	} else {
		ReportKeys(r.Output)(h)
	}
}

// StartTimeout is how long a command that follows keys waits for a node at its start.
const StartTimeout = 30 * time.Second

// RestartDelay is the time between the attempts to list the keys again.
const RestartDelay = 250 * time.Millisecond

// AwaitCluster calls try again, with a warning, while it finds no node available and timeout has not passed.
func AwaitCluster(ctx context.Context, timeout time.Duration, w io.Writer, try func() error) error {
	waiting := RetryWarner{Output: w, Prefix: "waiting for the cluster: "}
	for deadline := time.Now().Add(timeout); ; retry.Sleep(ctx, RestartDelay) {
		err := try()
		unreachable, _ := errors.AsType[*client.UnreachableError](err)
		misconfigured := unreachable != nil && unreachable.Misconfigured()
		if !cliutil.IsUnavailable(err) || misconfigured || time.Now().After(deadline) || ctx.Err() != nil {
			return err
		}
		waiting.Warn(err)
	}
}
