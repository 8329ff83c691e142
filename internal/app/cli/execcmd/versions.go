package execcmd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/app/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/app/cli/hooks"
	"github.com/holdfast-db/holdfast/internal/app/cli/proctree"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// versions decides which environment the command runs with, and reports the result. Only the supervisor uses it.
type versions struct {
	savedState
	env       []string // the whole environment of Current
	client    *client.Client
	hooks     *hooks.Hooks
	reporter  *hooks.Reporter
	log       io.Writer
	store     *hooks.State // nil if the state is kept only in memory
	inherited map[string]string
	retry     chan struct{} // asks the source to offer the newest keys again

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
	v.client, v.Owner, v.inherited = source.c, subject(source.line, source.flags.prefixes), maps.Clone(source.inherited)
	if v.hooks.HasHealth() {
		if err := v.load(ctx, source); err != nil {
			return nil, err
		}
	}
	saved, next := v.Current.ID != "", v.versionOf(first)
	if saved {
		v.restore()
	}
	switch {
	case !saved || first.err != nil || next.Digest == v.Current.Digest:
	case v.Rejects(next.ID) && !v.RetryDue():
		first.err = v.Failure()
	default:
		first = source.readConfirmed(ctx)
	}
	if !errors.Is(first.err, errKeysUnavailable) {
		v.offer(ctx, first)
	}
	err := cmp.Or(first.err, v.failure)
	if err != nil && saved {
		fmt.Fprintf(v.log, "warning: starting with the saved variables: %s\n", cliutil.Explain(err))
		return v.env, nil
	}
	return v.env, err
}

// versionOf returns the version of c, without the inherited variables.
func (v *versions) versionOf(c change) hooks.Version[[]string] {
	own := slices.DeleteFunc(slices.Clone(c.env), func(entry string) bool {
		name, value, _ := strings.Cut(entry, "=")
		inherited, ok := v.inherited[name]
		return ok && inherited == value
	})
	digest := fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q", own)))
	var index uint64
	for _, revision := range c.indexes {
		index = max(index, revision)
	}
	return hooks.Version[[]string]{Digest: digest, ID: digest + v.hooks.Fingerprint(), Index: index, Layers: c.layers, Saved: own}
}

// restore sets env to the variables of Current and the inherited ones.
func (v *versions) restore() {
	v.env = slices.Clone(v.Current.Saved)
	for name, value := range v.inherited {
		if !slices.ContainsFunc(v.Current.Saved, func(entry string) bool { return strings.HasPrefix(entry, name+"=") }) {
			v.env = append(v.env, name+"="+value)
		}
	}
	slices.Sort(v.env)
}

func (v *versions) close() {
	v.stopMonitor()
	v.reporter.Close()
	if v.store != nil {
		v.store.Close()
	}
}

// offer makes a new version current, unless it is unusable or has failed before.
func (v *versions) offer(ctx context.Context, c change) {
	if v.hooks.HasHealth() {
		changed, err := v.DropRolledBack(ctx, v.client, c.indexes)
		if changed {
			v.saveProgress()
		}
		if err != nil {
			fmt.Fprintln(v.log, "warning:", err)
		}
	}
	offered := v.versionOf(c)
	switch v.indexes, v.failure = c.indexes, c.err; {
	case c.err != nil:
	case offered.Digest == v.Current.Digest:
		v.Keep(offered)
		v.saveProgress()
	case v.Rejects(offered.ID) && !v.RetryDue():
		v.failure = v.Failure()
	default:
		next := v.savedState
		next.Begin(offered, v.hooks.HasHealth() && v.Current.ID != "")
		if v.failure = v.save(next); v.failure != nil {
			fmt.Fprintf(v.log, "warning: a change is not applied: %v\n", v.failure)
			break
		}
		v.stopMonitor()
		v.reporter.Busy()
		v.savedState, v.env, v.unhealthy = next, c.env, nil
	}
	v.report(false)
}

// started records that the command has been given Current, and begins to monitor it.
func (v *versions) started(ctx context.Context) {
	defer v.report(false)
	v.unhealthy = nil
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
	reverted, changed := v.Conclude(v.hooks, err)
	if changed {
		v.failure = cmp.Or(v.Failure(), v.failure)
		v.saveProgress()
	}
	if v.RetryDue() {
		wake.TrySend(v.retry, struct{}{})
	}
	switch {
	case reverted:
		fmt.Fprintf(v.log, "warning: going back to the last good variables, because %v\n", err)
		v.restore()
		err = nil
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
	if stopped || code == 0 && len(v.Earlier) == 0 { // During a probation, a wrapper script may hide a crash.
		return false
	}
	return v.failed(fmt.Errorf("the command exited with status %d", code))
}

// failed handles a command that has crashed or cannot start, and reports whether it must be started with Current.
func (v *versions) failed(err error) bool {
	if v.conclude(err) {
		return true
	}
	v.Abandon()
	v.saveProgress()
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
