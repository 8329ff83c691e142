package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

func TestLock_DestroysASessionThatIsCreatedAfterItsContextHasEnded(t *testing.T) {
	for _, cause := range []error{context.Canceled, context.DeadlineExceeded} {
		for latency, wantDestroyed := range map[time.Duration]bool{100 * time.Millisecond: true, time.Hour: false} {
			synctest.Test(t, func(t *testing.T) {
				destroyed := false
				c, err := New(Config{Addresses: []string{"a", "b"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
					w := httptest.NewRecorder()
					w.Header().Set("X-Consul-Index", "1")
					switch {
					case r.Method == http.MethodDelete && r.URL.Query().Get("session") == "s":
						destroyed = true
						io.WriteString(w, "false")
					case r.Method == http.MethodPost:
						refuseLikeAFullStore(w)
					case r.URL.Path == "/v1/kv/k": // the check of the node's cluster
						io.WriteString(w, "[]")
					case r.URL.Path != "/v1/session/create" && r.URL.Path != "/healthz":
						t.Errorf("unexpected request %s %s", r.Method, r.URL)
					case retry.Sleep(r.Context(), latency):
						io.WriteString(w, `{"ID":"s"}`)
					default:
						return nil, r.Context().Err()
					}
					return w.Result(), nil
				})}})
				if err != nil {
					t.Fatal(err)
				}
				ctx, cancel := context.WithTimeout(t.Context(), 2*time.Millisecond)
				defer cancel()
				if errors.Is(cause, context.Canceled) {
					time.AfterFunc(time.Millisecond, cancel)
				}
				began := time.Now()
				_, err = c.Lock(ctx, "k", LockOptions{})
				if took := time.Since(began); !errors.Is(err, cause) || destroyed != wantDestroyed || took > 2*time.Second {
					t.Errorf("%v with latency %v: got %v after %v, destroyed=%v", cause, latency, err, took, destroyed)
				}
				if hung := !wantDestroyed && errors.Is(cause, context.DeadlineExceeded); hung != (c.current.Load() == 1) {
					t.Errorf("%v with latency %v: the next request goes to server %d", cause, latency, c.current.Load())
				}
			})
		}
	}
}
