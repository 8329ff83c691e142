package client

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

func TestLock_WaitsWithANewSessionAfterItsRenewalsHaveLapsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sessions atomic.Int32
		c, err := New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			w.Header().Set("X-Consul-Index", "1")
			switch {
			case r.Method == http.MethodPost:
				refuseLikeAFullStore(w)
			case r.URL.Path == "/v1/session/create":
				fmt.Fprintf(w, `{"ID":"s%d"}`, sessions.Add(1))
			case strings.HasPrefix(r.URL.Path, "/v1/session/renew/"):
				w.WriteHeader(http.StatusServiceUnavailable)
				io.WriteString(w, `{"error":"no_leader","message":"No cluster leader"}`)
			case r.Method == http.MethodPut && r.URL.Query().Get("session") == "s1":
				retry.Sleep(r.Context(), time.Second)
				io.WriteString(w, "false")
			default:
				io.WriteString(w, "true")
			}
			return w.Result(), nil
		})}})
		if err != nil {
			t.Fatal(err)
		}
		l, err := c.Lock(t.Context(), "k", LockOptions{})
		if err != nil || l.Session != "s2" {
			t.Fatalf("got %+v, %v", l, err)
		}
		if err := l.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

func TestLock_KeepsWaitingThroughAnOutageThatOutlastsItsSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		c, err := New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			w := httptest.NewRecorder()
			w.Header().Set("X-Consul-Index", "1")
			switch elapsed := time.Since(start); {
			case elapsed > 0 && elapsed < 5*time.Minute:
				w.WriteHeader(http.StatusServiceUnavailable)
				io.WriteString(w, `{"error":"no_leader","message":"No cluster leader"}`)
			case r.Method == http.MethodPost:
				refuseLikeAFullStore(w)
			case r.URL.Path == "/v1/session/create":
				io.WriteString(w, `{"ID":"s"}`)
			case elapsed == 0:
				retry.Sleep(r.Context(), time.Second)
				io.WriteString(w, "false")
			default:
				io.WriteString(w, "true")
			}
			return w.Result(), nil
		})}})
		if err != nil {
			t.Fatal(err)
		}
		l, err := c.Lock(t.Context(), "k", LockOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
	})
}
