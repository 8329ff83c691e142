package http

import (
	"context"
	"encoding/base64"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestPutLock_RejectsBadRequests(t *testing.T) {
	n := newFakeNode()
	s := newTestServer(t, n)
	n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
		t.Errorf("%+v was proposed", c)
		return command.Result{}, nil
	}
	for _, target := range []string{"k", "?session=s", "k?session=s&keep", "k?session=s&keep=maybe", "k?session=s&wait=soon", "k?session=s&flags=1"} {
		if res := ask(t, s, "PUT", "/v1/lock/"+target, "value"); res.Code != 400 {
			t.Errorf("%s: status %d", target, res.Code)
		}
	}
}

// The key names a waiter even before the waiter has claimed the lock. The response may be true only
// if no claim was needed.
func TestPutLock_ReportsOnlyALockThatNeedsNoClaim(t *testing.T) {
	for _, tt := range []struct {
		queued bool
		after  time.Duration
		want   string
	}{{true, time.Millisecond, "true"}, {true, command.LockFreshness / 2, "false"}, {false, time.Millisecond, "false"}} {
		synctest.Test(t, func(t *testing.T) {
			n := newFakeNode()
			s := newTestServer(t, n)
			put(n, "other", "v")
			put(n, "k", "v")
			hold(n, "k", "s")
			proposed := 0
			n.propose = func(context.Context, command.Command) (command.Result, error) {
				if proposed++; proposed > 1 { // the claim comes too late
					return command.Result{Revision: n.revision}, nil
				}
				return command.Result{Queued: tt.queued, Revision: n.revision - 1}, nil
			}
			want(t, ask(t, s, "PUT", "/v1/lock/k?session=s&wait="+tt.after.String(), ""), 200, tt.want)
		})
	}
}

func TestPutLock_ReportsAHandoverThatPrecedesAnError(t *testing.T) {
	for cause, held := range map[error]bool{command.ErrForbidden: true, command.ErrStopping: true, command.ErrBusy: false, command.ErrNotJournaled: false} {
		synctest.Test(t, func(t *testing.T) {
			n, joined := newFakeNode(), false
			n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
				if c.Kind() == command.KindWithdraw {
					return command.Result{OK: true}, nil
				} else if joined {
					return command.Result{}, cause
				}
				joined = true
				return command.Result{Queued: true}, nil
			}
			res := ask(t, newTestServer(t, n), "PUT", "/v1/lock/k?session=s&wait=1m", "")
			if held {
				want(t, res, 200, "true")
			} else if res.Code == 200 {
				t.Errorf("%v: the response is %s", cause, res.Body)
			}
		})
	}
}

func TestPutLock_RejectsAKeyThatTheEdgeDoesNotHold(t *testing.T) {
	_, s := shopEdge(t)
	if res := ask(t, s, "PUT", "/v1/lock/out/a?session=s&wait=1m", ""); res.Code != 421 {
		t.Errorf("status %d: %s", res.Code, res.Body)
	}
}

func TestPutLock_WithdrawsAWaiterWhoseTokenIsRevoked(t *testing.T) {
	for how := range revocations {
		synctest.Test(t, func(t *testing.T) {
			s := newGuarded(t)
			s.n.waits = true
			secret, accessor := s.token(`key "k" { policy = "write" }`)
			withdrawn := false
			s.n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
				if w, ok := c.(*command.Withdraw); ok {
					withdrawn = *w == command.Withdraw{Key: "k", Session: "s", Mode: command.WithdrawWaiter}
				} else if !command.IsData(c) {
					return s.n.apply(c), nil
				}
				return command.Result{Queued: true}, nil
			}
			w, done := httptest.NewRecorder(), make(chan struct{})
			go func() {
				defer close(done)
				s.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/lock/k?session=s&wait=1m&token="+secret, nil))
			}()
			synctest.Wait()
			s.revoke(accessor, how)
			revoked := time.Now()
			<-done
			if w.Code != 403 || !withdrawn || time.Since(revoked) > 0 {
				t.Errorf("%s: status %d, withdrawn: %v", how, w.Code, withdrawn)
			}
		})
	}
}

const newSessionID = "0d5f3a52-7c1e-4b8a-9e46-2f1b6c9d8a70"

func TestPostLock_ProposesTheSessionWithTheLock(t *testing.T) {
	for body, keep := range map[string]bool{`{"TTL":"10s"}`: true, `{"TTL":"10s","Value":null}`: true, `{"TTL":"10s","Value":""}`: false} {
		n := newFakeNode()
		n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
			l := c.(*command.Lock)
			if s := l.Create; l.Keep != keep || s.ID != newSessionID || s.TTL != "10s" || s.LockDelay != defaultLockDelay || s.Node == "" {
				t.Errorf("%s: proposed %+v with %+v", body, l, s)
			}
			return command.Result{OK: true}, command.Validate(c)
		}
		want(t, ask(t, newTestServer(t, n), "POST", "/v1/lock/k?session="+newSessionID, body), 200, "true")
	}
}

func TestPostLock_RejectsWhatTheSeparateRequestsWould(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	for _, c := range []struct {
		session, body string
		status        int
		text          string
	}{
		{"s", "", 400, "not a UUID"},
		{newSessionID, `{"Value":"?"}`, 400, "decode failed"},
		{newSessionID, `{"TTL":"1ns"}`, 500, "Invalid Session TTL"},
		{newSessionID, `{"Name":"` + strings.Repeat("a", maxSessionBody) + `"}`, 413, sessionTooLarge},
		{newSessionID, `{"Value":"` + base64.StdEncoding.EncodeToString(make([]byte, s.cfg.MaxValue+1)) + `"}`, 413, "Value for key"},
	} {
		if res := ask(t, s, "POST", "/v1/lock/k?session="+c.session, c.body); res.Code != c.status || !strings.Contains(res.Body.String(), c.text) {
			t.Errorf("%.40s: status %d: %s", c.body, res.Code, res.Body)
		}
	}
	_, edge := shopEdge(t)
	if res := ask(t, edge, "POST", "/v1/lock/out/a?session="+newSessionID, ""); res.Code != 421 {
		t.Errorf("at an edge: status %d: %s", res.Code, res.Body)
	}
}

func TestPostLock_NeedsAccessToTheKeyAndToSessions(t *testing.T) {
	const key, session = `key "k" { policy = "write" } `, `session_prefix "" { policy = "write" }`
	for rules, status := range map[string]int{key: 403, session: 403, key + session: 200} {
		s := newGuarded(t)
		secret, _ := s.token(rules)
		s.n.propose = func(context.Context, command.Command) (command.Result, error) { return command.Result{OK: true}, nil }
		if res := ask(t, s, "POST", "/v1/lock/k?session="+newSessionID, "", "X-Consul-Token", secret); res.Code != status {
			t.Errorf("%s: status %d: %s", rules, res.Code, res.Body)
		}
	}
}
