package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// OpSync is the Op of an event that is no change: all keys there were have been
// listed, as of its Index.
const OpSync Op = "sync"

// Event is one change, or OpSync.
type Event struct {
	Change
	// ID names the place behind this event, for Start.After.
	ID string
}

// Start says where a watch begins; the zero value is now.
type Start struct {
	// From asks for all changes from this index on.
	From uint64
	// Init asks for all keys there are first, as if each were just put, then
	// OpSync, then what changes after it. From must be 0.
	Init bool
	// After goes on behind the event with this ID, and makes the others void.
	After string
}

// How long a watch waits between two rounds over servers that gave it nothing.
const (
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
)

// heartbeatInterval is how often a server gives a sign of life on a stream.
const heartbeatInterval = 15 * time.Second

// Watch calls fn for each change of a key under the prefix, in order, none left
// out and none twice, until ctx ends, whose cause it returns, or fn fails, whose
// error comes back unchanged. It continues at another server when the current one
// fails or, unless Stale is given, is no longer ready. Once connected, it does not give up.
//
// Errors: command.ErrCompacted when what comes next is no longer kept, as an
// *Error that tells the oldest revision, or that the cluster has another past than the
// one that was followed (Rebuilt); begin anew with Init then.
func (c *Client) Watch(ctx context.Context, prefix string, start Start, fn func(Event) error, opts ...ReadOption) error {
	if strings.HasPrefix(prefix, "/") {
		return leadingSlashError("prefix", prefix)
	}
	o := read(opts)
	o.query.SetNonZero("from", start.From)
	if start.Init {
		o.query.Set("init", "")
	}
	w := watcher{c: c, fn: fn, request: o.request("/v1/changes/" + prefix)}
	w.request.accept, w.request.lastEventID = "text/event-stream, application/json", start.After
	backoff := retry.Backoff{Min: minRetryDelay, Max: maxRetryDelay}
	for {
		before := w.events
		err := c.failover(ctx, w.request, func(s server) (bool, error) { return true, w.follow(ctx, s) })
		apiErr, refused := err.(*Error) // not one inside an UnreachableError
		switch {
		case w.ended != nil:
			return w.ended
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case !w.connected, isMisconfigured(err), refused && !apiErr.temporary():
			return err
		case w.events > before:
			backoff.Reset()
		}
		if !backoff.Wait(ctx) {
			return context.Cause(ctx)
		}
	}
}

// watcher is one Watch.
type watcher struct {
	c         *Client
	fn        func(Event) error
	request   request
	connected bool
	cluster   string // whose history the last place is of; empty until a server has said it
	events    int
	ended     error // ends the watch
}

// follow reads one stream. The error says why it ended; nil that the watch did.
func (w *watcher) follow(ctx context.Context, s server) error {
	ctx, dog := newWatchdog(ctx, w.c.timeout+w.request.wait)
	defer dog.stop()
	res, _, err := w.c.send(ctx, s, w.request, dog)
	if err != nil {
		return dog.cause(err)
	}
	defer func() { _ = res.Body.Close() }()
	w.request.defaultMode = false                             // it goes on behind an event, wherever that is
	if id := res.Header.Get("X-Holdfast-Cluster"); id != "" { // an older node does not say it
		if w.cluster != "" && w.cluster != id {
			w.ended = w.rebuiltError(s, 0, "this is another cluster")
			return nil
		}
		w.cluster = id
	}
	dog.limit = heartbeatInterval + w.c.timeout
	r := eventReader{r: bufio.NewReaderSize(watchedReader{res.Body, dog}, 64<<10), id: w.request.lastEventID}
	for heard := time.Now(); ; heard = time.Now() {
		err := r.next()
		w.connected = w.connected || r.begun
		if err != nil {
			if err == errNoEvents {
				return foreignError(s, res, "no stream of events")
			}
			return dog.cause(unexpectedEOF(err))
		}
		if len(r.data) > 0 {
			// fn may take its time.
			dog.timer.Stop()
			if w.ended, err = w.deliver(s, &r); w.ended != nil || err != nil {
				return err
			}
			dog.reset()
		}
		w.request.lastEventID = r.id
		if len(r.data) == 0 && time.Since(heard) > heartbeatInterval/2 {
			if err := w.checkReady(ctx, s); err != nil {
				return err
			}
			dog.reset()
		}
	}
}

// checkReady returns an error if the watch should leave a server that sends only heartbeats. A
// voter that is cut off or cannot apply changes still sends them, but reports that it is not ready.
func (w *watcher) checkReady(ctx context.Context, s server) error {
	if len(*w.c.servers.Load()) == 1 || w.request.query.Has("stale") {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, w.c.timeout)
	defer cancel()
	_, _, err := w.c.fetchOnce(ctx, s, getRequest("/readyz"), nil)
	if errors.Is(err, command.ErrNotReady) {
		return err
	}
	return nil
}

// deliver hands an event to fn. ended is what ends the watch.
func (w *watcher) deliver(s server, r *eventReader) (ended, err error) {
	if r.name == "compacted" {
		var at struct{ Oldest, Index uint64 }
		if err := json.Unmarshal(r.data, &at); err != nil {
			return nil, notAnEvent(s, err)
		}
		if at.Index > 0 {
			return w.rebuiltError(s, at.Oldest, fmt.Sprintf("the cluster is at revision %d", at.Index)), nil
		}
		return &Error{
			Address: s.address, Code: command.ErrCompacted.Code, Oldest: at.Oldest, sentinel: command.ErrCompacted,
			Message: fmt.Sprintf("%s: what follows %s, the oldest kept is %d", command.ErrCompacted.Message, w.position(), at.Oldest),
			Hint:    "begin again with what there is now",
		}, nil
	}
	var wire wireChange
	if err := json.Unmarshal(r.data, &wire); err != nil {
		return nil, notAnEvent(s, err)
	}
	wire.Op = Op(r.name)
	w.events++
	return w.fn(Event{Change: wire.change(), ID: r.id}), nil
}

// rebuiltError is the error of a watch whose place is of another past than the server's.
func (w *watcher) rebuiltError(s server, oldest uint64, now string) error {
	return &Error{
		Address: s.address, Code: command.ErrCompacted.Code, Oldest: oldest, Rebuilt: true, sentinel: command.ErrCompacted,
		Message: fmt.Sprintf("%s is of another past: %s", w.position(), now),
		Hint:    "the cluster was built anew, put back to a backup, or has another home; begin again with what there is now",
	}
}

// position says for people where the watch is.
func (w *watcher) position() string {
	if w.request.lastEventID == "" {
		return "the beginning asked for"
	}
	at, _, _ := strings.Cut(w.request.lastEventID, "@")
	return "revision " + at
}

func notAnEvent(s server, err error) error {
	return fmt.Errorf("%s sent something that is not an event of Holdfast: %w", s.address, err)
}

// eventReader takes server-sent events off a stream.
type eventReader struct {
	r *bufio.Reader
	// Of the last event. id stays until another one comes.
	id, name string
	data     []byte // valid until the next event
	line     []byte
	begun    bool // a line of an event or a comment has come
}

// errNoEvents: what was read is no stream of events.
var errNoEvents = errors.New("no event")

// next reads up to the end of an event, which has no data when it only moves the
// id. io.EOF says that the stream ended, maybe inside one.
func (e *eventReader) next() error {
	e.name, e.data = "", e.data[:0]
	id := e.id
	for {
		line, err := e.readLine()
		if !e.begun && len(e.line) > 0 {
			if e.begun = canStartStream(e.line); !e.begun {
				return errNoEvents
			}
		}
		if err != nil {
			return err
		}
		if len(line) == 0 {
			e.id = id
			return nil
		}
		field, value, _ := bytes.Cut(line, []byte(":"))
		value = bytes.TrimPrefix(value, []byte(" "))
		switch string(field) {
		case "id":
			id = string(value)
		case "event":
			e.name = string(value)
		case "data":
			if len(e.data) > 0 {
				e.data = append(e.data, '\n')
			}
			e.data = append(e.data, value...)
		}
	}
}

// canStartStream reports whether a stream of events may begin with a line, or what has come of it.
func canStartStream(line []byte) bool {
	line = bytes.TrimSpace(line)
	return len(line) == 0 || slices.ContainsFunc([]string{":", "id:", "event:", "data:", "retry:"}, func(field string) bool {
		n := min(len(field), len(line))
		return field[:n] == string(line[:n])
	})
}

// readLine reads a line of any length, without its end.
func (e *eventReader) readLine() ([]byte, error) {
	e.line = e.line[:0]
	for {
		part, err := e.r.ReadSlice('\n')
		e.line = append(e.line, part...)
		if err == nil {
			return bytes.TrimRight(e.line, "\r\n"), nil
		}
		if !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
	}
}
