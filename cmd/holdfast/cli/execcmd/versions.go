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
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

type event = loop.Event[[]string]

// versions connects the supervisor to the delivery loop, and is the loop's target.
type versions struct {
	loop.Driver[[]string]
	owner     string // see savedState
	client    *client.Client
	hooks     *hooks.Hooks
	log       io.Writer
	store     *localstate.Store // nil if the state is kept only in memory
	rollbacks hooks.RollbackSearch
	inherited map[string]string
	offered   event
	reload    chan struct{} // asks the supervisor to give the command the current version
	retry     chan struct{} // asks the source to offer the newest keys again
}

func newVersions(h *hooks.Hooks, reporter *hooks.Reporter, log io.Writer) *versions {
	v := &versions{hooks: h, log: log, reload: make(chan struct{}, 1), retry: make(chan struct{}, 1)}
	v.Policy, v.Target, v.Health, v.Reporter = h.Policy(true), v, h, reporter
	v.Policy.Supervises, v.Warn = true, func(err error) { fmt.Fprintln(log, "warning:", err) }
	return v
}

// begin chooses the version to start with, given the result of the first read.
func (v *versions) begin(ctx context.Context, source *envSource, first change) error {
	if first.indexes == nil {
		return first.err
	}
	v.client, v.owner, v.inherited = source.c, subject(source.line, source.flags.prefixes), maps.Clone(source.inherited)
	if v.hooks.HasHealth() {
		if err := v.load(ctx, source); err != nil {
			return err
		}
	}
	_ = v.handle(ctx, event{Kind: loop.Started})
	saved, next := v.State.Current.ID != "", v.versionOf(first)
	if failed, _ := v.State.Retry(v.Policy, next.ID, time.Now()); saved && !failed && first.err == nil && next.Digest != v.State.Current.Digest {
		first = source.readConfirmed(ctx)
	}
	err := first.err
	if !errors.Is(err, errKeysUnavailable) {
		err = v.offer(ctx, first)
	}
	if err != nil && saved {
		fmt.Fprintf(v.log, "warning: starting with the saved variables: %s\n", cliutil.Explain(err))
		return nil
	}
	return err
}

// versionOf returns the version of c, without the inherited variables.
func (v *versions) versionOf(c change) loop.Version[[]string] {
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
	return loop.Version[[]string]{Digest: digest, ID: digest + v.hooks.Fingerprint(), Index: index, Layers: c.layers, Empty: len(own) == 0, Saved: own}
}

// env returns the variables of the current version and the inherited ones. It answers a pending request to reload.
func (v *versions) env() []string {
	v.Lock()
	defer v.Unlock()
	if len(v.reload) > 0 {
		<-v.reload
	}
	env := slices.Clone(v.State.Current.Saved)
	for name, value := range v.inherited {
		if !slices.ContainsFunc(env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") }) {
			env = append(env, name+"="+value)
		}
	}
	slices.Sort(env)
	return env
}

func (v *versions) close() {
	v.Close()
	v.store.Close()
}

// handle passes an event to the loop. A signal such as SIGHUP cancels ctx, but the command may well survive it.
func (v *versions) handle(ctx context.Context, e event) error {
	v.Lock()
	defer v.Unlock()
	return v.Handle(context.WithoutCancel(ctx), e)
}

// offer passes the newest keys to the loop, and returns their failure.
func (v *versions) offer(ctx context.Context, c change) error {
	v.Lock()
	defer v.Unlock()
	ctx = context.WithoutCancel(ctx)
	if v.Policy.Monitors {
		changed, err := v.rollbacks.Drop(ctx, v.client, &v.State, c.indexes)
		if changed {
			err = cmp.Or(err, v.Save())
		}
		if err != nil {
			v.Warn(err)
		}
	}
	next, current := v.versionOf(c), v.State.Current
	v.Indexes, v.offered = c.indexes, event{
		Kind: loop.Offered, Version: next, Err: c.err, Retry: true,
		Changes: next.Digest != current.Digest, Revertible: v.Policy.Monitors && current.ID != "",
	}
	return v.Handle(ctx, v.offered)
}

// retryIfDue has the source confirm and offer the newest keys if their next attempt is due.
func (v *versions) retryIfDue() {
	v.Lock()
	defer v.Unlock()
	if _, due := v.State.Retry(v.Policy, v.offered.Version.ID, time.Now()); due {
		wake.TrySend(v.retry, struct{}{})
	}
}

// exited handles a command that has exited unasked, and reports whether it must be started again. The caller has
// suspended the loop.
func (v *versions) exited(ctx context.Context, status syscall.WaitStatus) bool {
	code := proctree.ShellStatus(status)
	switch {
	case status.Signaled() && slices.Contains([]syscall.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP}, status.Signal()):
		return false
	case len(v.reload) > 0: // The command had another version than the current one.
		return true
	case code == 0 && len(v.State.Earlier) == 0: // During a probation, a wrapper script may hide a crash.
		return false
	}
	return v.failed(ctx, fmt.Errorf("the command exited with status %d", code))
}

// failed handles a command that has crashed or cannot start, and reports whether there is another version to start.
func (v *versions) failed(ctx context.Context, err error) bool {
	_ = v.handle(ctx, event{Kind: loop.Exited, Err: err})
	return len(v.reload) > 0
}

// The variables are part of the loop's state, so the target has nothing of its own to check, write or restore.

func (v *versions) Check(context.Context) error { return nil }
func (v *versions) Restore() error              { return nil }
func (v *versions) Emptied() bool               { return false }

func (v *versions) Write() event {
	return event{Kind: loop.Written, Changes: v.offered.Changes, Revertible: v.offered.Revertible}
}

func (v *versions) Reload(context.Context) error {
	wake.TrySend(v.reload, struct{}{})
	return nil
}
