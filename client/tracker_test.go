package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The package cmd/holdfast/cli tests all trackers in the same situations. These tests cover what takes
// too long there, without a virtual clock.

// silentNodes plays the node a, whose streams have only heartbeats, and the node b, which has an event.
func silentNodes(notReady, cutOff *atomic.Bool) stream {
	return func(r *http.Request) (*http.Response, error) {
		w := httptest.NewRecorder()
		w.Header().Set("X-Holdfast-Node", r.URL.Host)
		w.Header().Set("X-Holdfast-Staleness", "0")
		if r.URL.Host == "a" && cutOff.Load() {
			w.Header().Set("X-Holdfast-Staleness", stalenessUnknown)
		}
		switch {
		case r.URL.Host == "a" && notReady.Load():
			rejectPlain(http.StatusServiceUnavailable, "not_ready")(w, r)
		case r.URL.Query().Has("keys"):
			_, _ = io.WriteString(w, "[]")
		case r.URL.Host == "b":
			_, _ = io.WriteString(w, putEvent("1.0", 1))
		default:
			body, feed := io.Pipe()
			go func() {
				defer feed.Close()
				for active := true; active; active = retry.Sleep(r.Context(), heartbeatInterval) {
					_, _ = io.WriteString(feed, ":\n\n")
				}
			}()
			return &http.Response{StatusCode: http.StatusOK, Header: w.Header(), Body: body}, nil
		}
		return w.Result(), nil
	}
}

func TestWatch_ChecksANodeThatSendsOnlyHeartbeats(t *testing.T) {
	for name, tc := range map[string]struct {
		addresses        string
		notReady, cutOff bool // from 20 s to 50 s
		opts             []ReadOption
		want             error
		reports          []bool // the field Stale of each report
	}{
		"healthy":             {addresses: "a b", want: context.DeadlineExceeded},
		"not ready":           {addresses: "a b", notReady: true, want: errEnough},
		"cut off":             {addresses: "a b", cutOff: true, want: errEnough},
		"cut off, with Stale": {addresses: "a b", cutOff: true, opts: []ReadOption{Stale()}, want: errEnough},
		"no other address":    {addresses: "a", cutOff: true, want: context.DeadlineExceeded, reports: []bool{true, false}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var notReady, cutOff atomic.Bool
			var reports []bool
			c, _ := New(Config{
				Addresses: strings.Fields(tc.addresses), HTTP: &http.Client{Transport: silentNodes(&notReady, &cutOff)},
				OnHealth: func(h FollowerHealth) { reports = append(reports, h.Stale) },
			})
			time.AfterFunc(20*time.Second, func() { notReady.Store(tc.notReady); cutOff.Store(tc.cutOff) })
			time.AfterFunc(50*time.Second, func() { cutOff.Store(false) })
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute+time.Second)
			defer cancel()
			err := c.Watch(ctx, "", Start{}, func(Event) error { return errEnough }, tc.opts...)
			if !errors.Is(err, tc.want) || !slices.Equal(reports, tc.reports) {
				t.Errorf("%s: got %v after the reports %v, want %v and %v", name, err, reports, tc.want, tc.reports)
			}
		})
	}
}

func TestCache_KeepsLookingForAFresherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "x=1", "x=2")
		*l.nodes["a"], l.nodes["b"].down = cachedNode{cutAt: time.Now().Add(-time.Hour), applied: 1}, true
		cache := l.cache("a", "b")
		l.update(time.Minute, func() {})
		wantView(t, cache.View(), "1: x=1")
		l.update(searchInterval+2*DefaultCacheHeartbeat, func() { l.nodes["b"].down = false })
		wantView(t, cache.View(), "2: x=2")
	})
}

func TestFollow_RetriesOnlyTemporaryErrorsAfterTheFirstListing(t *testing.T) {
	// Each response is an error status, or the revision of a node. A list of changes or a probe takes only an error.
	for want, responses := range map[string][]int{
		"":               {503},
		"5 6":            {5, 503, 6, 403},
		"5 failing ok 6": {5, 503, 503, 6, 403},
		"5 1":            {5, 1, 403}, // the leader confirms a rollback
	} {
		synctest.Test(t, func(t *testing.T) {
			var calls []string
			left, history := responses, 0
			c, _ := New(Config{
				HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
					w, next := httptest.NewRecorder(), left[0]
					if r.URL.Query().Has("recurse") || next >= http.StatusBadRequest {
						left = left[1:]
					}
					history++ // so that each poll leads to a listing
					if next >= http.StatusBadRequest {
						http.Error(w, `{"error":"failed","message":"failed"}`, next)
					} else {
						w.Header().Set("X-Consul-Index", fmt.Sprint(next))
						w.Header().Set("X-Holdfast-Applied", fmt.Sprint(next))
						w.Header().Set("X-Holdfast-History", fmt.Sprint(history))
						_, _ = io.WriteString(w, "[]")
					}
					return w.Result(), nil
				})},
				OnHealth: func(h FollowerHealth) { calls = append(calls, map[bool]string{true: "ok", false: "failing"}[h.OK()]) },
			})
			err := c.Follow(t.Context(), "", func(l *Listing) error {
				calls = append(calls, fmt.Sprint(l.Meta.Index))
				return nil
			})
			if e, ok := errors.AsType[*Error](err); !ok || e.Status != responses[len(responses)-1] || strings.Join(calls, " ") != want {
				t.Errorf("got %q and %v, want %q", calls, err, want)
			}
		})
	}
}

// A node that is cut off holds the blocking read of the lock's key, and never sees the key's release.
func TestLock_MonitorFollowsTheRenewalsToAnotherNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var cutOff atomic.Bool
		nodes := new(unreadableLock)
		c, _ := New(Config{Addresses: []string{"till", "home"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			switch {
			case r.URL.Host == "home" && r.Method == http.MethodGet:
				_, _ = io.WriteString(w, `[{"Key":"k"}]`)
			case r.URL.Query().Has("index"):
				<-r.Context().Done()
				return nil, r.Context().Err()
			case r.URL.Host == "till" && cutOff.Load():
				rejectPlain(http.StatusInternalServerError, command.ErrNoLeader.Code)(w, r)
			default:
				return nodes.RoundTrip(r)
			}
			return w.Result(), nil
		})}})
		l, err := c.Lock(t.Context(), "k", LockOptions{Value: []byte("v"), TTL: 15 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		defer l.abandon()
		time.AfterFunc(time.Second, func() { cutOff.Store(true) })
		select {
		case <-l.Lost():
		case <-time.After(6 * time.Second):
			t.Error("the lock has not noticed the release after its first renewal")
		}
	})
}

func TestLock_OutlastsARefusalOfItsSessionByAnotherSite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		c, _ := New(Config{Addresses: []string{"home", "till"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			switch {
			case r.URL.Host == "till":
				http.Error(w, `{"error":"forbidden","message":"not this site's session","local":true}`, http.StatusForbidden)
			case time.Since(began) < 10*time.Second:
				return nil, errors.New("connection refused")
			default:
				_, _ = io.WriteString(w, `[{"ID":"s"}]`)
			}
			return w.Result(), nil
		})}})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := c.renewPeriodically(ctx, "s", "", 15*time.Second, time.Now(), func(time.Time) {}); err != nil {
			t.Error(err)
		}
	})
}

func TestFollow_DoesNotMoveToASiteWhereItsTokenHasOtherKeys(t *testing.T) {
	for _, root := range []bool{true, false} { // whether {site} is in the token's root, or in its rules
		synctest.Test(t, func(t *testing.T) {
			c, _ := New(Config{Addresses: []string{"shop", "home"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
				w, site := httptest.NewRecorder(), r.URL.Host
				w.Header().Set("X-Holdfast-Node", site)
				w.Header().Set("X-Holdfast-Staleness", map[string]string{"shop": "60000", "home": "0"}[site])
				if expected := r.Header.Get(headerRootSite); expected != firstRootSite && expected != site {
					http.Error(w, `{"error":"forbidden","message":"other keys","local":true}`, http.StatusForbidden)
					return w.Result(), nil
				}
				if root {
					w.Header().Set(headerRootSite, site)
				} else {
					w.Header().Set("X-Consul-Results-Filtered-By-ACLs", fmt.Sprint(site == "home"))
				}
				_, _ = io.WriteString(w, "[]")
				return w.Result(), nil
			})}})
			_ = c.Follow(t.Context(), "", func(l *Listing) error {
				if l.Meta.Node != "shop" {
					t.Errorf("root %v: got the keys of %s", root, l.Meta.Node)
				}
				return errEnough
			})
		})
	}
}

func TestHealthReporter_ReportsEachCauseOnce(t *testing.T) {
	reports, f := 0, &tracker{}
	r := healthReporter{report: func(FollowerHealth) { reports++ }, problems: map[*tracker]FollowerHealth{}}
	down, denied := context.DeadlineExceeded, &Error{Code: "forbidden"}
	for _, err := range []error{down, denied, down, denied, nil, denied} {
		r.set(f, FollowerHealth{Err: err})
	}
	if reports != 4 {
		t.Errorf("got %d reports, want 4", reports)
	}
}

func TestFollow_ListsAgainOnlyIfChangesCannotContinueTheListing(t *testing.T) {
	type headers map[string]string
	for name, c := range map[string]struct {
		first, later headers
		want         string
	}{
		"idle":             {nil, nil, "recurse from"},
		"other keys":       {nil, headers{"Applied": "12"}, "recurse from"},
		"replaced history": {nil, headers{"History": "1"}, "recurse from keys recurse"},
		"rebuilt cluster":  {nil, headers{"Cluster": "two"}, "recurse from keys recurse"},
		"fewer rights":     {nil, headers{"Rules": "1"}, "recurse from keys recurse"},
		"all rights":       {headers{"Rules": "1"}, nil, "recurse from keys recurse"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var requests []string
			respond := func(r *http.Request) (*http.Response, error) {
				h, w := headers{"Node": "a", "Cluster": "one", "Index": "5", "Applied": "10", "Oldest": "1", "History": "0", "Staleness": "1"}, httptest.NewRecorder()
				if len(requests) == 0 {
					maps.Copy(h, c.first)
				} else {
					maps.Copy(h, c.later)
				}
				w.Header().Set("X-Consul-Index", h["Index"])
				w.Header().Set("X-Holdfast-Next", fmt.Sprint(number(h["Applied"])+1))
				for name, value := range h {
					if value != "" {
						w.Header().Set("X-Holdfast-"+name, value)
					}
				}
				for _, kind := range []string{"recurse", "keys", "from"} {
					if r.URL.Query().Has(kind) {
						requests = append(requests, kind)
					}
				}
				wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
				retry.Sleep(r.Context(), wait)
				fmt.Fprint(w, "[]")
				return w.Result(), nil
			}
			client, _ := New(Config{HTTP: &http.Client{Transport: stream(respond)}})
			calls, done := 0, errors.New("done")
			err := client.Follow(t.Context(), "app/", func(*Listing) error {
				if calls++; calls == 2 {
					return done
				}
				return nil
			})
			if got := strings.Join(requests, " "); err != done || got != c.want {
				t.Errorf("%s: the requests were %q, want %q: %v", name, got, c.want, err)
			}
		})
	}
}
