package client

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// OpSync marks the end of the initial listing in a watch with Start.Init, and the end of each revision in
// a watch with [Progress]. The event describes no change. Its Index is the revision that is complete.
const OpSync Op = "sync"

// Event is an event from [Client.Watch]. It is a change to a key, unless its Op is [OpSync].
type Event struct {
	Change
	// ID is an opaque position in the stream. Pass it as Start.After to resume after this event, on
	// any node.
	ID string
}

// Start specifies where [Client.Watch] begins. With the zero value, the watch delivers only future
// changes.
type Start struct {
	// From, if not zero, is the first revision whose changes are delivered.
	From uint64
	// Init delivers the current state first: a put event for each existing key, then an OpSync
	// event, and then all later changes. From must be zero.
	Init bool
	// After resumes a watch after the event with this ID. It overrides From and Init.
	After string
}

// The range of a watch's backoff after all servers have failed. Other retry loops use minRetryDelay
// as a fixed delay.
const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

// subsetSeparator precedes the identifier of the held keys in an Event.ID, so that a later watch can
// tell that they have changed. The server's IDs never contain it.
const subsetSeparator = "/"

// heartbeatInterval is the longest time between two heartbeats of an idle stream.
const heartbeatInterval = 15 * time.Second

// Watch calls fn for each change to a key that starts with prefix, in revision order, without gaps
// or duplicates. It calls fn on the calling goroutine, and waits for fn to return before it reads
// the next event. Each call of fn gets its own copy of the event, which it may keep or modify.
//
// Watches of one Client that have the same prefix and options share a stream while they keep up
// with it. A slow callback delays only its own watch.
//
// Watch blocks, and never returns nil. It returns the context's cause when ctx is done, and fn's
// error, unchanged, if fn fails. It also returns an error if it cannot connect at first, or if a
// server rejects the watch permanently. After the first connection, it retries temporary failures
// indefinitely and resumes at another server. It leaves a node that is cut off if another server is
// fresher, and otherwise follows that node's replica. Config.OnHealth reports this. If no node can
// reach a leader, a watch without [Consistent] or [MaxStale] also starts from a node's replica.
//
// If the watch cannot continue without a gap, Watch returns an [*Error] that matches
// [ErrCompacted]. Either the next revision has been compacted, or the error's Rebuilt field
// is set because the cluster's history was replaced, or the watch has the [Held] option and the held
// part of the prefix has changed. In all cases, discard any state derived from
// the events, and watch again with Start.Init.
func (c *Client) Watch(ctx context.Context, prefix string, start Start, fn func(Event) error, opts ...ReadOption) error {
	if strings.HasPrefix(prefix, "/") {
		return leadingSlashError("prefix", prefix)
	}
	o := read(opts)
	asTracker(&o)
	o.query.SetNonZero("from", start.From)
	if start.Init {
		o.query.Set("init", "")
	}
	w := watcher{c: c, fn: fn, prefix: prefix, request: o.request("/v1/changes/" + prefix)}
	w.request.accept, w.resumed = acceptStream, start.After != ""
	w.request.lastEventID, w.subset, _ = strings.Cut(start.After, subsetSeparator)
	w.group = c.watches.enter(w.request)
	defer c.watches.leave(w.group)
	w.publishedBefore = w.group.published.Load()
	for {
		if err := w.runAsTracker(ctx); err != errJoined {
			return err
		}
		if err := w.followShared(ctx); err != nil {
			return err
		}
	}
}

// runAsTracker calls run with a tracker of its own.
func (w *watcher) runAsTracker(ctx context.Context) error {
	w.tracker = w.c.newTracker(w.prefix, w.request.query)
	defer w.tracker.close()
	return w.run(ctx)
}

// run reads the watcher's own streams until the watch ends or has joined a shared stream.
func (w *watcher) run(ctx context.Context) error {
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	w.request.monitored = true
	for lostToken := false; ; {
		w.ended = nil
		before := w.events
		err := w.c.failover(ctx, w.request, func(s server) (bool, error) { return true, w.follow(ctx, s) })
		apiErr, refused := err.(*Error) // errors.As would also match inside an UnreachableError.
		switch {
		case w.ended == errMoved:
			continue
		case w.ended != nil:
			return w.ended
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case w.relay != nil && w.relay.endsWith(err):
			return err
		case w.relay == nil && needsReplica(w.request.query, err):
			w.request.query.Set("stale", "")
			w.request.defaultMode = false
			continue
		case w.c.lostToken(err): // The next attempt logs in.
		case !w.connected, isMisconfigured(err), refused && !apiErr.temporary():
			return err
		case w.events > before:
			backoff.Reset()
		}
		// A token that one login replaces is no problem to report.
		lostBefore := lostToken
		if lostToken = w.c.lostToken(err); !lostToken || lostBefore {
			w.tracker.failed(err)
		}
		if !backoff.Wait(ctx) {
			return context.Cause(ctx)
		}
	}
}

// watcher holds the state of one call to Watch.
type watcher struct {
	c         *Client
	fn        func(Event) error
	prefix    string
	request   request
	connected bool
	resumed   bool   // the watch continues an earlier one
	cluster   string // ID of the cluster being watched; empty until a server reports it
	subset    string // identifies the held part of the prefix; empty if the server holds all of it
	edgeSite  string // the site of the last stream, if an edge has applied the Held option to it
	rules     string // Meta.rules of the first response
	lastRules string // Meta.rules as the last stream has stated them
	events    int
	ended     error // if not nil, the error that run returns

	tracker *tracker

	// relay, if not nil, gets the text of the events instead of fn.
	relay *streamRelay

	// group is nil for the watcher that reads a shared stream on behalf of the group.
	group *watchGroup
	// publishedBefore is the number of events that the group had shared when the watch began.
	publishedBefore int64
	// last identifies the last event that fn has received.
	last eventMark
	// subscription is set while the watcher gets its events from a shared stream.
	subscription *subscription
}

// follow reads events from s until the stream fails, and returns that error. It returns nil if the
// watch must stop, in which case w.ended is set.
func (w *watcher) follow(ctx context.Context, s server) error {
	ctx, dog := newWatchdog(ctx, w.c.timeout+w.request.wait)
	defer dog.stop()
	res, _, err := w.c.send(ctx, s, w.request, dog)
	if err = dog.cause(err); err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()

	meta := parseMeta(s, res.Header)
	subset := res.Header.Get("X-Holdfast-Held-Subset")
	if subset != "" && subset != w.subset && w.edgeSite != "" && meta.Site != w.edgeSite {
		return otherSubsetError(s)
	}

	if w.relay == nil && w.request.query.Has("progress") && res.Header.Get("X-Holdfast-Progress") == "" {
		w.ended = tooOldError(meta, "the node does not mark the ends of revisions")
		return nil
	}

	w.tracker.awaited = 0
	dog.timer.Stop()
	if w.leavesStale(ctx, meta) {
		return nil
	}

	if w.relay != nil {
		w.ended = w.relay.begin(res)
		if w.ended != nil {
			return nil
		}
	}

	w.request.defaultMode = false     // Reconnects resume after the last event, so they need no monotonic read check.
	if id := meta.cluster; id != "" { // A node that has yet to join has none.
		if w.cluster != "" && w.cluster != id {
			w.ended = w.rebuiltError(s, 0, "this is a different cluster")
			return nil
		}
		w.cluster = id
	}

	if !w.connected {
		w.rules = meta.rules
	}
	w.noteRules(meta.rules)
	if (w.connected || w.resumed) && subset != w.subset {
		w.ended = subsetChangedError(s, meta.Applied)
		return nil
	}
	w.subset, w.edgeSite = subset, ""
	if meta.Held {
		w.edgeSite = meta.Site
	}

	dog.limit = heartbeatInterval + w.c.timeout
	dog.reset()
	r := eventReader{r: bufio.NewReaderSize(watchedReader{res.Body, dog}, quietStreamBuffer), id: w.request.lastEventID, keepsRaw: w.relay != nil}
	for checked, mayJoin := time.Now(), false; ; {
		err := r.next()
		w.connected = w.connected || r.begun
		if err != nil {
			if err == errNoEvents {
				return foreignError(s, res, "not an event stream")
			}
			return dog.cause(unexpectedEOF(err))
		}

		w.noteRightsComment(r.comment)
		switch {
		case w.relay != nil:
			dog.timer.Stop()
			w.events++
			w.ended = w.relay.pass(&r)
			if w.ended != nil {
				return nil
			}
			dog.reset()
		case r.name == "heartbeat" || r.name == "rights": // The client gets the same information from the stream's comments.
			continue
		case len(r.data) > 0:
			mayJoin = true
			// Time spent in fn does not count toward the idle timeout.
			dog.timer.Stop()
			if w.ended, err = w.deliver(s, &r); w.ended != nil || err != nil {
				return err
			}
			dog.reset()
		}
		w.request.lastEventID = r.id

		if mayJoin && r.r.Buffered() == 0 && !r.replaying {
			mayJoin = false
			if w.join(ctx) {
				w.ended = errJoined
				return nil
			}
		}

		if w.noteStaleness(&meta, r.comment) {
			dog.timer.Stop()
			if w.leavesStale(ctx, meta) {
				return nil
			}
			checked = time.Now()
			dog.reset()
		}

		if w.noteReplay(&r) || w.isCheckDue(time.Since(checked), r.comment != "") {
			dog.timer.Stop()
			if err := w.checkNode(ctx, s); err != nil || w.ended != nil {
				return err
			}
			checked = time.Now()
			dog.reset()
		}
	}
}

// noteStaleness updates m, and returns true, if the comment is that of a heartbeat.
func (w *watcher) noteStaleness(m *Meta, comment string) bool {
	staleness, ok := strings.CutPrefix(comment, "staleness ")
	if !ok {
		return false
	}
	staleness, m.stranded = strings.CutSuffix(staleness, " stranded")
	m.Staleness, m.StalenessKnown = time.Duration(number(staleness))*time.Millisecond, staleness != stalenessUnknown
	revision, _, _ := strings.Cut(w.request.lastEventID, ".")
	m.Applied = max(m.Applied, number(revision))
	if m.stranded && isDefaultMode(w.request.query) && w.relay == nil {
		w.request.query.Set("stale", "") // The next stream only resumes this one, so it need not wait for a leader.
	}
	return true
}

// noteReplay tells the tracker whether the stream waits for an edge's replay. It reports whether that
// has changed, and calls for a check.
func (w *watcher) noteReplay(r *eventReader) bool {
	f := w.tracker
	waited := f.awaited > 0
	f.awaited = 0
	if r.replaying {
		revision, _, _ := strings.Cut(r.id, ".")
		f.awaited = number(revision) + 1
	}
	return waited != r.replaying && f.needsProbes()
}

// isCheckDue reports whether to check the stream's node, given the time since the last check.
func (w *watcher) isCheckDue(since time.Duration, heartbeat bool) bool {
	interval := checkInterval
	switch {
	case w.tracker.stale: // An event suggests that the node has recovered.
		interval = time.Second
	case heartbeat: // It may be slightly early.
		interval /= 2
	}
	return since > interval && w.tracker.needsProbes()
}

// checkNode probes the stream's node. It returns an error if the node cannot serve the keys any more,
// and sets w.ended if the client has moved to a fresher server.
func (w *watcher) checkNode(ctx context.Context, s server) error {
	meta, err := w.tracker.probe(ctx, s)
	if err == nil {
		if w.tracker.awaited > 0 { // The probe describes only the node's current values.
			meta.Staleness, meta.StalenessKnown, meta.FreshAsOf = 0, false, time.Time{}
		}
		w.leavesStale(ctx, meta)
	} else if e, ok := err.(*Error); ok && e.Status >= http.StatusInternalServerError {
		return err
	}
	return nil // The stream itself shows whether the node responds and accepts the token.
}

// leavesStale passes the state of the stream's node to the tracker. If the client moves to a fresher
// server, leavesStale sets w.ended and returns true.
func (w *watcher) leavesStale(ctx context.Context, m Meta) bool {
	if w.tracker.leavesStale(ctx, m) {
		w.ended = errMoved
		return true
	}
	w.tracker.succeeded(m)
	return false
}

// deliver decodes an event and passes it to the watch's callback. If the first result is not nil,
// the whole watch stops with that error. The second result stops only the current stream.
func (w *watcher) deliver(s server, r *eventReader) (ended, err error) {
	if r.name == "compacted" {
		var at struct {
			Oldest, Index uint64
			SubsetChanged bool
		}
		if err := json.Unmarshal(r.data, &at); err != nil {
			return nil, notAnEvent(s, err)
		}
		if at.SubsetChanged {
			return subsetChangedError(s, at.Oldest), nil
		}
		if at.Index > 0 {
			return w.rebuiltError(s, at.Oldest, fmt.Sprintf("the cluster is at revision %d", at.Index)), nil
		}
		return &Error{
			Address: s.address, Code: command.ErrCompacted.Code, Oldest: at.Oldest, sentinel: command.ErrCompacted,
			Message: fmt.Sprintf("%s: cannot resume from %s, because the oldest retained revision is %d",
				command.ErrCompacted.Message, w.position(), at.Oldest),
			Hint: "restart the watch from the current state",
		}, nil
	}
	e := Event{ID: r.id}
	if e.Change, err = decodeEvent(r); err != nil {
		return nil, notAnEvent(s, err)
	}
	if w.subset != "" {
		e.ID += subsetSeparator + w.subset
	}
	if e.Op == OpSync && w.request.query.Has("progress") {
		e.Time = w.last.time // The watch needs the revision's time to join a shared stream at this event.
	}
	w.events++
	w.last = markOf(&e)
	return w.fn(e), nil
}

// decodeEvent decodes the change in the event that r has read last.
func decodeEvent(r *eventReader) (Change, error) {
	if r.isItem {
		var c compact.Change
		err := compact.DecodeChange(r.data, &c)
		return changeOf(&c), err
	}
	var wire wireChange
	err := json.Unmarshal(r.data, &wire)
	wire.Op = Op(r.name)
	return wire.change(), err
}

// rebuiltError returns the error for a watch whose position is not part of the server's history.
// The last argument describes the server's current state for the error message.
func (w *watcher) rebuiltError(s server, oldest uint64, now string) error {
	return &Error{
		Address: s.address, Code: command.ErrCompacted.Code, Oldest: oldest, Rebuilt: true, sentinel: command.ErrCompacted,
		Message: fmt.Sprintf("%s is not part of this cluster's history: %s", w.position(), now),
		Hint:    "the cluster was rebuilt or reverted to an older state, or another site was promoted; restart the watch from the current state",
	}
}

// subsetChangedError returns the error for a watch with the Held option that would continue with a
// different set of keys.
func subsetChangedError(s server, oldest uint64) error {
	return &Error{
		Address: s.address, Code: command.ErrCompacted.Code, Oldest: oldest, sentinel: command.ErrCompacted,
		Message: "the edge's subset changed, or the watch moved to a node that holds other keys",
		Hint:    "restart the watch from the current state",
	}
}

// otherSubsetError makes a watch with the Held option skip an edge of another site, where its keys would seem deleted.
func otherSubsetError(s server) error {
	return &Error{
		Address: s.address, Status: http.StatusServiceUnavailable, Code: command.ErrOutsideSubset.Code, sentinel: command.ErrOutsideSubset,
		Message: s.address + " is an edge of another site, and holds other keys",
	}
}

// position describes the watch's position for error messages.
func (w *watcher) position() string {
	if w.request.lastEventID == "" {
		return "the requested start"
	}
	at, _, _ := strings.Cut(w.request.lastEventID, "@")
	return "revision " + at
}

func notAnEvent(s server, err error) error {
	return fmt.Errorf("%s sent an invalid event: %w", s.address, err)
}
