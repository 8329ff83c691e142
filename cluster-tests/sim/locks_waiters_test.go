//go:build linux

package sim

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// rawWaiter uses the HTTP API of lock queues directly, with a session that never expires.
type rawWaiter struct {
	lockCluster
	node, session string
}

func (c lockCluster) rawWaiterAt(node string) rawWaiter {
	id, _, err := c.clientAt(c.api.Transport, node).CreateSession(c.ctx, client.Session{})
	c.must(err)
	return rawWaiter{c, node, id}
}

// leave is the method with which expect sends DELETE /v1/lock-queue.
const leave = "LEAVE"

// expect checks the response to a request, which is empty if the request is canceled after timeout.
func (w rawWaiter) expect(want, method, query string, timeout time.Duration) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.ctx, timeout)
	defer cancel()
	route := "/v1/lock/"
	if method == leave {
		method, route = http.MethodDelete, "/v1/lock-queue/"
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://"+at(w.node, httpPort)+route+lockKey+"?session="+w.session+query, strings.NewReader("raw"))
	w.must(err)
	var body []byte
	if res, err := w.api.Do(r); err == nil {
		defer res.Body.Close()
		body, _ = io.ReadAll(res.Body)
	}
	if got := strings.TrimSpace(string(body)); got != want {
		w.t.Errorf("%s %s at %s: %q, want %q", method, query, w.node, got, want)
	}
}

func TestLock_SkipsAWaiterThatHasGone(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		for _, node := range []string{"n2", "e1", "y1"} {
			holder, left := c.arrive("n1"), c.rawWaiterAt(node)
			left.expect("false", "PUT", "&wait=3s", time.Minute)
			left.expect("false", leave, "", time.Minute)
			c.rawWaiterAt(node).expect("false", "PUT", "&wait=200ms", time.Second)
			c.rawWaiterAt(node).expect("", "PUT", "&wait=10s", 200*time.Millisecond)
			c.serveInOrder(time.Second, holder, c.arrive("n3"))
			left.expect("true", "PUT", "", time.Minute)
			left.expect("The session holds the lock, so it cannot leave the queue", leave, "", time.Minute)
			left.expect("true", "DELETE", "", time.Minute)
		}
	})
}

func TestLock_SkipsAWaiterThatLeavesDuringItsRequest(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		for _, node := range []string{"n2", "e1", "y1"} {
			for _, release := range []time.Duration{time.Second, 4 * time.Second} {
				holder, w, released := c.arrive("n1"), c.rawWaiterAt(node), make(chan struct{})
				time.AfterFunc(500*time.Millisecond, func() { rawWaiter{c, "n3", w.session}.expect("false", leave, "", time.Minute) })
				time.AfterFunc(release, func() { defer close(released); holder.unlock() })
				w.expect("false", "PUT", "&wait=15s", time.Minute)
				<-released
				w.expect("false", "DELETE", "", time.Minute)
			}
		}
	})
}

func TestLock_EndsTheRequestOfAWaiterThatHasGone(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		defer c.arrive("n1").unlock()
		for node, other := range map[string]string{"n2": "n3", "e1": "n3", "y1": "y1"} {
			for _, after := range []time.Duration{500 * time.Millisecond, 4 * time.Second} {
				for _, how := range []string{"DELETE", leave} {
					w, done := c.rawWaiterAt(node), make(chan struct{})
					time.AfterFunc(after, func() { defer close(done); rawWaiter{c, other, w.session}.expect("false", how, "", time.Minute) })
					w.expect("false", "PUT", "&wait=1m", after+time.Second)
					<-done
				}
			}
		}
	})
}

func TestLock_IsNotConfirmedBeforeItsClaim(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, w := c.arrive("n1"), c.rawWaiterAt("n2")
		w.expect("false", "PUT", "&wait=3s", time.Minute)
		holder.unlock()
		check := `{"KV":{"Verb":"check-session","Key":"` + lockKey + `","Session":"` + w.session + `"}}`
		for _, want := range []int{http.StatusConflict, http.StatusOK} {
			for _, node := range []string{"n2", "e1", "y1"} {
				for query, ops := range map[string]string{"?consistent": check, "": check + `,{"KV":{"Verb":"set","Key":"` + lockKey + `2"}}`} {
					r, err := http.NewRequestWithContext(c.ctx, "PUT", "http://"+at(node, httpPort)+"/v1/txn"+query, strings.NewReader("["+ops+"]"))
					c.must(err)
					res, err := c.api.Do(r)
					c.must(err)
					c.must(res.Body.Close())
					if res.StatusCode != want {
						t.Errorf("%s at %s: status %d, want %d", ops, node, res.StatusCode, want)
					}
				}
			}
			w.expect("true", "PUT", "", time.Minute)
		}
	})
}

func TestLock_WaitsForTheEndOfAPause(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		api := c.clientAt(c.api.Transport, "n1")
		holder, next := c.arrive("n1"), c.arrive("n2")
		_, err := api.SetLockPause(c.ctx, command.IndefinitePause)
		c.must(err)
		holder.unlock()
		time.Sleep(3 * time.Second)
		if rec, _, err := api.Get(c.ctx, lockKey); err != nil || rec.Session != "" {
			t.Errorf("the holder is %q: %v", rec.Session, err)
		}
		_, err = api.SetLockPause(c.ctx, 0)
		c.must(err)
		next.unlock()
	})
}

func TestLock_KeepsThePlaceOfAWaiterThatPolls(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, poller := c.arrive("n1"), c.rawWaiterAt("e1")
		poller.expect("false", "PUT", "&wait=200ms", time.Minute)
		later := c.arrive("n2")
		time.AfterFunc(3*time.Second, holder.unlock)
		poller.expect("true", "PUT", "&wait=4s", time.Minute)
		if rec, _, err := c.clientAt(c.api.Transport, "n1").Get(c.ctx, lockKey, client.Consistent()); string(rec.Value) != "raw" {
			t.Errorf("the claim has written %q: %v", rec.Value, err)
		}
		poller.expect("true", "DELETE", "", time.Minute)
		later.unlock()
	})
}

func TestLock_LeavesNoTraceOfADeadWaiter(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, api := c.arrive("n1"), c.clientAt(c.api.Transport, "n1")
		c.rawWaiterAt("n2").expect("", "PUT", "&wait=10s", 3*time.Second)
		c.rawWaiterAt("n2").expect("", "PUT", "&wait=10s", 3*time.Second)
		holder.unlock()
		if rec, _, err := api.Get(c.ctx, lockKey); err != nil || len(rec.Value) > 0 {
			t.Errorf("the value is %q: %v", rec.Value, err)
		}
		_, _, err := api.Delete(c.ctx, lockKey) // the second waiter's turn creates the key again
		c.must(err)
		time.Sleep(6 * time.Second)
		if rec, _, err := api.Get(c.ctx, lockKey); err == nil {
			t.Errorf("the key remains: %+v", rec)
		}
	})
}

func TestLock_IsReleasedAtASiteThatHasBecomeReadOnly(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, next := c.arrive("e1"), c.arrive("n1")
		_, err := c.clientAt(c.api.Transport, "n1").SetSitePolicy(c.ctx, command.SitePolicy{Site: "east", ReadOnly: true})
		c.must(err)
		c.serveInOrder(time.Second, holder, next)
	})
}

// hangingNode withholds the responses of n2 once hangs is set.
type hangingNode struct {
	http.RoundTripper
	hangs atomic.Bool
}

func (h *hangingNode) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := h.RoundTripper.RoundTrip(r)
	if err != nil || !h.hangs.Load() || r.URL.Hostname() != "n2" {
		return res, err
	}
	_ = res.Body.Close()
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestLock_LeavesAHangingNodeInTimeForItsTurn(t *testing.T) {
	withLockCluster(t, func(t *testing.T, c lockCluster) {
		holder, link := c.arrive("n1"), &hangingNode{RoundTripper: c.api.Transport}
		time.AfterFunc(200*time.Millisecond, func() { link.hangs.Store(true); holder.unlock() })
		ctx, cancel := context.WithTimeout(c.ctx, 5*time.Second)
		defer cancel()
		l, err := c.clientAt(link, "n2", "n3").Lock(ctx, lockKey, client.LockOptions{})
		c.must(err)
		c.must(l.Unlock(c.ctx))
	})
}
