package http

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// Besides changes, a feed tells its client about the node's staleness and the token's rights. It uses comments, because a
// client may take any event for a change. EventSource hides comments, so a feed with the parameter progress also gets events.

// heartbeatDelay is how long a heartbeat event waits for a busy feed to catch up.
const heartbeatDelay = 100 * time.Millisecond

// heartbeat appends the node's staleness in milliseconds. caughtUp is set if the feed has sent all that the hub has.
func (f *feedRequest) heartbeat(b []byte, caughtUp bool) []byte {
	b = append(b, ":\n: staleness "...)
	info, err := f.x.s.unguarded.Read(f.x.Context(), command.ReadOptions{Mode: command.ReadStale}, func(command.View) error { return nil })
	info.StalenessKnown = info.StalenessKnown && err == nil && f.delayedUntil == 0
	if info.StalenessKnown {
		b = appendMilliseconds(b, info.Staleness)
	} else {
		b = append(b, "unknown"...)
	}
	if f.x.ifStranded != "" && f.x.s.readiness.stranded.Load() {
		b = append(b, " stranded"...)
	}
	if caughtUp {
		f.noteStaleness(&info)
	}
	return f.appendStaleness(f.appendPosition(append(b, '\n')))
}

// noteStaleness sets f.freshAsOf from a read whose changes the feed has all sent.
func (f *feedRequest) noteStaleness(info *command.ReadInfo) {
	f.freshAsOf = time.Time{}
	if info.StalenessKnown {
		f.freshAsOf = time.Now().Add(-info.Staleness)
	}
}

// appendStaleness appends the heartbeat event if the client wants it, and schedules the next heartbeat. The event has the age of
// what the feed has sent, which exceeds the node's staleness while the feed is behind.
func (f *feedRequest) appendStaleness(b []byte) []byte {
	f.due = time.Now().Add(f.interval)
	if !f.Progress {
		return b
	}
	b = append(b, "event: heartbeat\ndata: {\"Staleness\":"...)
	if f.freshAsOf.IsZero() {
		b = append(b, "null"...)
	} else {
		b = appendMilliseconds(b, time.Since(f.freshAsOf))
	}
	return append(b, "}\n\n"...)
}

// appendPosition ends an event without data. Unless the listing is still in progress, the event has the ID at which to resume.
func (f *feedRequest) appendPosition(b []byte) []byte {
	if !f.listing {
		b = feed.AppendID(b, f.x.s.feeds.Position(&f.Cursor))
	}
	return append(b, '\n')
}

// appendDelay appends a comment if the feed has begun to wait for an edge's replay, or has caught up after it.
func (f *feedRequest) appendDelay(b []byte, caughtUp bool) []byte {
	switch {
	case f.delayedUntil == 0:
	case !f.toldDelay:
		f.toldDelay = true
		return append(b, ": replaying\n\n"...)
	case caughtUp && !f.listing, f.x.s.feeds.Position(&f.Cursor).WholeRevision() >= f.delayedUntil:
		f.delayedUntil, f.toldDelay = 0, false
		return append(b, ": replayed\n\n"...)
	}
	return b
}

// rightsNotice announces a change of the keys that the token may read, or returns nil.
func (f *feedRequest) rightsNotice(before, now *acl.Authorizer) (b []byte) {
	lost, gained := now.HidesMoreThan(before, f.FullPrefix), before.HidesMoreThan(now, f.FullPrefix)
	if lost {
		b = append(b, ": rights lost\n\n"...)
	}
	if gained {
		b = append(b, ": rights gained\n\n"...)
	}
	if b == nil {
		return nil
	}
	if f.Progress {
		b = fmt.Appendf(b, "event: rights\ndata: {\"Lost\":%t,\"Gained\":%t}\n\n", lost, gained)
	}
	return append(b, ": rules "+rulesID(now, f.FullPrefix)+"\n\n"...)
}

// tooStale returns an error if the feed has passed its max_stale.
func (f *feedRequest) tooStale(dismissed bool) error {
	switch {
	case f.x.staleness == nil:
		return nil
	case dismissed:
		return context.Cause(f.x.staleness.ctx)
	case f.delayedUntil != 0:
		return errReplaying(f.x.s.feeds.Position(&f.Cursor).WholeRevision())
	}
	return nil
}

// sendError sends the last event of a feed that has failed. The Go client gets the error when it reconnects, and
// would take the event for a change.
func (f *feedRequest) sendError(err error) {
	b := f.x.appendLateFailure([]byte("event: error\ndata: "), err)
	if f.x.ifStranded == "" {
		_ = f.send(append(b, "\n\n"...)) // the client may be gone
	}
}
