//go:build linux

package sim

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
)

// intercept is a transport that passes each request to a function.
type intercept func(*http.Request) (*http.Response, error)

func (f intercept) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func (c lockCluster) appliedAtLeader() uint64 {
	name, _ := c.Leader(c.ctx)
	status, _, err := c.only(name, "").ReplicaStatus(c.ctx)
	c.must(err)
	return status.AppliedIndex
}

func (c lockCluster) wantNoSessions() {
	c.t.Helper()
	if sessions, _, err := c.only("n1", "").Sessions(c.ctx); err != nil || len(sessions) > 0 {
		c.t.Errorf("the sessions %v remain: %v", sessions, err)
	}
}

func TestLock_CostsOneRoundTripAndOneEntryIfItIsFree(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		const wan = 60 * time.Millisecond
		for node, roundTrips := range map[string]time.Duration{"n1": 0, "n2": 0, "e1": 1, "y1": 1} {
			var requests int
			api := c.clientAt(intercept(func(r *http.Request) (*http.Response, error) {
				if strings.HasPrefix(r.URL.Path, "/v1/lock/") || strings.HasPrefix(r.URL.Path, "/v1/session/") {
					requests++
				}
				return c.api.Transport.RoundTrip(r)
			}), node)
			var l *client.Lock
			acquire := func() (err error) { l, err = api.Lock(c.ctx, lockKey, client.LockOptions{}); return err }
			release := func() error { return l.Unlock(c.ctx) }
			c.must(acquire()) // opens the connections
			c.must(release())

			for i, step := range []func() error{acquire, release} {
				requests = 0
				before, began := c.appliedAtLeader(), time.Now()
				c.must(step())
				took := time.Since(began)
				if entries := c.appliedAtLeader() - before; requests != 1 || entries != 1 || took/wan != roundTrips {
					t.Errorf("step %d at %s took %d requests, %d entries and %v", i, node, requests, entries, took)
				}
			}
		}
		c.wantNoSessions()
	})
}

func TestLock_IsAcquiredOnceIfTheFirstResponseIsLost(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		for _, node := range []string{"n2", "e1", "y1"} {
			api := c.clientAt(intercept(func(r *http.Request) (*http.Response, error) {
				res, err := c.api.Transport.RoundTrip(r)
				if err == nil && r.Method == http.MethodPost {
					_ = res.Body.Close()
					return nil, io.ErrUnexpectedEOF
				}
				return res, err
			}), node)
			l, err := api.Lock(c.ctx, node, client.LockOptions{Try: true})
			c.must(err)
			if rec, _, err := api.Get(c.ctx, node, client.Consistent()); err != nil || rec.Session != l.Session || rec.LockIndex != 1 {
				t.Errorf("at %s, the lock of %s is %+v: %v", node, l.Session, rec, err)
			}
			c.must(l.Unlock(c.ctx))
		}
		c.wantNoSessions()
	})
}

func TestLock_IsNotAcquiredByADelayedFirstRequest(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		for _, node := range []string{"n2", "e1", "y1"} {
			for _, givesUp := range []bool{false, true} {
				ctx, cancel := context.WithCancel(c.ctx)
				var delayed *http.Request
				api := c.clientAt(intercept(func(r *http.Request) (*http.Response, error) {
					if r.Method != http.MethodPost {
						return c.api.Transport.RoundTrip(r)
					}
					body, _ := io.ReadAll(r.Body)
					delayed, _ = http.NewRequest(r.Method, r.URL.String(), bytes.NewReader(body))
					httptrace.ContextClientTrace(r.Context()).WroteHeaders()
					if givesUp {
						cancel()
					}
					return nil, io.ErrUnexpectedEOF
				}), node)
				l, err := api.Lock(ctx, lockKey, client.LockOptions{})
				cancel()
				if !givesUp {
					c.must(err)
					c.must(l.Unlock(c.ctx))
				} else if !errors.Is(err, context.Canceled) {
					t.Fatalf("at %s, a canceled Lock returned %v", node, err)
				}

				res, err := c.api.Transport.RoundTrip(delayed)
				c.must(err)
				body, _ := io.ReadAll(res.Body)
				_ = res.Body.Close()
				if !bytes.Contains(body, []byte("has already ended")) {
					t.Fatalf("at %s, the delayed request got %s", node, body)
				}
				c.wantNoSessions()
			}
		}
	})
}
