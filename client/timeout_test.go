package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// slowWrites plays a node that takes this long to forward a write.
type slowWrites time.Duration

func (d slowWrites) RoundTrip(r *http.Request) (*http.Response, error) {
	if !retry.Sleep(r.Context(), time.Duration(d)) {
		return nil, r.Context().Err()
	}
	w := httptest.NewRecorder()
	w.Header().Set("X-Consul-Index", "1")
	io.WriteString(w, "true")
	return w.Result(), nil
}

func TestPut_DefaultTimeoutAllowsForTheSizeOfTheValue(t *testing.T) {
	for _, tc := range []struct {
		size     int
		timeout  time.Duration
		succeeds bool
	}{{500_000, 0, true}, {100, 0, false}, {500_000, DefaultTimeout, false}} {
		synctest.Test(t, func(t *testing.T) {
			c, err := New(Config{Addresses: []string{"till"}, Timeout: tc.timeout, HTTP: &http.Client{Transport: slowWrites(time.Minute)}})
			if err != nil {
				t.Fatal(err)
			}
			if _, _, err := c.Put(t.Context(), "k", make([]byte, tc.size)); (err == nil) != tc.succeeds {
				t.Errorf("%d bytes with the timeout %v: %v", tc.size, tc.timeout, err)
			}
		})
	}
}
