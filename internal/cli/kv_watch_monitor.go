package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// watchCheckInterval is the time between two checks of a watchMonitor.
const watchCheckInterval = 15 * time.Second

// watchChecker is the part of *client.Client that a watchMonitor uses.
type watchChecker interface {
	Keys(ctx context.Context, prefix, separator string, opts ...client.ReadOption) ([]string, client.Meta, error)
	Authorize(ctx context.Context, accessor string, permissions ...client.Permission) ([]client.Decision, client.Meta, error)
}

// watchMonitor tells the user when the silence of kv watch does not mean that nothing has changed. The
// stream cannot show that: the client retries it indefinitely, and the server omits the keys that
// the token may not read.
type watchMonitor struct {
	client watchChecker
	prefix string
	opts   []client.ReadOption

	mu  sync.Mutex
	out io.Writer // guarded by mu

	// The results of the last check. covered is set if the token may read every possible key of the prefix.
	filtered, covered, failing bool
}

// start runs checks in the background until ctx is done or stop is called.
func (m *watchMonitor) start(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for retry.Sleep(ctx, watchCheckInterval) {
			m.check(ctx)
		}
	})
	return func() { cancel(); running.Wait() }
}

// check reports each interruption once, and also its end.
func (m *watchMonitor) check(ctx context.Context) {
	limited, cancel := context.WithTimeoutCause(ctx, watchCheckInterval, errors.New("no node has responded in time"))
	defer cancel()
	err := m.checkRights(limited)
	switch {
	case ctx.Err() != nil:
	case err != nil && !m.failing:
		m.say("warning: changes may be delayed, because the keys cannot be read: %s", cliutil.Plain(err.Error()))
	case err == nil && m.failing:
		m.say("holdfast: the keys can be read again")
	}
	m.failing = err != nil
}

// checkRights warns if ACLs have begun to hide keys from the token.
func (m *watchMonitor) checkRights(ctx context.Context) error {
	_, meta, err := m.client.Keys(ctx, m.prefix, "", append(slices.Clip(m.opts), client.Limit(1))...)
	if err != nil {
		return err
	}
	// A listing is marked as filtered only while a hidden key exists, so check the rules too. That
	// fails if the node has no ACLs.
	lost := false
	if d, _, err := m.client.Authorize(ctx, "", client.Permission{Resource: "key_prefix", Access: "read", Segment: m.prefix}); err == nil && len(d) == 1 {
		lost, m.covered = m.covered && !d[0].Allow, d[0].Allow
	}
	if lost || meta.Filtered && !m.filtered {
		m.say("warning: changes to some keys are omitted because the token lacks permission to read them")
	}
	m.filtered = meta.Filtered
	return nil
}

// say prints a line. It is safe to call while checks are running.
func (m *watchMonitor) say(format string, args ...any) {
	m.mu.Lock()
	defer m.mu.Unlock()
	fmt.Fprintf(m.out, format+"\n", args...)
}
