package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// streaming responds to each request with the next of its streams, and records the request's URI
// and Last-Event-ID.
type streaming struct {
	t       *testing.T
	streams []string
	asked   []string
}

func (s *streaming) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.Contains(r.Header.Get("Accept"), "text/event-stream") {
		s.t.Errorf("asked for %q", r.Header.Get("Accept"))
	}
	s.asked = append(s.asked, r.URL.RequestURI()+" after "+r.Header.Get("Last-Event-ID"))
	if len(s.streams) == 0 {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	_, _ = io.WriteString(w, s.streams[0])
	s.streams = s.streams[1:]
}

// putEvent returns a put as a server-sent event.
func putEvent(id string, index int) string {
	return fmt.Sprintf("id: %s\nevent: put\ndata: %s\n\n", id, put(index))
}

var errEnough = errors.New("enough")

// until returns a callback that appends the ID of each event to *ids, and stops the watch at the
// event with the given ID.
func until(last string, ids *[]string) func(Event) error {
	return func(e Event) error {
		*ids = append(*ids, e.ID+" "+string(e.Op))
		if e.ID == last {
			return errEnough
		}
		return nil
	}
}

// The client repeats a default read if the server has an older revision than the client has seen.
// It must not wait for the end of the first response, because a stream has none.
func TestWatch_StartsAtAServerThatIsBehindTheClient(t *testing.T) {
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Holdfast-Applied", "2")
		_, _ = io.WriteString(w, ":\nid: 2\n\n")
		if r.URL.Query().Has("consistent") {
			_, _ = io.WriteString(w, putEvent("15.0", 15))
		}
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
	}))
	c.seen.note(14)
	if err := c.Watch(t.Context(), "k/", Start{}, until("15.0", new([]string))); !errors.Is(err, errEnough) {
		t.Error(err)
	}
}

func TestWatch_ResumesAfterLastEventAtNextServer(t *testing.T) {
	a := &streaming{t: t, streams: []string{
		":\nid: 7\n\n" + putEvent("8.0", 8) + putEvent("9.1", 9) + "id: 10.0\nevent: pu", // cut off inside an event
		putEvent("14.0", 14) + putEvent("15.0", 15),
	}}
	b := &streaming{t: t, streams: []string{
		putEvent("10.0", 10) + ":\nid: 12\n\n", // a heartbeat sets the last position
	}}
	c := connect(t, closed(t), serve(t, a.ServeHTTP), serve(t, b.ServeHTTP))
	var got []string
	err := c.Watch(t.Context(), "k/", Start{From: 8}, until("15.0", &got), Stale())
	if !errors.Is(err, errEnough) || !slices.Equal(got, []string{"8.0 put", "9.1 put", "10.0 put", "14.0 put", "15.0 put"}) {
		t.Errorf("%v: %v", got, err)
	}
	if !slices.Equal(a.asked, []string{"/v1/changes/k/?from=8&stale= after ", "/v1/changes/k/?from=8&stale= after 12"}) ||
		!slices.Equal(b.asked, []string{"/v1/changes/k/?from=8&stale= after 9.1"}) {
		t.Errorf("%q %q", a.asked, b.asked)
	}
}

func TestWatch_InitListsCurrentKeysFirst(t *testing.T) {
	a := &streaming{t: t, streams: []string{
		":\n\n" + putEvent("7@k", 3), // cut off during the initial listing
		":\n\n",                      // cut off again
		strings.ReplaceAll(putEvent("7@l", 5), "\n", "\r\n") + "event: sync\nid: 7\ndata: {\"Index\":\ndata: 7}\n\n" + putEvent("8.0", 8),
	}}
	c := connect(t, serve(t, a.ServeHTTP))
	var got []string
	err := c.Watch(t.Context(), "", Start{Init: true}, until("8.0", &got))
	if !errors.Is(err, errEnough) || !slices.Equal(got, []string{"7@k put", "7@l put", "7 sync", "8.0 put"}) {
		t.Errorf("%v: %v", got, err)
	}
	if !slices.Equal(a.asked, []string{"/v1/changes/?init= after ", "/v1/changes/?init= after 7@k", "/v1/changes/?init= after 7@k"}) {
		t.Errorf("%q", a.asked)
	}
	var e Event
	long := strings.Repeat("A", 200_000)
	a.streams = []string{"id: 9.0\nevent: delete\ndata: {\"Index\":9,\"Op\":\"delete\",\"KV\":{\"Key\":\"k\"},\"Prev\":{\"Key\":\"k\",\"Value\":\"" + long + "\"}}\n\n"}
	err = c.Watch(t.Context(), "", Start{After: "8.0", Init: true}, func(got Event) error { e = got; return errEnough })
	if !errors.Is(err, errEnough) || e.Op != OpDelete || e.Index != 9 || e.Record.Key != "k" || e.Prev == nil || len(e.Prev.Value) != 150_000 {
		t.Errorf("%.200v %v", e, err)
	}
}

func TestWatch_FailsWhenHistoryIsCompacted(t *testing.T) {
	a := &streaming{t: t, streams: []string{putEvent("8.0", 8) + "id:\nevent: compacted\ndata: {\"Oldest\":17}\n\n"}}
	c := connect(t, serve(t, a.ServeHTTP))
	var got []string
	err := c.Watch(t.Context(), "", Start{From: 1}, until("", &got))
	var apiErr *Error
	if !errors.Is(err, command.ErrCompacted) || !errors.As(err, &apiErr) || apiErr.Oldest != 17 || len(got) != 1 || !strings.Contains(err.Error(), "revision 8.0") {
		t.Errorf("%v %v", got, err)
	}
}

// After a cluster is rebuilt, a watch's position is invalid or refers to different changes.
func TestWatch_FailsWhenClusterWasRebuilt(t *testing.T) {
	long.Skip(t)
	back := &streaming{t: t, streams: []string{putEvent("8.0", 8), "id:\nevent: compacted\ndata: {\"Oldest\":2,\"Index\":5}\n\n"}}
	clusters := []string{"first", "", "first", "second"}
	other := &streaming{t: t, streams: []string{putEvent("8.0", 8), ":\n\n", ":\n\n", putEvent("9.0", 9)}}
	for name, serving := range map[string]http.HandlerFunc{
		"the index has gone back": back.ServeHTTP,
		"it is another cluster": func(w http.ResponseWriter, r *http.Request) {
			if id := clusters[0]; id != "" {
				w.Header().Set("X-Holdfast-Cluster", id)
			}
			clusters = clusters[1:]
			other.ServeHTTP(w, r)
		},
	} {
		var got []string
		err := connect(t, serve(t, serving)).Watch(t.Context(), "", Start{}, until("", &got))
		var apiErr *Error
		if !errors.Is(err, command.ErrCompacted) || !errors.As(err, &apiErr) || !apiErr.Rebuilt || len(got) != 1 || !strings.Contains(err.Error(), "revision 8.0") {
			t.Errorf("%s: %v %v", name, got, err)
		}
	}
}

func TestWatch_ReturnsInitialErrors(t *testing.T) {
	fn := func(Event) error { return nil }
	refused := connect(t, serve(t, reject(400, "bad_request", "Invalid from")))
	if err := refused.Watch(t.Context(), "", Start{}, fn); err == nil || err.Error() != "Invalid from" {
		t.Error(err)
	}
	var none *UnreachableError
	if err := connect(t, closed(t)).Watch(t.Context(), "", Start{}, fn); !errors.As(err, &none) {
		t.Error(err)
	}
	if err := refused.Watch(t.Context(), "/k", Start{}, fn); err == nil || !strings.Contains(err.Error(), "slash") {
		t.Error(err)
	}
	garbage := &streaming{t: t, streams: []string{"id: 1.0\nevent: put\ndata: {\n\n"}}
	if err := connect(t, serve(t, garbage.ServeHTTP)).Watch(t.Context(), "", Start{}, fn); err == nil || len(garbage.asked) != 2 {
		t.Errorf("%v after %q", err, garbage.asked)
	}
}

// stream is an http.RoundTripper for use in a synctest bubble. The test supplies the response body.
type stream func(*http.Request) (*http.Response, error)

func (s stream) RoundTrip(r *http.Request) (*http.Response, error) { return s(r) }

// A watch survives an outage of several minutes, and detects a server that has gone silent.
func TestWatch_SurvivesOutagesAndSilentServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancelCause(t.Context())
		began := time.Now()
		var tries []time.Duration
		c, err := New(Config{Addresses: []string{"a"}, Timeout: 5 * time.Second, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			if r.URL.Path == "/healthz" { // Only the stream's connection is silent.
				return httptest.NewRecorder().Result(), nil
			}
			now := time.Since(began)
			tries = append(tries, now)
			if now > 0 && now < 5*time.Minute {
				return nil, errors.New("nobody there")
			}
			body, feed := io.Pipe()
			context.AfterFunc(r.Context(), func() { feed.CloseWithError(r.Context().Err()) })
			go func() {
				_, _ = io.WriteString(feed, putEvent(fmt.Sprintf("%d.0", len(tries)), 1))
			}()
			return &http.Response{StatusCode: 200, Header: http.Header{}, Body: body}, nil
		})}})
		if err != nil {
			t.Fatal(err)
		}
		events := 0
		err = c.Watch(ctx, "", Start{}, func(Event) error {
			if events++; events == 1 {
				time.Sleep(time.Hour) // Time in the callback must not count as a stall.
				began = time.Now().Add(-time.Nanosecond)
			} else {
				time.AfterFunc(time.Second, func() { cancel(errEnough) })
			}
			return nil
		})
		if !errors.Is(err, errEnough) || events != 2 {
			t.Errorf("%d events: %v", events, err)
		}
		// A heartbeat is due every 15 s, and the timeout adds 5 s.
		if tries[1] < 20*time.Second || tries[1] > 21*time.Second || len(tries) < 100 || len(tries) > 200 {
			t.Errorf("%d tries, the second after %v", len(tries), tries[1])
		}
	})
}
