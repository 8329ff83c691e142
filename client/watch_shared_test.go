package client

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// changeLog is a server, for use in a synctest bubble, that streams one change per revision.
type changeLog struct {
	t *testing.T
	c *Client

	mu      sync.Mutex
	changed *sync.Cond
	sizes   []int // of the value at each revision; -1 for a change of another prefix
	oldest  int   // streams that need an earlier revision get a compacted event
	epoch   int   // streams end when it changes
	streams int   // number of open streams
	hour    int   // part of the time of every change
}

func newChangeLog(t *testing.T) *changeLog {
	l := &changeLog{t: t}
	l.changed = sync.NewCond(&l.mu)
	var err error
	if l.c, err = New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(l.open)}}); err != nil {
		t.Fatal(err)
	}
	return l
}

// update changes the log, and waits until all watchers have reacted.
func (l *changeLog) update(change func()) {
	l.mu.Lock()
	change()
	l.changed.Broadcast()
	l.mu.Unlock()
	synctest.Wait()
}

func (l *changeLog) put(size int) { l.update(func() { l.sizes = append(l.sizes, size) }) }

func (l *changeLog) open(r *http.Request) (*http.Response, error) {
	body, feed := io.Pipe()
	revision, _, _ := strings.Cut(r.Header.Get("Last-Event-ID"), ".")
	sent, _ := strconv.Atoi(revision)
	ctx := r.Context()
	context.AfterFunc(ctx, func() {
		feed.CloseWithError(ctx.Err())
		l.mu.Lock()
		defer l.mu.Unlock()
		l.changed.Broadcast()
	})
	go func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.streams++
		defer func() { l.streams--; feed.Close() }()
		for epoch, hour := l.epoch, l.hour; ctx.Err() == nil && epoch == l.epoch; sent++ {
			if sent == len(l.sizes) {
				l.changed.Wait()
				sent--
				continue
			}
			event := fmt.Sprintf(":\nid: %d\n\n", sent+1)
			if sent+1 < l.oldest {
				event = "id:\nevent: compacted\ndata: {\"Oldest\":1}\n\n"
			} else if size := l.sizes[sent]; size >= 0 {
				value := base64.StdEncoding.EncodeToString(make([]byte, size))
				event = fmt.Sprintf(`id: %d.0`+"\nevent: put\n"+`data: {"Index":%[1]d,"KV":{"Value":%q},"Prev":{"Value":"AA=="},"Author":{},"Time":"2030-01-01T%02d:00:00Z"}`+"\n\n", sent+1, value, hour)
			}
			l.mu.Unlock()
			_, _ = io.WriteString(feed, event)
			l.mu.Lock()
		}
	}()
	return &http.Response{StatusCode: http.StatusOK, Body: body}, nil
}

func (l *changeLog) wantStreams(n int) {
	l.t.Helper()
	synctest.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams != n {
		l.t.Errorf("%d streams are open, want %d", l.streams, n)
	}
}

// testWatch is a watch that records the revisions that it receives, and overwrites each event.
type testWatch struct {
	t    *testing.T
	stop context.CancelFunc
	hold chan struct{} // the callback waits until it is closed
	mu   sync.Mutex
	got  []uint64
	err  error
}

func (l *changeLog) follow(prefix string, held bool, opts ...ReadOption) *testWatch {
	ctx, stop := context.WithCancel(l.t.Context())
	f := &testWatch{t: l.t, stop: stop, hold: make(chan struct{})}
	if !held {
		close(f.hold)
	}
	go func() {
		err := l.c.Watch(ctx, prefix, Start{From: 1}, func(e Event) error {
			if e.Index > 1 {
				<-f.hold
			}
			if e.Record.Value[0] != 0 || e.Prev.Value[0] != 0 || e.Prev.Key != "" || e.Author.Reason != "" {
				l.t.Errorf("revision %d shows the modifications of another watch", e.Index)
			}
			e.Record.Value[0], e.Prev.Value[0], e.Prev.Key, e.Author.Reason = 1, 1, "mine", "mine"
			f.mu.Lock()
			defer f.mu.Unlock()
			f.got = append(f.got, e.Index)
			return nil
		}, opts...)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.err = err
	}()
	synctest.Wait()
	return f
}

func (f *testWatch) want(revisions string, err error) {
	f.t.Helper()
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	if got := fmt.Sprint(f.got); got != revisions || !errors.Is(f.err, err) {
		f.t.Errorf("got %s, %v; want %s, %v", got, f.err, revisions, err)
	}
}

func TestWatch_SharesAStreamWithEqualWatches(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newChangeLog(t)
		first, second := l.follow("a/", false), l.follow("a/", false)
		l.follow("b/", false)
		l.follow("a/", false, Stale())
		l.put(1)
		l.put(1)
		l.wantStreams(3)
		late := l.follow("a/", false)
		l.put(1)
		l.wantStreams(3)
		first.stop()
		first.want("[1 2 3]", context.Canceled)
		l.put(1)
		second.want("[1 2 3 4]", nil)
		late.want("[1 2 3 4]", nil)
		second.stop()
		late.stop()
		l.wantStreams(2)
		if n := len(l.c.watches.byTarget); n != 2 {
			t.Errorf("%d groups remain, want 2", n)
		}
	})
}

func TestWatch_SlowCallbackDelaysOnlyItsOwnWatch(t *testing.T) {
	long.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		l := newChangeLog(t)
		fast, slow := l.follow("", false), l.follow("", true)
		l.put(1)
		l.put(1)
		for range 3 {
			l.put(maxQueued / 2)
		}
		fast.want("[1 2 3 4 5]", nil)
		slow.want("[1]", nil)
		if n := len(l.c.watches.byTarget["/v1/changes/"].stream.subscribers); n != 1 {
			t.Errorf("the stream queues events for %d watches, want 1", n)
		}
		close(slow.hold)
		slow.want("[1 2 3 4 5]", nil)
		l.put(1)
		slow.want("[1 2 3 4 5 6]", nil)
		l.wantStreams(1)
	})
}

func TestWatch_SharedStreamResumesOrReportsToEachWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newChangeLog(t)
		both := []*testWatch{l.follow("", false), l.follow("", false)}
		l.put(1)
		l.put(-1)
		l.put(-1)
		// The heartbeats have moved the stream past the compaction point.
		l.update(func() { l.epoch, l.oldest, l.sizes = 1, 4, append(l.sizes, 1) })
		time.Sleep(maxRetryDelay)
		l.wantStreams(1)
		l.update(func() { l.epoch, l.oldest, l.sizes = 2, 6, append(l.sizes, 1, 1) })
		time.Sleep(maxRetryDelay)
		for _, f := range both {
			f.want("[1 4]", command.ErrCompacted)
		}
		l.wantStreams(0)
	})
}

func TestWatch_DoesNotJoinTheStreamOfAnotherHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newChangeLog(t)
		l.follow("", false)
		l.follow("", false)
		l.put(1)
		l.update(func() { l.hour++ })
		other := l.follow("", false)
		l.put(1)
		other.want("[1 2]", nil)
		l.wantStreams(2)
	})
}

// The server may have withdrawn the right to read a change since the shared stream received it.
func TestWatch_GetsNoSharedEventFromBeforeItBegan(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newChangeLog(t)
		l.follow("", false)
		l.follow("", false)
		l.put(1)
		l.put(1)
		l.update(func() { l.sizes[1] = -1 })
		late := l.follow("", false)
		l.put(1)
		late.want("[1 3]", nil)
	})
}
