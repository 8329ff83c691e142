package http

import (
	"context"
	"errors"
	"math"
	nethttp "net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/internal/httpwire/compact"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// heartbeatInterval is the time between two heartbeats of a feed, unless the client asks for one every second.
	heartbeatInterval = 15 * time.Second
	// replayPoll is how often a feed looks for changes that an edge has yet to replay.
	replayPoll = 250 * time.Millisecond
)

// feedRequest serves GET /v1/changes/PREFIX as a stream of server-sent events. Package feed describes them.
type feedRequest struct {
	feed.Cursor
	x      *Exchange
	prefix string
	// listing is set while the feed sends the initial listing, which is the state at the position
	// Pos. The field listed holds the last key sent.
	listing bool
	listed  string
	resumed bool // the request has a Last-Event-ID

	interval  time.Duration   // between two heartbeats
	due       time.Time       // when the next heartbeat is
	freshAsOf time.Time       // the events so far include all writes before this time; zero if that is unknown
	dismissed <-chan struct{} // the result of Exchange.dismissal

	// subsetChanged is closed when the subset of an edge may have changed, and is nil on a member.
	subsetChanged <-chan struct{}
	stopWatching  func()
	// delayedUntil is the node's revision when the feed last had to wait for a replay, or 0 once the feed
	// has reached it. toldDelay is set while the client knows of the delay.
	delayedUntil uint64
	toldDelay    bool
}

// feedBuffers pools the send buffers of feeds, so that an idle feed holds none.
var feedBuffers = sync.Pool{New: func() any { b := make([]byte, 0, 4<<10); return &b }}

// wantsFeed reports whether the client asked for a stream.
func (x *Exchange) wantsFeed() bool {
	return x.Query.Has(ParamStream) || strings.Contains(headerValue(x.Request.Header, "Accept"), "text/event-stream")
}

var (
	kindEvents        = []string{"text/event-stream"}
	kindCompactEvents = []string{compact.StreamType}
	headNo            = []string{"no"}
)

// getFeed streams the changes under prefix until the client disconnects, the server stops, the next
// change has been compacted, or an edge no longer holds the keys.
func (s *Server) getFeed(x *Exchange, prefix string) error {
	f := &feedRequest{FullPrefix: x.Root() + prefix, Progress: x.Query.Has(ParamProgress), x: x, prefix: prefix}
	f.Values.From = splice.MinSize
	opts, err := x.prefixReadOptions(prefix)
	var placed bool
	if err == nil {
		placed, err = f.parseStart()
	}
	if err != nil {
		return err
	}

	f.subsetChanged, f.stopWatching = x.watchSubset()
	defer func() { f.stopWatching() }()
	var applied uint64
	var reused bool // the client may have seen its position in a history that was lost
	info, err := x.Store.Read(x.Context(), opts, func(v command.View) error {
		applied, reused = v.Revision(), f.resumed && f.Pos.Revision > 0 && f.Pos.Revision < v.Advanced()
		x.clusterHeader(v.Cluster().ID)
		if !placed {
			f.Pos = command.EndOf(applied)
			if !f.listing {
				return nil
			}
		}
		return f.checkNextEvent(v)
	})
	if err == nil {
		err = x.discountReplay(&info, opts, prefix, f.Pos.WholeRevision())
	}
	if err != nil {
		return x.FailRead(&info, err)
	}

	f.History = info.History
	x.ReadHeaders(&info, max(applied, 1))
	x.oldestHeader(&info)
	h := x.Writer.Header()
	h["Content-Type"] = kindEvents
	// A proxy may buffer or rewrite a stream whose type it does not know.
	f.Compact = strings.HasPrefix(headerValue(x.Request.Header, "Accept"), compact.StreamType+",") && !proxied(x.Request.Header)
	if f.Compact {
		h["Content-Type"] = kindCompactEvents
	}
	h["X-Accel-Buffering"] = headNo // tells proxies not to buffer events
	f.interval, f.dismissed = heartbeatInterval, x.dismissal(opts.Mode)
	if !placed {
		f.noteStaleness(&info)
	}
	if f.Progress {
		x.SetHeader("X-Holdfast-Progress", "true") // an older node ignores the parameter
	}
	if f.Progress || x.ifStranded != "" {
		f.interval = heartbeat.Interval
		x.SetHeader(heartbeat.Header, heartbeat.InBody)
	}
	x.noteStranded(nethttp.StatusOK)
	x.Writer.WriteHeader(nethttp.StatusOK)
	x.out = nil // the pooled buffer may be large

	if reused {
		_ = f.send(feed.AppendCompacted(nil, &info, true)) // the client may be gone
		return nil
	}

	s.feeds.Join(&f.Cursor, applied)
	defer s.feeds.Leave(&f.Cursor)
	x.limitUnsent()
	if err := f.run(); err != nil {
		x.Log().Debug("change stream was interrupted", "prefix", prefix, "error", err)
		panic(nethttp.ErrAbortHandler)
	}
	f.reportReplacement()
	return nil
}

// reportReplacement sends a compacted event if the node stops in order to replace the revisions that the
// feed has sent. The client would otherwise resume at the same revision of another history.
func (f *feedRequest) reportReplacement() {
	if f.x.s.stopping.Err() == nil {
		return
	}
	info, err := f.x.Store.Read(f.x.s.stopping, command.ReadOptions{Mode: command.ReadStale}, func(command.View) error { return nil })
	if replacesHistory(err) {
		_ = f.send(feed.AppendCompacted(nil, &info, true)) // the client may be gone
	}
}

// checkNextEvent returns an error if the feed's next event is corrupt, or is in history that this node
// has not yet received. A stream that has begun could not tell the client why it should try another node.
func (f *feedRequest) checkNextEvent(v command.View) (err error) {
	if f.listing {
		err = v.ScanAt(command.Range{Prefix: f.prefix, After: f.listed}, f.Pos.Revision, func(command.Record) bool { return false })
	} else {
		err = v.ChangesAfter(f.prefix, f.Pos, f.Pos.Revision+1, func(command.Change) bool { return false })
	}
	if (errors.Is(err, command.ErrHistoryAway) && !command.IsReplaying(err)) || errors.Is(err, command.ErrCorrupt) {
		return err
	}
	return nil // other errors become an event or end the stream later
}

// parseStart sets the feed's start from the Last-Event-ID header or the "from" parameter, and
// reports whether the request has either. If it has neither, the feed starts at the current
// revision.
func (f *feedRequest) parseStart() (placed bool, err error) {
	q := &f.x.Query
	if q.Has(ParamTo) || q.Has(ParamLimit) {
		return false, BadRequest("Invalid to or limit: they cannot be used with a stream")
	}
	from, err := q.PositiveNumber(ParamFrom)
	if err != nil {
		return false, err
	}
	if id := headerValue(f.x.Request.Header, "Last-Event-Id"); id != "" {
		f.resumed = true
		return true, f.resume(id)
	}
	f.listing = q.Has(ParamInit)
	switch {
	case from > 0 && f.listing:
		return false, BadRequest("Cannot specify ?from with ?init, which starts from the current state")
	case from > 0:
		f.Pos = command.EndOf(from - 1)
		return true, nil
	}
	return false, nil
}

// resume positions the feed after the event with the given ID.
func (f *feedRequest) resume(id string) (err error) {
	wrong := BadRequest("Invalid Last-Event-ID: " + strconv.Quote(id) + " is not an event ID")
	revision, key, listing := strings.Cut(id, "@")
	revision, k, inside := strings.Cut(revision, ".")
	n, err := strconv.ParseUint(revision, 10, 64)
	if err != nil {
		return wrong
	}
	f.Pos = command.EndOf(n)
	switch {
	case listing:
		f.listing = true
		f.listed, err = url.QueryUnescape(key)
	case inside:
		n, err = strconv.ParseUint(k, 10, 32)
		f.Pos.K = uint32(n)
		f.Unfinished = f.Pos.Revision
	}
	if err != nil || (listing && inside) {
		return wrong
	}
	return nil
}

// run sends events until the feed ends. If it returns an error, the caller must abort the
// connection.
func (f *feedRequest) run() error {
	s, ctx := f.x.s, f.x.Context()
	who := f.x.Identity()
	// Send the position first, so that a client that is disconnected before the first event knows
	// where to resume.
	if f.send(f.appendPosition([]byte(":\n"))) != nil {
		return nil
	}
	if f.rejectUnknownPosition() {
		return nil
	}

	stranded := s.readiness.becameStranded.Wait()
	f.due = time.Now()
	if !f.Progress { // EventSource does not show the staleness in the headers.
		f.due = f.due.Add(f.interval)
	}
	silence := time.NewTimer(f.interval)
	defer silence.Stop()
	for s.stopping.Err() == nil && ctx.Err() == nil && f.x.stillAllowed() {
		dismissed := wake.IsClosed(f.dismissed)
		if err := f.tooStale(dismissed); err != nil {
			f.sendError(err)
			return nil
		}
		if dismissed || wake.IsClosed(stranded) {
			f.due, stranded = time.Now(), s.readiness.becameStranded.Wait()
		}

		buffer := feedBuffers.Get().(*[]byte)
		f.noteSubsetChange()
		b, caughtUp, err := f.gather((*buffer)[:0])
		if command.IsReplaying(err) {
			retry.Sleep(ctx, replayPoll)
			err = nil
		}
		if err == nil && len(b) == 0 && time.Until(f.due) <= 0 {
			if !s.readiness.stranded.Load() && f.rejectUnknownPosition() {
				return nil
			}
			b = f.heartbeat(b, caughtUp && !f.listing)
		} else if f.Progress && time.Since(f.due) > heartbeatDelay && f.send(f.appendStaleness(nil)) != nil {
			return nil
		}
		if b, err = f.withinSubset(b, err); err != nil {
			f.Values.Reset()
		} else {
			b = f.appendDelay(b, caughtUp)
		}

		if now := f.x.Identity(); now != who {
			if note := f.rightsNotice(who.Authorizer, now.Authorizer); note != nil && f.send(note) != nil {
				return nil
			}
			who = now
		}

		gone, some := false, len(b) > 0
		if some {
			gone = f.sendParts(b, &f.Values) != nil
			f.Values.Reset()
		}
		if cap(b) <= maxPooledBuffer {
			*buffer = b
			feedBuffers.Put(buffer)
		}
		switch {
		case gone, errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrOutsideSubset), ctx.Err() != nil, s.stopping.Err() != nil:
			return nil
		case err != nil:
			return err
		case dismissed:
			return command.ErrNoLeader
		case some, !caughtUp:
			continue
		}

		token, err := f.x.watchToken()
		if err != nil {
			return nil // the client gets the error when it reconnects
		}
		silence.Reset(time.Until(f.due))
		select {
		case <-f.Ready():
		case <-f.subsetChanged:
		case <-silence.C:
		case <-stranded:
		case <-f.dismissed:
		case <-token.changed:
		case <-ctx.Done():
		case <-s.stopping.Done():
		}
		token.stop()
	}
	return nil
}

// noteSubsetChange stops relying on the hub's earlier events if the edge's subset may have changed.
func (f *feedRequest) noteSubsetChange() {
	select {
	case <-f.subsetChanged:
		f.stopWatching()
		f.subsetChanged, f.stopWatching = f.x.watchSubset()
		f.x.s.feeds.Rejoin(&f.Cursor)
	default:
	}
}

// withinSubset takes the result of gathering events, and discards the events if an edge no longer
// holds the feed's keys. Their IDs could make the client resume after changes that it has missed.
// The feed then ends, and the client gets the error when it reconnects. A feed of only the held keys
// could reconnect, so it gets a compacted event, which makes the client start again. So does a
// feed whose earlier events belong to revisions that the edge has replaced.
func (f *feedRequest) withinSubset(b []byte, err error) ([]byte, error) {
	if err == nil {
		var now command.ReadInfo
		if now, err = f.x.checkSubset(); err != nil {
			b = b[:0]
		} else if now.History > f.History {
			return feed.AppendCompacted(b[:0], &now, true), command.ErrCompacted
		}
	}
	if err == errSubsetChanged {
		b = feed.AppendSubsetChanged(b[:0], f.x.s.status.Status().Revision)
	}
	return b, err
}

// rejectUnknownPosition checks whether the feed's position is above every revision that this
// cluster has issued. Such a position comes from another cluster or from before a rebuild. If so,
// it sends a compacted event and returns true.
func (f *feedRequest) rejectUnknownPosition() bool {
	at := f.x.s.feeds.Position(&f.Cursor).Revision
	now, err := f.x.Store.Read(f.x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(command.View) error { return nil })
	if err != nil || at <= now.Revision || !f.x.neverIssued(at) {
		return false
	}
	// If the send fails, the client gets the event when it reconnects.
	_ = f.send(feed.AppendCompacted(nil, &now, true))
	return true
}

// send writes and flushes b. The client has WriteTimeout to accept it.
func (f *feedRequest) send(b []byte) error { return f.sendParts(b, nil) }

func (f *feedRequest) sendParts(b []byte, values *splice.List) error {
	f.x.extendWriteDeadline()
	if err := f.x.writeParts(b, values); err != nil {
		return err
	}
	// A failed flush cancels the request's context.
	_ = nethttp.NewResponseController(f.x.Writer).Flush()
	f.x.chargePiece(len(b) + values.Size())
	return nil
}

// gather appends about feed.ChunkSize bytes of the next events to b and returns the extended buffer. It
// also reports whether the feed has caught up, so that there is nothing more to send for now. If
// the error is command.ErrCompacted, the buffer holds the feed's final event.
func (f *feedRequest) gather(b []byte) (out []byte, caughtUp bool, err error) {
	if f.listing {
		return f.gatherList(b)
	}
	out, covered, err := f.x.s.feeds.Collect(&f.Cursor, b, f.x.Root(), f.x.MayRead)
	if covered || (err != nil && !replacesHistory(err)) {
		return out, len(out) == 0, err
	}
	out, err = f.catchUp(b)
	return out, false, err
}

// catchUp reads from the store the changes that the hub does not have.
func (f *feedRequest) catchUp(b []byte) ([]byte, error) {
	var reached command.Position
	restore := f.Unfinished
	b, err := f.read(b, command.ReadOptions{}, func(b []byte, v command.View) ([]byte, error) {
		var err error
		f.Unfinished = restore // a read may be repeated
		reached, err = feed.Scan(v, f.prefix, f.Pos, math.MaxUint64, time.Now(), func(ch *command.Change) (more bool, err error) {
			if f.IsFull(b) {
				return false, nil
			}
			c, err := feed.DescribeChange(v, ch)
			b = feed.AppendChange(f.AppendEnd(b, ch.At), ch.At, &c, f.Compact, &f.Values)
			f.Unfinished = ch.At.Revision
			return true, err
		})
		return f.AppendEnd(b, reached), err
	})
	if err == nil {
		f.Pos = reached
	} else {
		f.Unfinished = restore
	}
	return b, err
}

// gatherList appends the next entries of the initial listing, and the sync event after the last
// entry. If this node has not applied the feed's revision, gatherList waits for up to
// one heartbeat. The result late is true if that wait has timed out.
func (f *feedRequest) gatherList(b []byte) (out []byte, late bool, err error) {
	at, listed, whole := f.Pos.Revision, f.listed, false
	o := command.ReadOptions{MinRevision: at, Wait: f.interval}
	b, err = f.read(b, o, func(b []byte, v command.View) ([]byte, error) {
		listed, whole = f.listed, true
		v.BorrowValues()
		err := v.ScanAt(command.Range{Prefix: f.prefix, After: listed}, at, func(r command.Record) bool {
			if whole = !f.IsFull(b); whole {
				b = f.AppendEntry(b, at, &r)
				listed = r.Key
			}
			return whole
		})
		return b, err
	})
	if errors.Is(err, command.ErrRevisionNotReached) {
		return b, true, nil
	}
	if err != nil {
		return b, false, err
	}
	f.listed = listed
	if whole {
		f.listing = false
		b = feed.AppendSync(b, at)
	}
	return b, false, nil
}

// replacesHistory reports whether a read failed because the node is about to replace revisions that
// it may have served.
func replacesHistory(err error) bool {
	return errors.Is(err, command.ErrDiverged) || errors.Is(err, command.ErrAhead)
}

// read calls fn to append events to b from a stale read of the local state. If the data has been
// compacted, or the feed's earlier events belong to revisions that the node has replaced, read
// returns a compacted event and command.ErrCompacted instead.
func (f *feedRequest) read(b []byte, o command.ReadOptions, fn func([]byte, command.View) ([]byte, error)) ([]byte, error) {
	s := f.x.s
	ctx, cancel := context.WithCancel(f.x.Context())
	defer cancel()
	defer context.AfterFunc(s.stopping, cancel)()
	o.Mode = command.ReadStale
	var out []byte
	var after, applied uint64
	lost := false
	info, err := f.x.Store.Read(ctx, o, func(v command.View) (err error) {
		after, applied = f.Pos.WholeRevision(), v.Revision()
		lost = f.Pos.Revision < v.Restored() || v.Given(f.Pos.Revision) != nil
		f.Values.Reset() // a read may be repeated
		out, err = fn(b[:0], v)
		return err
	})
	if err != nil || info.History > f.History {
		f.Values.Reset()
	}
	if f.x.awaitsReplay(&info, f.prefix, after) {
		f.delayedUntil = applied
	}
	switch {
	case replacesHistory(err), info.History > f.History:
		return feed.AppendCompacted(b[:0], &info, true), command.ErrCompacted
	case err == nil:
		return out, nil
	case errors.Is(err, command.ErrCompacted):
		return feed.AppendCompacted(b[:0], &info, lost), command.ErrCompacted
	default:
		return b[:0], err
	}
}
