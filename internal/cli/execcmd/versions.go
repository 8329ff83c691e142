package execcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/hooks"
	"github.com/holdfast-db/holdfast/internal/cli/proctree"
)

// versionState is the part of versions that --state-dir keeps across restarts.
type versionState struct {
	// Current is the environment that the command should have, and Previous the last good one before it.
	Current, Previous []string
	// Revertible is set while a failure of Current brings Previous back.
	Revertible bool
	// Verified is set once Current has been healthy.
	Verified bool
	// Since is the start of Current's probation, or zero if it has none.
	Since time.Time
	// Rejected is an environment that was undone, and Reason the cause. Hooks is the fingerprint of the hooks that tested it.
	Rejected      []string
	Reason, Hooks string
}

// versions decides which environment the command runs with, and reports the result. Only the supervisor uses it.
type versions struct {
	versionState
	hooks     *hooks.Hooks
	reporter  *hooks.Reporter
	log       io.Writer
	store     *hooks.State // nil without --state-dir
	inherited map[string]string

	indexes   hooks.Indexes // identifies the newest keys
	failure   error         // the reason why those keys are not in Current
	unhealthy error         // the reason why the command does not work with Current

	// health delivers the results of --health. It is nil unless the command runs with Current.
	health   chan error
	cancel   context.CancelFunc
	monitors sync.WaitGroup
}

// begin returns the environment to start with, given the result of the first read.
func (v *versions) begin(ctx context.Context, source *envSource, first change) ([]string, error) {
	if first.indexes == nil {
		return nil, first.err
	}
	if err := v.load(source); err != nil {
		return nil, err
	}
	if v.Current != nil && first.err == nil && !slices.Equal(first.env, v.Current) && !slices.Equal(first.env, v.Rejected) {
		first = source.readConfirmed(ctx)
	}
	if !errors.Is(first.err, errKeysUnavailable) {
		v.offer(first)
	}
	err := cmp.Or(first.err, v.failure)
	if err != nil && v.Current != nil {
		fmt.Fprintf(v.log, "warning: starting with the saved variables: %s\n", cliutil.Explain(err))
		return v.Current, nil
	}
	return v.Current, err
}

func (v *versions) close() {
	v.stopMonitor()
	v.reporter.Close()
	if v.store != nil {
		v.store.Close()
	}
}

// offer makes a new version current, unless it is unusable or has failed before.
func (v *versions) offer(c change) {
	switch v.indexes, v.failure = c.indexes, c.err; {
	case c.err != nil:
	case v.Reason != "" && slices.Equal(c.env, v.Rejected):
		v.failure = errors.New(v.Reason)
	case slices.Equal(c.env, v.Current):
		v.Rejected, v.Reason = nil, ""
		v.saveProgress()
	default:
		next := v.successor(c.env)
		if v.failure = v.save(next); v.failure != nil {
			fmt.Fprintf(v.log, "warning: a change is not applied: %v\n", v.failure)
			break
		}
		v.stopMonitor()
		v.reporter.Busy()
		v.versionState, v.unhealthy = next, nil
	}
	v.report(false)
}

// successor returns the state in which env is tried.
func (v *versions) successor(env []string) versionState {
	// If the command is failing already, going back would gain nothing, and env may be the fix.
	next := versionState{Current: env, Previous: v.Current, Revertible: v.hooks.HasHealth() && v.Current != nil && v.unhealthy == nil}
	rollback := slices.Equal(env, v.Previous)
	if v.Revertible && !v.Verified {
		next.Previous, next.Revertible = v.Previous, !rollback
	}
	if !rollback { // A later outage must not bring back the version that a rollback removes.
		next.Since = time.Now()
	}
	return next
}

// started takes the result of giving Current to the command, and begins to monitor it.
func (v *versions) started(ctx context.Context, err error) {
	defer v.report(false)
	if v.unhealthy = err; err != nil {
		return
	}
	ctx, v.cancel = context.WithCancel(context.WithoutCancel(ctx))
	v.health = make(chan error)
	v.monitors.Go(func() {
		v.hooks.Monitor(ctx, true, func(result error) {
			select {
			case v.health <- result:
			case <-ctx.Done():
			}
		})
	})
}

func (v *versions) stopMonitor() {
	if v.health != nil {
		v.cancel()
		v.monitors.Wait()
		v.health = nil
	}
}

// conclude takes a result for the running command, and reports whether it has gone back to the last good environment.
func (v *versions) conclude(err error) (reverted bool) {
	if v.Revertible && v.Verified && !v.hooks.OnProbation(v.Since) {
		v.Revertible = false
		v.saveProgress()
	}
	switch reverted = err != nil && v.Revertible; {
	case reverted:
		fmt.Fprintf(v.log, "warning: going back to the last good variables, because %v\n", err)
		v.versionState = versionState{Current: v.Previous, Rejected: v.Current, Reason: "this version was undone, because " + err.Error()}
		v.failure, err = errors.New(v.Reason), nil
		v.saveProgress()
	case err == nil && !v.Verified:
		v.Verified = true
		v.saveProgress()
	case err != nil && v.unhealthy == nil && v.health != nil:
		fmt.Fprintf(v.log, "warning: the command keeps running, although %v\n", err)
	}
	v.unhealthy = err
	v.report(true)
	return reverted
}

// exited handles a command that has exited unasked, and reports whether it must be started with Current.
func (v *versions) exited(status syscall.WaitStatus) bool {
	code := proctree.ShellStatus(status)
	stopped := status.Signaled() && slices.Contains([]syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP}, status.Signal())
	if stopped || code == 0 && (v.Verified || !v.Revertible) {
		return false
	}
	if v.conclude(fmt.Errorf("the command exited with status %d", code)) {
		return true
	}
	if !v.Verified { // The old variables do not work either, so the next start may try the new ones again.
		v.Rejected, v.Reason = nil, ""
		v.saveProgress()
	}
	return false
}

// report passes the state of the newest keys to the cluster. With --health, it reports a success only if that
// hook has just verified it.
func (v *versions) report(verified bool) {
	if err := cmp.Or(v.failure, v.unhealthy); err != nil || !v.hooks.HasHealth() && v.health != nil {
		v.reporter.Set(v.indexes, err)
	} else if verified {
		v.reporter.Healthy(v.indexes)
	}
}
