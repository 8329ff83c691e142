package remotecopy

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestLink_FailsOverFromRateLimitedOrSilentServer(t *testing.T) {
	good := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer good.Close()
	for name, handler := range map[string]http.HandlerFunc{
		"rate limit": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTooManyRequests) },
		"silent":     func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
	} {
		bad := httptest.NewServer(handler)
		defer bad.Close()
		link, err := NewLink(command.Endpoint{Addresses: []string{bad.URL, good.URL}}, Network{})
		if err != nil {
			t.Fatal(err)
		}
		defer link.Close()
		status := func(timeout time.Duration) int {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			res, err := link.Do(ctx, http.MethodGet, "/", nil, nil)
			if err != nil {
				return 0
			}
			defer res.Body.Close()
			return res.StatusCode
		}
		status(50 * time.Millisecond)
		if got := status(time.Minute); got != http.StatusOK {
			t.Errorf("%s: the second request got status %d", name, got)
		}
	}
}

// A command that copies keys retries command.ErrRemote, and advises to check the address.
func TestLink_ReportsAnExceededQuotaAsSuch(t *testing.T) {
	w := httptest.NewRecorder()
	w.WriteHeader(http.StatusInsufficientStorage)
	w.Body.WriteString(`{"error":"quota_exceeded","message":"quota exceeded: \"a/\" is limited to 5 keys"}`)
	err := new(Link).ResponseError(w.Result())
	if !errors.Is(err, command.ErrQuotaExceeded) || errors.Is(err, command.ErrRemote) {
		t.Errorf("got %v", err)
	}
	if IsPermanent(err) {
		t.Error("a job would fail instead of waiting for the quota to be raised")
	}
}
