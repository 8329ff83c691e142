package http

import (
	"context"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
)

func (r *remote) setReady(ready bool, state string) {
	r.n.mu.Lock()
	defer r.n.mu.Unlock()
	r.n.status.Ready, r.n.status.State = ready, state
}

// finish reads a whole response, and returns its status.
func (r *remote) finish(t *testing.T, target string) int {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	res, err := r.do(ctx, r.root, nethttp.MethodGet, target, nil)
	if err != nil {
		return 0
	}
	defer res.Body.Close()
	_, _ = io.Copy(io.Discard, res.Body)
	return res.StatusCode
}

func TestUnreadyVoter_DismissesOnlyRequestsThatNeedCurrentData(t *testing.T) {
	for _, row := range []struct {
		target, state string
		status        int // 0 if the request keeps waiting
	}{
		{"/v1/kv/a?index=NOW", "Follower", 500},
		{"/v1/kv/a?index=NOW&consistent", "Leader", 500},
		{"/v1/session/list?index=NOW", "Follower", 500},
		{"/v1/changes/none?from=NOW&wait=1m", "Follower", 500},
		{"/v1/changes/a?stream", "Follower", 200},
		{"/v1/kv/lock?index=NOW&consistent", "Follower", 200},
		{"/v1/kv/a?index=NOW&stale", "Follower", 0},
		{"/v1/changes/a?stream&stale", "Follower", 0},
		{"/v1/kv/a?index=NOW", "Learner", 0},
	} {
		inBothProtocols(t, func(t *testing.T, r *remote) {
			r.serve()
			r.n.mu.Lock()
			r.n.records["lock"] = command.Record{Key: "lock", Flags: command.ConsulLockFlags, Session: "holder", ModifyRevision: 1}
			r.n.mu.Unlock()
			r.setReady(false, row.state)
			began := time.Now()
			status := r.finish(t, strings.Replace(row.target, "NOW", fmt.Sprint(r.n.revision), 1))
			took := time.Since(began)
			if ended := took <= strandedAfter+readinessInterval; ended != (row.status != 0) || (ended && (status != row.status || took < time.Second)) {
				t.Fatalf("%s at a %s: status %d after %v", row.target, row.state, status, took)
			}
			if row.status == 0 || strings.HasSuffix(row.target, "stream") { // HTTP/2 resets only the stream
				return
			}
			synctest.Wait()
			for range 10 {
				r.finish(t, "/readyz")
			}
			if n := r.dials.Load(); n != 2 {
				t.Errorf("%s: the client has opened %d connections, want one more for all later requests", row.target, n)
			}
		})
	}
}

func TestHeartbeats_GoOnlyToClientsThatAskDirectly(t *testing.T) {
	const asks = heartbeat.HeaderIfStranded + ": wait\r\nKeep-Alive: heartbeat\r\n"
	for header, want := range map[string]int{asks: 3, "": 0, asks + "Via: 1.1 proxy\r\n": 0, heartbeat.HeaderIfStranded + ": wait\r\n": 0} {
		n := newFakeNode()
		n.apply(&command.Put{Key: "a"})
		inVirtualTime(t, n, func(t *testing.T, c net.Conn) {
			fmt.Fprintf(c, "GET /v1/kv/a?index=1&wait=3500ms HTTP/1.1\r\nHost: localhost\r\n%s\r\n", header)
			all, _ := io.ReadAll(c) // until the idle timeout
			interim, final, _ := strings.Cut(string(all), "HTTP/1.1 200")
			if strings.Count(interim, "HTTP/1.1 100") != want || !strings.HasSuffix(final, "]") {
				t.Errorf("with %q: %q", header, all)
			}
		})
	}
}

func TestBlockingQuery_KeepsWaitingIfItsReadOutlastsAnOutage(t *testing.T) {
	withRemote(t, func(t *testing.T, r *remote) {
		recovered := make(chan struct{})
		r.n.read = func(_ context.Context, o command.ReadOptions) error {
			if o.Mode != command.ReadStale {
				<-recovered
			}
			return nil
		}
		r.serve()
		r.setReady(false, "Follower")
		time.AfterFunc(2*strandedAfter+time.Second, func() {
			r.setReady(true, "Follower")
			close(recovered)
		})
		if status := r.finish(t, fmt.Sprint("/v1/kv/a?wait=10s&index=", r.n.revision)); status != 200 {
			t.Errorf("status %d", status)
		}
	})
}

func TestStrandedNode_MarksItsRefusalIfItRecoversBeforeResponding(t *testing.T) {
	for _, result := range []error{command.ErrNoLeader, nil} {
		n := newFakeNode()
		n.apply(&command.Put{Key: "a"})
		setReady := func(ready bool) {
			n.mu.Lock()
			n.status.Ready, n.status.State = ready, "Learner"
			n.mu.Unlock()
			<-time.After(strandedAfter + 2*readinessInterval) // in virtual time
		}
		n.read = func(context.Context, command.ReadOptions) error { setReady(true); return result }
		inVirtualTime(t, n, func(t *testing.T, c net.Conn) {
			setReady(false)
			fmt.Fprintf(c, "GET /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n%s: %s\r\n\r\n", heartbeat.HeaderIfStranded, heartbeat.Refuse)
			all, _ := io.ReadAll(c) // until the idle timeout
			if !strings.HasPrefix(string(all), "HTTP/1.1") || strings.Contains(string(all), heartbeat.HeaderStranded) != (result != nil) {
				t.Errorf("after %v: %q", result, all)
			}
		})
	}
}
