package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestLock_ReportsWhyTheClusterRefusesIt(t *testing.T) {
	for refusal, status := range map[*command.Error]int{command.ErrBusy: 503, command.ErrNotJournaled: 504, command.ErrDataFull: 507} {
		synctest.Test(t, func(t *testing.T) {
			var reported error
			c, err := New(Config{
				Addresses: []string{"a"}, OnHealth: func(h FollowerHealth) { reported = h.Err },
				HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
					w := httptest.NewRecorder()
					w.Header().Set("X-Consul-Index", "1")
					w.Header().Set("Content-Type", "application/json")
					switch {
					case r.Method == http.MethodDelete:
						io.WriteString(w, "false")
					case r.URL.Path == "/v1/lock/k":
						w.Header().Set("X-Holdfast-Error", refusal.Code)
						w.WriteHeader(status)
						fmt.Fprintf(w, `{"error":%q,"message":"refused"}`, refusal.Code)
					case r.URL.Path == "/v1/session/create":
						io.WriteString(w, `{"ID":"s"}`)
					case strings.HasPrefix(r.URL.Path, renewalPath):
						io.WriteString(w, "[{}]")
					default:
						io.WriteString(w, "[]")
					}
					return w.Result(), nil
				})},
			})
			if err != nil {
				t.Fatal(err)
			}
			lock := func(try bool) error {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				_, err := c.Lock(ctx, "k", LockOptions{TTL: time.Hour, Try: try})
				return err
			}
			if err := lock(false); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(reported, refusal) {
				t.Errorf("%s: got %v, and OnHealth got %v", refusal.Code, err, reported)
			}
			if err := lock(true); refusal != command.ErrBusy && !errors.Is(err, refusal) {
				t.Errorf("%s: with Try, got %v", refusal.Code, err)
			}
		})
	}
}
