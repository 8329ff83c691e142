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
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// clusterNodes plays the nodes a and b, each with one key that is named after the node's cluster. A
// node is described by its cluster, followed by "!" if it is cut off, or by "-" if it is down.
func clusterNodes(describe func(host string) string) stream {
	return func(r *http.Request) (*http.Response, error) {
		node, w, q := describe(r.URL.Host), httptest.NewRecorder(), r.URL.Query()
		if node == "-" {
			return nil, errors.New("connection refused")
		}
		id, cutOff := strings.CutSuffix(node, "!")
		for name, value := range map[string]string{"Node": r.URL.Host, "Cluster": id, "Applied": "1", "Staleness": "0", "History": "0"} {
			w.Header().Set("X-Holdfast-"+name, value)
		}
		if cutOff {
			w.Header().Set("X-Holdfast-Staleness", stalenessUnknown)
		}
		switch {
		case r.Method != http.MethodGet:
			_, _ = io.WriteString(w, "true")
		case q.Has("recurse"):
			fmt.Fprintf(w, `[{"Key":%q}]`, id)
		case q.Has("init"):
			fmt.Fprintf(w, "id: 1@k\nevent: put\ndata: {\"KV\":{\"Key\":%q}}\n\nid: 1\nevent: sync\ndata: {\"Index\":1}\n\n", id)
		default:
			_, _ = io.WriteString(w, "[]")
		}
		return w.Result(), nil
	}
}

func TestTrackers_StayWithTheirCluster(t *testing.T) {
	trackers := map[string]func(context.Context, *Client, func(key string)){
		"Follow": func(ctx context.Context, c *Client, got func(string)) {
			_ = c.Follow(ctx, "", func(l *Listing) error { got(l.Records[0].Key); return nil })
		},
		"Watch": func(ctx context.Context, c *Client, got func(string)) {
			for ctx.Err() == nil {
				_ = c.Watch(ctx, "", Start{Init: true}, func(e Event) error { got(e.Record.Key); return nil })
			}
		},
		"Cache": func(ctx context.Context, c *Client, got func(string)) {
			cache, err := c.Cache(ctx, "", CacheOptions{Partial: true})
			if err != nil {
				return
			}
			defer cache.Close()
			for retry.Sleep(ctx, time.Second) {
				for _, key := range []string{"one", "two"} {
					if _, ok := cache.View().Get(key); ok {
						got(key)
					}
				}
			}
		},
	}
	for name, tc := range map[string]struct {
		phases []string // the nodes a and b, for 20 s each
		want   string
		warns  bool
	}{
		"cut off":                       {[]string{"one two", "one! two"}, "one", true},
		"cut off from the start":        {[]string{"one! two"}, "one", true},
		"down":                          {[]string{"one two", "- two"}, "one", true},
		"the other cluster starts late": {[]string{"one -", "- two"}, "one", true},
		"rebuilt":                       {[]string{"one one", "two -"}, "one two", false},
		"rebuilt at the unused address": {[]string{"one one", "one! two", "one! -"}, "one two", true},
		"the other node joins":          {[]string{"one two", "- one", "- two"}, "one two", false},
	} {
		for kind, follow := range trackers {
			synctest.Test(t, func(t *testing.T) {
				const phase = 20 * time.Second
				var (
					began  = time.Now()
					mu     sync.Mutex
					keys   []string
					warned bool
				)
				c, _ := New(Config{
					Addresses: []string{"a", "b"},
					HTTP: &http.Client{Transport: clusterNodes(func(host string) string {
						return strings.Fields(tc.phases[time.Since(began)/phase])[host[0]-'a']
					})},
					OnHealth: func(h FollowerHealth) {
						mu.Lock()
						defer mu.Unlock()
						warned = warned || len(h.OtherCluster) > 0 || strings.Contains(fmt.Sprint(h.Err), "another cluster")
					},
				})
				ctx, cancel := context.WithTimeout(t.Context(), phase*time.Duration(len(tc.phases))-time.Second)
				defer cancel()
				follow(ctx, c, func(key string) {
					if key != "" {
						keys = append(keys, key)
					}
				})
				synctest.Wait()
				if got := strings.Join(slices.Compact(keys), " "); got != tc.want || (tc.warns && !warned) {
					t.Errorf("%s, %s: followed %q, want %q; warned: %v", name, kind, got, tc.want, warned)
				}
			})
		}
	}
}

// The renewal of a lock's session is such a write.
func TestClient_SendsNoWriteToAnotherClusterWhileItFollows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := map[string]string{"a": "one", "b": "two"}
		c, _ := New(Config{Addresses: []string{"a", "b"}, HTTP: &http.Client{Transport: clusterNodes(func(host string) string { return nodes[host] })}})
		_ = c.Follow(t.Context(), "", func(*Listing) error {
			synctest.Wait()
			nodes["a"] = "-"
			if _, _, err := c.Put(t.Context(), "k", nil); err == nil {
				t.Error("the other cluster got the write")
			}
			return errEnough
		})
	})
}

func TestLock_StaysWithItsClusterWhileItWaits(t *testing.T) {
	for name, tc := range map[string]struct {
		phases []string // the nodes a and b, for 40 s each; the lock is free from the second phase on
		want   string   // the node that grants the lock
	}{
		"down":                          {[]string{"one two", "- two", "- two"}, ""},
		"the other cluster starts late": {[]string{"one -", "- two", "- two", "- two"}, ""},
		"another node of the cluster":   {[]string{"one one", "- one"}, "b"},
		"rebuilt":                       {[]string{"one one", "- two", "- two"}, "b"},
	} {
		synctest.Test(t, func(t *testing.T) {
			const phase = 40 * time.Second
			began, granted := time.Now(), ""
			describe := func(host string) string {
				return strings.Fields(tc.phases[min(int(time.Since(began)/phase), len(tc.phases)-1)])[host[0]-'a']
			}
			c, _ := New(Config{Addresses: []string{"a", "b"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
				res, err := clusterNodes(describe)(r)
				if q := r.URL.Query(); err == nil && !q.Has("keys") && !q.Has("consistent") {
					res.Header.Del("X-Holdfast-Cluster")
				}
				if err == nil && r.Method == http.MethodPost {
					res.StatusCode, res.Body = http.StatusInsufficientStorage, io.NopCloser(strings.NewReader(fullStoreRefusal))
				}
				if err != nil || r.Method != http.MethodPut {
					return res, err
				}
				// A session's ID is the name of its cluster.
				cluster, body := describe(r.URL.Host), "[]"
				switch {
				case r.URL.Path == "/v1/session/create":
					body = fmt.Sprintf(`{"ID":%q}`, cluster)
				case r.URL.Path == "/v1/session/renew/"+cluster:
					body = fmt.Sprintf(`[{"ID":%q}]`, cluster)
				case !strings.HasPrefix(r.URL.Path, "/v1/lock/"):
				case r.URL.Query().Get("session") != cluster:
					res.StatusCode, body = http.StatusInternalServerError, `{"error":"invalid_session","message":"invalid session"}`
				case time.Since(began) < phase:
					body = "false"
					retry.Sleep(r.Context(), queueWait)
				default:
					body, granted = "true", r.URL.Host
				}
				res.Body = io.NopCloser(strings.NewReader(body))
				return res, nil
			})}})
			ctx, cancel := context.WithTimeout(t.Context(), phase*time.Duration(len(tc.phases)))
			defer cancel()
			l, err := c.Lock(ctx, "job", LockOptions{})
			if err == nil {
				_ = l.Unlock(ctx)
			}
			if granted != tc.want || (tc.want == "" && !strings.Contains(fmt.Sprint(err), "another cluster")) {
				t.Errorf("%s: granted by %q, want %q: %v", name, granted, tc.want, err)
			}
		})
	}
}
