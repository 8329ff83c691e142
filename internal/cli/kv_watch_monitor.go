package cli

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// watchCheckInterval is the time between two checks of a watchMonitor.
const watchCheckInterval = 15 * time.Second

// watchChecker is the part of *client.Client that a watchMonitor uses.
type watchChecker interface {
	Keys(ctx context.Context, prefix, separator string, opts ...client.ReadOption) ([]string, client.Meta, error)
	Authorize(ctx context.Context, accessor string, permissions ...client.Permission) ([]client.Decision, client.Meta, error)
}

// watchMonitor tells the user when the token of kv watch lacks rights. The stream itself reports only
// a loss that happens while it is connected, and the streams of older nodes report none.
type watchMonitor struct {
	client watchChecker
	prefix string
	held   bool
	out    io.Writer

	// The results of the last check. covered is set if the token may read every possible key of the prefix.
	filtered, covered bool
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

// check warns if ACLs have begun to hide keys from the token. It ignores errors, which the watch
// reports itself.
func (m *watchMonitor) check(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, watchCheckInterval)
	defer cancel()
	opts := []client.ReadOption{client.Stale(), client.Limit(1)}
	if m.held {
		opts = append(opts, client.Held())
	}
	_, meta, err := m.client.Keys(ctx, m.prefix, "", opts...)
	if err != nil {
		return
	}
	// A listing is marked as filtered only while a hidden key exists, so check the rules too. That
	// fails if the node has no ACLs.
	lost := false
	if d, _, err := m.client.Authorize(ctx, "", client.Permission{Resource: "key_prefix", Access: "read", Segment: m.prefix}); err == nil && len(d) == 1 {
		lost, m.covered = m.covered && !d[0].Allow, d[0].Allow
	}
	if lost || meta.Filtered && !m.filtered {
		fmt.Fprintln(m.out, "warning: changes to some keys are omitted because the token lacks permission to read them")
	}
	m.filtered = meta.Filtered
}

// lockedWriter lets several goroutines write to w.
type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer // guarded by mu
}

func (l *lockedWriter) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(p)
}
