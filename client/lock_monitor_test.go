package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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

// unreadableLock plays nodes at which a session holds the key k, and can always be renewed.
// While status is not zero, the node till fails all reads with it.
type unreadableLock struct {
	session    string
	code       string
	status     atomic.Int32
	firstError string // the operation at which the leader fails a transaction; it is unreachable if empty
}

func (u *unreadableLock) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Query().Get("index") == "1" && !retry.Sleep(r.Context(), time.Second) {
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	w.Header().Set("X-Consul-Index", "1")
	switch status := int(u.status.Load()); {
	case r.Method == http.MethodPost:
		u.session = r.URL.Query().Get("session")
		io.WriteString(w, "true")
	case strings.HasPrefix(r.URL.Path, "/v1/session/renew/"):
		io.WriteString(w, `[{"ID":"s"}]`)
	case r.URL.Path == "/v1/txn":
		var ops []wireOp
		if err := json.NewDecoder(r.Body).Decode(&ops); err != nil {
			return nil, err
		}
		failed := slices.IndexFunc(ops, func(op wireOp) bool { return op.KV.Verb == u.firstError })
		if failed < 0 {
			return nil, io.ErrUnexpectedEOF
		}
		w.WriteHeader(http.StatusConflict)
		fmt.Fprintf(w, `{"Errors":[{"OpIndex":%d,"What":"failed"}]}`, failed)
	case r.Method != http.MethodGet:
		io.WriteString(w, "true")
	case status != 0 && r.URL.Host == "till":
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"error":%q,"message":"cannot read"}`, u.code)
	default:
		fmt.Fprintf(w, `[{"Key":"k","Session":%q,"LockIndex":1,"ModifyIndex":1}]`, u.session)
	}
	return w.Result(), nil
}

func (u *unreadableLock) lock(t *testing.T, addresses ...string) (*Lock, error) {
	c, err := New(Config{Addresses: addresses, HTTP: &http.Client{Transport: u}})
	if err != nil {
		t.Fatal(err)
	}
	return c.Lock(t.Context(), "k", LockOptions{Value: []byte("v")})
}

func TestLock_IsLostWhenKeyCannotBeRead(t *testing.T) {
	outside, noLeader := command.ErrOutsideSubset.Code, command.ErrNoLeader.Code
	for _, tc := range []struct {
		name, code, addresses string
		status                int32
		outage                time.Duration
		lost                  bool
	}{
		{"withdrawn", outside, "till", 421, 2 * time.Second, true},
		{"denied", "permission_denied", "till", 403, 2 * time.Second, true},
		{"served elsewhere", outside, "till home", 421, time.Minute, false},
		{"short outages", noLeader, "till", 503, 10 * time.Second, false},
		{"long outage", noLeader, "till", 503, 17 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := &unreadableLock{code: tc.code}
			l, err := u.lock(t, strings.Fields(tc.addresses)...)
			if err != nil {
				t.Fatal(err)
			}
			defer l.abandon()
			for range 2 {
				u.status.Store(tc.status)
				time.Sleep(tc.outage)
				u.status.Store(0)
				time.Sleep(time.Second)
			}
			if cause := context.Cause(l.Context()); errors.Is(cause, ErrLockLost) != tc.lost {
				t.Errorf("%s: the lock's context has the cause %v", tc.name, cause)
			}
		})
	}
}

func TestLock_AsksTheLeaderWhileItsNodeIsBehind(t *testing.T) {
	for _, tc := range []struct {
		name, firstError string
		behind           time.Duration
		lost             bool
	}{
		{"held", "check-not-exists", 5 * time.Minute, false},
		{"released", "check-session", 7 * time.Second, true},
		{"perhaps acquired again", "check-index", 17 * time.Second, true},
		{"not evaluated", "cas", 17 * time.Second, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			u := &unreadableLock{code: command.ErrBehind.Code, firstError: tc.firstError}
			l, err := u.lock(t, "till")
			if err != nil {
				t.Fatal(err)
			}
			defer l.abandon()
			time.Sleep(time.Second)
			u.status.Store(http.StatusServiceUnavailable)
			time.Sleep(tc.behind)
			if cause := context.Cause(l.Context()); errors.Is(cause, ErrLockLost) != tc.lost {
				t.Errorf("%s: the lock's context has the cause %v", tc.name, cause)
			}
		})
	}
}
