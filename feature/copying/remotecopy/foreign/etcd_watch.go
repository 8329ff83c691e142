package foreign

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// etcdWatchBuffer is the size of undelivered changes, in bytes, at which a watch stops reading from etcd.
	etcdWatchBuffer = 16 << 20
	// etcdEventOverhead is the memory that a buffered change uses in addition to its key and value.
	etcdEventOverhead = 128
	// etcdDuplexWait is how long the body of a watch request stays open without a response. A proxy that buffers requests
	// forwards the watch only after its body has ended.
	etcdDuplexWait = 3 * time.Second
	// etcdWatchSettled is the minimum age at which a watch that loses its connection is reopened
	// without reporting an error. Proxies and the link's own timeout routinely close idle
	// connections.
	etcdWatchSettled = 10 * time.Second
)

// errWatchEnded is the error of a watch that can simply be reopened.
var errWatchEnded = errors.New("the watch has ended")

// etcdWatch is an open watch and the changes that it has received. A goroutine reads the stream until close is called.
type etcdWatch struct {
	cancel   context.CancelFunc
	stopped  chan struct{}
	progress chan struct{} // holds a pending progress request

	mu      sync.Mutex
	changed chan struct{} // closed and replaced when a field below changes
	// events holds every change after the position w.from, up to and including the revision
	// w.through.
	events  []etcdEvent
	from    command.Position
	through uint64
	bytes   int
	err     error
	// lastActivity is when etcd last sent anything, or when the watch was last known to be caught
	// up.
	lastActivity time.Time
	// These fields track how up to date the watch is. target is a revision that etcd was seen to
	// have and that the watch has not reached yet, together with the time of that observation. When
	// the watch reaches the revision, the time is copied to asOf. So the watch has received all
	// changes that were made before asOf.
	target confirmation
	asOf   time.Time
	// proving is set while proveUnchanged is running, and nextProof is the earliest time for the
	// next proof.
	proving   bool
	nextProof time.Time
}

type etcdEvent struct {
	at   command.Position
	item remotecopy.Item
}

func (ev *etcdEvent) size() int { return len(ev.item.Key) + len(ev.item.Value) + etcdEventOverhead }

// etcdWatchMessage is one message of a watch stream.
type etcdWatchMessage struct {
	Error  struct{ Message string }
	Result struct {
		Header            etcdHeader
		Created, Canceled bool
		Reason            string `json:"cancel_reason"`
		Compacted         uint64 `json:"compact_revision,string"`
		Events            []struct {
			Type string
			KV   etcdKV
		}
	}
}

// openWatch starts a watch for the changes after a position. Its errors are reported by read.
func (e *etcd) openWatch(after command.Position) *etcdWatch {
	ctx, cancel := context.WithCancel(context.Background())
	w := &etcdWatch{
		cancel: cancel, stopped: make(chan struct{}), progress: make(chan struct{}, 1), changed: make(chan struct{}),
		from: after, through: after.Revision, lastActivity: time.Now(),
	}
	if !after.IsEnd() {
		w.through--
	}
	// Some versions of etcd accept a watch that starts exactly at the compacted revision, but omit
	// that revision's deletes. So start one revision earlier than needed, at the last revision
	// whose changes are already known.
	start := max(w.through, 1)
	go func() {
		defer close(w.stopped)
		w.fail(e.runWatch(ctx, w, start))
	}()
	return w
}

// runWatch feeds w until the stream fails.
func (e *etcd) runWatch(ctx context.Context, w *etcdWatch, start uint64) error {
	var sending sync.WaitGroup
	defer sending.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	res, err := e.requestWatch(ctx, start, w.progress, &sending)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return e.responseError(res)
	}
	opened, d := time.Now(), json.NewDecoder(activityReader{res.Body, w})
	for w.waitForRoom(ctx) {
		var m etcdWatchMessage
		err := d.Decode(&m)
		// Behind a proxy, the end of the stream may be the only sign that etcd has restarted.
		if ended := err != nil || m.Error.Message != ""; ended && ctx.Err() == nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			e.link.Interrupt()
		}
		if err != nil && time.Since(opened) >= etcdWatchSettled {
			return errWatchEnded
		} else if err != nil {
			return e.link.Failed(fmt.Errorf("the watch was interrupted: %w", err))
		}
		if err := e.deliver(w, &m); err != nil {
			return err
		}
	}
	return errWatchEnded
}

// requestWatch sends the watch request. If the etcd member's version allows it, the request body
// stays open, and a goroutine writes a progress request to the body for each value received from
// the channel progress. That goroutine is added to the given WaitGroup.
func (e *etcd) requestWatch(ctx context.Context, start uint64, progress <-chan struct{}, sending *sync.WaitGroup) (*http.Response, error) {
	create, err := json.Marshal(object{"create_request": e.withRange(e.names.Prefix, object{"start_revision": start, "progress_notify": true})})
	if err != nil {
		return nil, err
	}
	headers := etcdHeaders(e.currentToken())
	address, version := e.memberVersion(ctx)
	if !ordersRequestedProgress(version) {
		return e.link.Do(ctx, http.MethodPost, "/v3/watch", headers, create)
	}
	body, requests := io.Pipe()
	context.AfterFunc(ctx, func() { _ = requests.Close() })
	sending.Go(func() {
		for next := create; ; next = []byte(`{"progress_request":{}}`) {
			if _, err := requests.Write(append(next, '\n')); err != nil {
				return
			}
			select {
			case <-progress:
			case <-ctx.Done():
				return
			}
		}
	})
	buffered := time.AfterFunc(etcdDuplexWait, func() { _ = requests.Close() })
	defer buffered.Stop()
	return e.link.Stream(ctx, address, "/v3/watch", headers, body)
}

// memberVersion returns the address and version of a member that responds. The version is empty if it is unknown.
func (e *etcd) memberVersion(ctx context.Context) (address, version string) {
	res, err := e.link.Do(ctx, http.MethodGet, "/version", nil, nil)
	if err != nil {
		return "", ""
	}
	defer res.Body.Close()
	var v struct{ EtcdServer string }
	if res.StatusCode != http.StatusOK || json.NewDecoder(io.LimitReader(res.Body, 4<<10)).Decode(&v) != nil {
		return "", ""
	}
	return res.Request.URL.Scheme + "://" + res.Request.URL.Host, v.EtcdServer
}

// ordersRequestedProgress reports whether a version of etcd sends a requested progress notification after all earlier
// events. Before 3.4.25 and 3.5.8 it could overtake them, so relying on it would skip changes.
func ordersRequestedProgress(version string) bool {
	v := make([]int, 3)
	if _, err := fmt.Sscanf(version, "%d.%d.%d", &v[0], &v[1], &v[2]); err != nil {
		return false
	}
	return slices.Compare(v, []int{3, 5, 8}) >= 0 || (v[0] == 3 && v[1] == 4 && v[2] >= 25)
}

// deliver passes one message of the stream to w.
func (e *etcd) deliver(w *etcdWatch, m *etcdWatchMessage) error {
	r := &m.Result
	switch {
	case r.Compacted != 0:
		return command.ErrCompacted.With("etcd has compacted its history up to revision %d", r.Compacted)
	case r.Canceled || m.Error.Message != "":
		return e.failure(cmp.Or(r.Reason, m.Error.Message, "etcd has canceled the watch"))
	}
	if err := e.checkHeader(r.Header); err != nil || r.Created {
		return err
	}
	if len(r.Events) == 0 { // a progress notification
		w.add(nil, r.Header.Revision)
		return nil
	}
	// Advance only to the last event's revision, because the header's revision may be ahead of the
	// events.
	var (
		events []etcdEvent
		at     command.Position
	)
	for _, event := range r.Events {
		at.K++
		if event.KV.Revision != at.Revision {
			at = command.Position{Revision: event.KV.Revision}
		}
		it, ours := event.KV.item(), false
		it.Deleted = event.Type == "DELETE"
		if it.Key, ours = e.names.toLocal(it.Key); ours {
			events = append(events, etcdEvent{at, it})
		}
	}
	w.add(events, at.Revision)
	return nil
}

// activityReader tells a watch when bytes arrive, so that a large message on a slow link does not count as silence.
type activityReader struct {
	io.Reader
	w *etcdWatch
}

func (r activityReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	r.w.mu.Lock()
	defer r.w.mu.Unlock()
	r.w.lastActivity = time.Now()
	return n, err
}

// update runs fn with the lock held, and wakes all waiters.
func (w *etcdWatch) update(fn func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fn()
	if w.target.revision != 0 && w.through >= w.target.revision {
		w.asOf, w.target, w.lastActivity = w.target.at, confirmation{}, time.Now()
	}
	close(w.changed)
	w.changed = make(chan struct{})
}

// wait blocks until done returns true, the watch fails, or ctx is done. It returns false if the
// timeout passes first. done is called with the lock held.
func (w *etcdWatch) wait(ctx context.Context, timeout time.Duration, done func() bool) bool {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		w.mu.Lock()
		over, changed := w.err != nil || done(), w.changed
		w.mu.Unlock()
		if over {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return true
		case <-timer.C:
			return false
		}
	}
}

// waitForRoom blocks while the buffer is full. It returns false once the watch is closed.
func (w *etcdWatch) waitForRoom(ctx context.Context) bool {
	for !w.wait(ctx, time.Hour, func() bool { return w.bytes < etcdWatchBuffer }) {
	}
	return ctx.Err() == nil
}

// add appends the changes up to and including a revision, except those that the watch has already passed.
func (w *etcdWatch) add(events []etcdEvent, through uint64) {
	w.update(func() {
		for _, ev := range events {
			if ev.at.Revision > w.through && w.from.Before(ev.at) {
				w.events, w.bytes = append(w.events, ev), w.bytes+ev.size()
			}
		}
		w.through = max(w.through, through)
	})
}

// fail stops the watch, and records err unless the watch already has an error.
func (w *etcdWatch) fail(err error) {
	w.update(func() { w.err = cmp.Or(w.err, err) })
	w.cancel()
}

// close stops the watch and waits for its goroutine. It does nothing if w is nil.
func (w *etcdWatch) close() {
	if w != nil {
		w.fail(errWatchEnded)
		<-w.stopped
	}
}

func (w *etcdWatch) requestProgress() { wake.TrySend(w.progress, struct{}{}) }

// observeHead records etcd's current revision, so that the watch can later report the time up to
// which it has received all changes.
func (w *etcdWatch) observeHead(head confirmation) {
	w.update(func() {
		if w.target.revision == 0 {
			w.target = head
		}
	})
}

// silence returns for how long the watch has been behind without receiving anything. A full buffer does not count.
func (w *etcdWatch) silence() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes >= etcdWatchBuffer {
		w.lastActivity = time.Now()
	}
	return time.Since(w.lastActivity)
}

// beginProof starts a check with proveUnchanged. It returns the earlier of the two revisions to
// compare, or false if it is too early for another check. If it returns true, the caller must call
// endProof.
func (w *etcdWatch) beginProof() (from uint64, ok bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.proving || time.Now().Before(w.nextProof) || w.bytes >= etcdWatchBuffer {
		return 0, false
	}
	w.proving = true
	return w.through, true
}

// endProof advances the watch to head if the prefix was unchanged, and delays the next proof by pause.
func (w *etcdWatch) endProof(head confirmation, from uint64, unchanged bool, pause time.Duration) {
	w.update(func() {
		w.proving, w.nextProof = false, time.Now().Add(pause)
		if unchanged && w.through == from && from < head.revision { // otherwise the stream has advanced meanwhile
			w.through, w.target = head.revision, head
		}
	})
}

// covers reports whether the watch has, or will receive, exactly the changes after a position.
func (w *etcdWatch) covers(at command.Position) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return at == w.from || (w.from.Before(at) && at.Revision <= w.through)
}

// discardThrough frees the changes up to and including a position.
func (w *etcdWatch) discardThrough(at command.Position) {
	w.update(func() {
		n := w.indexAfter(at)
		for i := range w.events[:n] {
			w.bytes -= w.events[i].size()
		}
		clear(w.events[:n])
		w.events, w.from = w.events[n:], at
	})
}

// indexAfter returns the index of the first change after a position. The lock must be held.
func (w *etcdWatch) indexAfter(at command.Position) int {
	return sort.Search(len(w.events), func(i int) bool { return at.Before(w.events[i].at) })
}

// hasChangesAfter reports whether any change follows a position. The lock must be held.
func (w *etcdWatch) hasChangesAfter(at remotecopy.HistoryPoint) bool {
	return w.indexAfter(at.Position) < len(w.events)
}

// read serves a query from the buffer. head is etcd's revision when the query began. The watch's
// error is returned only after all buffered changes have been read.
func (w *etcdWatch) read(q *remotecopy.ChangeQuery, head uint64) (remotecopy.Changes, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := remotecopy.Changes{Reached: q.After}
	for _, ev := range w.events[w.indexAfter(q.After.Position):] {
		if !c.Add(q, ev.at, ev.item) {
			return c, nil
		}
	}
	if end := remotecopy.EndOf(w.through); q.After.Before(end.Position) {
		c.Reached = end
	} else if w.err != nil {
		return c, w.err
	}
	c.Unconfirmed, c.AsOf = w.through < head, w.asOf
	return c, nil
}
