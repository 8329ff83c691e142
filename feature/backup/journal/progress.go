package journal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// hangTimeout is how long a part of the writer may go without progress. It leaves time for a takeover within a minute.
	hangTimeout = 50 * time.Second
	// stopGrace is how long a stopping writer may take to store its last changes.
	stopGrace = 2 * time.Second
	// StopLimit is when a stopping writer cancels its last operation, the update of the manifest. A caller that
	// exits sooner may leave a credential_process behind.
	StopLimit = stopGrace + time.Second
)

// errHung is the cause of a problem that the watchdog has found.
var errHung = errors.New("no progress")

// Hung reports whether a part of this writer has hung, and has not succeeded since.
func (w *Writer) Hung() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.problems[:partInherited], func(p problem) bool { return p.hang })
}

// watchdog makes a long pause between two steps of a writer a problem. It needs no help from the blocked
// call, because a file system ignores contexts.
type watchdog struct {
	timer *time.Timer
	doing atomic.Value // an activity
}

type watchdogKey struct{}

// watch returns a context whose steps are those of the part p. The watchdog ends with ctx.
func (w *Writer) watch(ctx context.Context, p part) context.Context {
	d := new(watchdog)
	d.doing.Store(idle)
	d.timer = time.AfterFunc(hangTimeout, func() {
		if doing := d.doing.Load(); doing != idle {
			hang := fmt.Errorf("%w for %v while %s %s", errHung, hangTimeout, doing, w.cfg.Store)
			w.recordResult(ctx, p, explainHang(w.cfg.Store, hang))
		}
	})
	return context.WithValue(ctx, watchdogKey{}, d)
}

// activity is what a writer is doing. It completes the description of a hang, and is followed by the location.
type activity string

const (
	idle         activity = "" // may take any time
	opening      activity = "opening"
	listing      activity = "listing"
	reading      activity = "reading from"
	writing      activity = "writing to"
	deleting     activity = "deleting from"
	snapshotting activity = "taking a base snapshot for"
)

// step resets the watchdog in ctx, and records what the writer does next. It returns an error if the
// writer has been stopped, because another one may own the location by now. It does nothing outside a writer.
func step(ctx context.Context, next activity) error {
	d, ok := ctx.Value(watchdogKey{}).(*watchdog)
	if !ok {
		return nil
	}
	d.doing.Store(next)
	d.timer.Reset(hangTimeout)
	return ctx.Err()
}

// meter makes each part of a transfer a step. Its Read is for minio-go, which reports progress that way.
type meter struct {
	ctx   context.Context
	doing activity
}

func (m meter) Write(b []byte) (int, error) { return len(b), step(m.ctx, m.doing) }
func (m meter) Read(b []byte) (int, error)  { return m.Write(b) }

// metered makes each read of body a step.
func metered(ctx context.Context, body io.ReadCloser) io.ReadCloser {
	return struct {
		io.Reader
		io.Closer
	}{io.TeeReader(body, meter{ctx, reading}), body}
}

// outlast returns a context that is done some time after ctx, however long the caller is blocked in between.
func outlast(ctx context.Context, by time.Duration) context.Context {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() { time.AfterFunc(by, cancel) })
	return longer
}
