package client

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

var (
	// errLastEvent ends a forwarded stream after an event that says why.
	errLastEvent = errors.New("the stream has ended")
	// errOtherStream ends a forwarded stream whose caller must see the header of the next response.
	errOtherStream = errors.New("the cluster, the token's rights or the edge's keys have changed")
)

// forwardStream passes on the events of a stream of changes, which a watcher resumes at other nodes.
func (c *Client) forwardStream(w http.ResponseWriter, in *http.Request, r request) error {
	r.follows, r.accept, r.lastEventID = true, "text/event-stream, "+acceptJSON, in.Header.Get("Last-Event-Id")
	out := &streamRelay{w: w, seen: c.seen}
	prefix := strings.TrimPrefix(strings.TrimPrefix(r.path, "/v1/changes"), "/")
	err := (&watcher{c: c, prefix: prefix, request: r, relay: out}).runAsTracker(in.Context())
	switch {
	case !out.begun:
		return err
	case errors.Is(err, command.ErrTooStale) && in.Header[heartbeat.HeaderIfStranded] == nil: // The Go client would take it for a change.
		_, _ = fmt.Fprintf(w, "event: error\ndata: %s\n\n", errorAnswer(err).Body) // The caller may be gone.
	case err != errLastEvent:
		panic(http.ErrAbortHandler)
	}
	return nil
}

// streamRelay joins the streams of several nodes into one response.
type streamRelay struct {
	w                      http.ResponseWriter
	seen                   *revisionTracker
	begun                  bool
	cluster, rules, subset string // as the caller knows them
	lastEvent              time.Time
}

// begin takes the response of a node. It returns an error if that does not continue the earlier ones.
func (s *streamRelay) begin(res *http.Response) error {
	cluster, rules, subset := res.Header.Get("X-Holdfast-Cluster"), res.Header.Get("X-Holdfast-Rules"), res.Header.Get("X-Holdfast-Held-Subset")
	if !s.begun {
		s.begun, s.cluster, s.rules, s.subset = true, cluster, rules, subset
		writeHead(s.w, res.StatusCode, multiplex.FieldsOf(res.Header))
	}
	if cluster != s.cluster || rules != s.rules || subset != s.subset {
		return errOtherStream
	}
	return nil
}

// pass writes the event that r has read last. It returns an error if the stream must end.
func (s *streamRelay) pass(r *eventReader) error {
	s.lastEvent = time.Now()
	if rules, ok := strings.CutPrefix(r.comment, "rules "); ok {
		s.rules = rules
	}
	switch Op(r.name) {
	case OpPut, OpDelete, OpLock, OpUnlock, OpSync:
		s.seen.note(revisionOfEvent(r.id))
	}
	if _, err := s.w.Write(r.raw); err != nil {
		return err
	}
	if r.name == "compacted" {
		return errLastEvent
	}
	if r.r.Buffered() > 0 {
		return nil
	}
	return http.NewResponseController(s.w).Flush()
}

// endsWith reports whether the caller must learn that all servers have failed, although the error may be temporary.
func (s *streamRelay) endsWith(err error) bool {
	return errors.Is(err, command.ErrTooStale) || time.Since(s.lastEvent) > DefaultTimeout
}
