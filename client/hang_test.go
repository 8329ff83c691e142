package client

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// idleNodes plays nodes with the key k, which never changes. A node's name selects its behavior.
type idleNodes struct {
	frozen  atomic.Bool // the node "freezes" hangs
	pings   atomic.Int64
	holder  atomic.Value // the session that holds the key
	reached atomic.Bool  // the node "ok" has received a read
}

func (n *idleNodes) client(addresses string, onHealth func(FollowerHealth)) *Client {
	c, _ := New(Config{Addresses: strings.Fields(addresses), Token: "t", HTTP: &http.Client{Transport: n}, OnHealth: onHealth})
	return c
}

func (n *idleNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	w, q, name, isPing := httptest.NewRecorder(), r.URL.Query(), r.URL.Hostname(), r.URL.Path == "/healthz"
	hangs := func() bool { return strings.HasPrefix(name, "hangs") || (name == "freezes" && n.frozen.Load()) }
	if name == "ok" && !isPing && r.Method == http.MethodGet {
		n.reached.Store(true)
	}
	var delay time.Duration
	leaderless := name == "leaderless" && !isPing && !q.Has("stale")
	switch {
	case name == "distant":
		delay = 2 * time.Second
	case leaderless:
		delay = 7 * time.Second
	case r.Method == http.MethodGet:
		delay, _ = time.ParseDuration(q.Get("wait"))
	}
	for retry.Sleep(r.Context(), delay) && hangs() {
		delay = time.Second
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	for field, value := range map[string]string{"X-Holdfast-Node": name, "X-Holdfast-Staleness": "0", "X-Consul-Index": "1", "X-Holdfast-Applied": "1", "X-Holdfast-History": "0"} {
		w.Header().Set(field, value)
	}
	if name == "stale" {
		w.Header().Set("X-Holdfast-Staleness", "60000")
	}
	body := "[]"
	switch {
	case isPing:
		n.pings.Add(1)
	case leaderless:
		rejectPlain(http.StatusInternalServerError, command.ErrNoLeader.Code)(w, r)
	case name == "edge":
		rejectPlain(http.StatusMisdirectedRequest, command.ErrOutsideSubset.Code)(w, r)
	case r.Method == http.MethodPost:
		n.holder.Store(q.Get("session"))
		body = "true"
	case r.URL.Path == "/v1/session/create":
		n.holder.Store("s")
		body = `{"ID":"s"}`
	case strings.HasPrefix(r.URL.Path, "/v1/session/renew/"):
		body = `[{"ID":"s"}]`
	case r.Method != http.MethodGet:
		body = "true"
	case q.Has("keys"), q.Has("from"):
	case strings.HasPrefix(r.URL.Path, "/v1/kv/"):
		holder, _ := n.holder.Load().(string)
		body = `[{"Key":"k","Session":"` + holder + `"}]`
	case strings.HasPrefix(r.URL.Path, "/v1/changes/"):
		events, feed := io.Pipe()
		go func() {
			defer feed.Close()
			_, _ = io.WriteString(feed, "id: 1\nevent: sync\ndata: {\"Index\":1}\n\n")
			for retry.Sleep(r.Context(), heartbeatInterval) {
				if !hangs() {
					_, _ = io.WriteString(feed, ":\n\n")
				}
			}
		}()
		return &http.Response{StatusCode: http.StatusOK, Header: w.Header(), Body: events}, nil
	}
	_, _ = io.WriteString(w, body)
	return w.Result(), nil
}

// idleTrackers holds functions that follow the key k until ctx is done. They call started when they
// have the key.
var idleTrackers = map[string]func(ctx context.Context, c *Client, started func()){
	"Cache": func(ctx context.Context, c *Client, started func()) {
		if cache, err := c.Cache(ctx, "k", CacheOptions{}); err == nil {
			started()
			<-ctx.Done()
			cache.Close()
		}
	},
	"Follow": func(ctx context.Context, c *Client, started func()) {
		_ = c.Follow(ctx, "k", func(*Listing) error { started(); return nil })
	},
	"Watch": func(ctx context.Context, c *Client, started func()) {
		_ = c.Watch(ctx, "k", Start{Init: true}, func(Event) error { started(); return nil })
	},
	"Lock": func(ctx context.Context, c *Client, started func()) {
		if l, err := c.Lock(ctx, "k", LockOptions{TTL: 5 * time.Minute}); err == nil {
			started()
			<-ctx.Done()
			l.stop()
		}
	},
}

func TestTrackers_StartInTimeIfAnyServerCanServe(t *testing.T) {
	for _, tc := range []struct {
		addresses string
		timeout   time.Duration
		only      string
	}{
		{addresses: "hangs ok", timeout: 5 * time.Second},
		{addresses: "hangs ok", timeout: time.Second},
		{addresses: "hangs edge hangs2 ok", timeout: 5 * time.Second},
		{addresses: "stale hangs", timeout: 5 * time.Second},
		{addresses: "stale hangs ok", timeout: 5 * time.Second},
		{addresses: "distant edge", timeout: 30 * time.Second},
		{addresses: "leaderless ok", timeout: 5 * time.Second, only: "Cache"},
		{addresses: "hangs leaderless", timeout: 5 * time.Second, only: "Cache"},
	} {
		for name, follow := range idleTrackers {
			if tc.only != "" && tc.only != name {
				continue
			}
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
				defer cancel()
				inTime, began := false, time.Now()
				follow(ctx, new(idleNodes).client(tc.addresses, nil), func() { inTime = inTime || time.Since(began) < tc.timeout })
				if !inTime {
					t.Errorf("%s with the servers %q has not started within %v", name, tc.addresses, tc.timeout)
				}
			})
		}
	}
}

func TestTrackers_NoticeAHangingServerAlike(t *testing.T) {
	for name, follow := range idleTrackers {
		for _, addresses := range []string{"freezes ok", "freezes"} {
			for _, after := range []time.Duration{time.Second, 5100 * time.Millisecond, 31 * time.Second} {
				synctest.Test(t, func(t *testing.T) {
					var nodes idleNodes
					var warned atomic.Bool
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					go follow(ctx, nodes.client(addresses, func(h FollowerHealth) { warned.Store(!h.OK()) }), func() {})
					time.Sleep(after)
					nodes.frozen.Store(true)
					time.Sleep(pingInterval + pingTimeout + time.Second)
					if alone := addresses == "freezes"; warned.Load() != alone || nodes.reached.Load() == alone {
						t.Errorf("%s with %q, after %v: warned is %v, moved is %v", name, addresses, after, warned.Load(), nodes.reached.Load())
					}
					nodes.frozen.Store(false)
					time.Sleep(time.Minute)
					if warned.Load() {
						t.Errorf("%s with %q, after %v: no recovery was reported", name, addresses, after)
					}
				})
			}
		}
	}
}

func TestTrackers_SharePings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var nodes idleNodes
		c := nodes.client("ok", nil)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 50 {
			go idleTrackers["Watch"](ctx, c, func() {})
			time.Sleep(pingInterval / 50)
		}
		time.Sleep(10 * pingInterval)
		if nodes.pings.Load() > 11 {
			t.Errorf("got %d pings in 11 intervals", nodes.pings.Load())
		}
	})
}

func TestJournalRequests_LeaveAHangingNodeBeforeWritesTimeOut(t *testing.T) {
	for name, send := range map[string]func(context.Context, *Client){
		"changes": func(ctx context.Context, c *Client) { _, _ = c.JournalChanges(ctx, command.PointInTime{}) },
		"ack":     func(ctx context.Context, c *Client) { _, _ = c.AckJournal(ctx, "j", command.JournalAck{}) },
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			send(t.Context(), new(idleNodes).client("hangs ok", nil))
			if took := time.Since(began); took >= command.DefaultJournalWait { // in virtual time
				t.Errorf("%s took %v", name, took)
			}
		})
	}
}

func TestLock_RenewsAtAnyAddressThatResponds(t *testing.T) {
	for _, addresses := range []string{"edge freezes ok", "freezes hangs1 hangs2 hangs3 ok"} {
		synctest.Test(t, func(t *testing.T) {
			var nodes idleNodes
			c := nodes.client(addresses, nil)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			time.AfterFunc(9*time.Second, func() { nodes.frozen.Store(true) })
			if err := c.renewPeriodically(ctx, "s", "k", 15*time.Second, time.Now(), func(time.Time) {}); err != nil {
				t.Errorf("%s: %v", addresses, err)
			}
		})
	}
}
