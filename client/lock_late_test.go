package client

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// scriptedLocks returns a client whose server creates the sessions s1, s2 and so on, and responds to
// requests for a lock with the result of respond. Other requests fail, as do those with an empty result.
func scriptedLocks(t *testing.T, respond func(session string) string) *Client {
	sessions := 0
	c, err := New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
		w, body := httptest.NewRecorder(), ""
		w.Header().Set("X-Consul-Index", "1")
		if r.Method == http.MethodPost {
			refuseLikeAFullStore(w)
			return w.Result(), nil
		} else if r.URL.Path == "/v1/session/create" {
			sessions++
			body = fmt.Sprintf(`{"ID":"s%d"}`, sessions)
		} else if r.Method == http.MethodPut && strings.HasPrefix(r.URL.Path, "/v1/lock/") {
			body = respond(r.URL.Query().Get("session"))
		}
		if body == "" {
			w.WriteHeader(http.StatusInternalServerError)
			body = `{"error":"outcome_unknown","message":"unknown"}`
		}
		io.WriteString(w, body)
		return w.Result(), nil
	})}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestLock_ReportsNoRefusalWhileALateRequestMayAcquireIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		next := ""
		c := scriptedLocks(t, func(string) (body string) { body, next = next, "false"; return body })
		if _, err := c.Lock(t.Context(), "k", LockOptions{Try: true}); err == nil || errors.Is(err, ErrLockHeld) {
			t.Errorf("got %v", err)
		}
	})
}

func TestLock_IgnoresALateGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := scriptedLocks(t, func(session string) string {
			if session == "s1" {
				time.Sleep(1100 * time.Millisecond) // in virtual time
			}
			return "true"
		})
		l, err := c.Lock(t.Context(), "k", LockOptions{TTL: time.Second})
		if err != nil {
			t.Fatal(err)
		}
		l.stop()
		if l.Session != "s2" {
			t.Errorf("the lock has the session %s, which was not renewed within its TTL", l.Session)
		}
	})
}

func TestLock_KeepsTryingToEndAnAbandonedSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var outage atomic.Bool
		ended := make(chan struct{})
		c, err := New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			w.Header().Set("X-Consul-Index", "1")
			if outage.Load() {
				w.WriteHeader(http.StatusInternalServerError)
				io.WriteString(w, `{"error":"outcome_unknown","message":"unknown"}`)
				return w.Result(), nil
			}
			if r.Method == http.MethodDelete {
				close(ended)
			}
			io.WriteString(w, "true")
			return w.Result(), nil
		})}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		l := &Lock{Key: "k", Session: "s", c: c, ttl: time.Minute, cancel: func(error) {}}
		outage.Store(true)
		if l.abandon() == nil {
			t.Fatal("the first attempt has succeeded")
		}
		outage.Store(false)
		select {
		case <-ended:
		case <-time.After(l.ttl / 2):
			t.Error("the session was left to expire")
		}
	})
}
