package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
)

// lateCancel is a context that is canceled without interrupting the request in progress.
type lateCancel struct {
	context.Context
	canceled atomic.Bool
}

func (c *lateCancel) Err() error {
	if c.canceled.Load() {
		return context.Canceled
	}
	return nil
}

func TestCampaign_ReleasesALockWonAsItIsCanceled(t *testing.T) {
	ctx := &lateCancel{Context: context.Background()}
	var destroyed atomic.Bool
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("X-Consul-Index", "1")
		switch {
		case r.Method == http.MethodPost:
			refuseLikeAFullStore(w)
		case r.URL.Path == "/v1/session/create":
			_, _ = io.WriteString(w, `{"ID":"s"}`)
		case r.URL.Path == "/v1/lock/k":
			ctx.canceled.Store(true)
			destroyed.Store(r.Method == http.MethodDelete)
			_, _ = io.WriteString(w, "true")
		default:
			_, _ = io.WriteString(w, `[{"Key":"k","Session":"s"}]`)
		}
	}))
	if err := c.Campaign(ctx, "k", "n", LockOptions{}, nil); !errors.Is(err, context.Canceled) || !destroyed.Load() {
		t.Errorf("Campaign returned %v, and the session was destroyed: %t", err, destroyed.Load())
	}
}
