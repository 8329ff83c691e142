package source_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

var prefixes = []string{"own/", "base/"}

// through returns a client of h whose requests first pass intercept. That returns the code of an error to respond with, or "".
func through(w *agenttest.World, h *agenttest.Host, intercept func(*http.Request) string) *client.Client {
	c, err := client.New(client.Config{Addresses: h.KV().Servers(), HTTP: &http.Client{Transport: roundTripper(func(r *http.Request) (*http.Response, error) {
		if code := intercept(r); code != "" {
			failure := httptest.NewRecorder()
			http.Error(failure, fmt.Sprintf(`{"error":%q,"message":"no"}`, code), http.StatusServiceUnavailable)
			return failure.Result(), nil
		}
		return w.HTTP.Transport.RoundTrip(r)
	})}})
	w.Must(err)
	w.Cleanup(c.Close)
	return c
}

type roundTripper func(*http.Request) (*http.Response, error)

func (f roundTripper) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func value(keys source.Snapshot, layer int) string {
	r, _ := keys[layer].Get(prefixes[layer] + "v")
	return string(r.Value)
}

func TestSource_NeverSplitsATransactionOrListsAgain(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		listings := make(chan string, 1000)
		c := through(w, home, func(r *http.Request) string {
			if r.URL.Query().Has("recurse") {
				listings <- r.URL.String()
			}
			if r.URL.Query().Has("wait") && strings.Contains(r.URL.Path, "base/") { // One cache lags.
				retry.Sleep(r.Context(), 70*time.Millisecond)
			}
			return ""
		})
		s, err := source.Follow(w.Ctx, c, prefixes, client.CacheOptions{})
		w.Must(err)
		defer s.Close()

		const last = 99
		var writer sync.WaitGroup
		defer writer.Wait()
		writer.Go(func() {
			for i := range last + 1 {
				v := fmt.Appendf(nil, "%02d", i)
				_, _, err := home.KV().Txn(w.Ctx, []client.TxnOp{{Verb: command.VerbSet, Key: "own/v", Value: v}, {Verb: command.VerbSet, Key: "base/v", Value: v}})
				w.Must(err)
				home.Put("other", string(v))
				retry.Sleep(w.Ctx, 20*time.Millisecond)
			}
		})
		for i, seen := 0, ""; seen != fmt.Sprint(last); i++ {
			<-s.Changed()
			keys, err := []func(context.Context) (source.Snapshot, error){s.Next, s.Next, s.Confirm}[i%3](w.Ctx)
			w.Must(err)
			if value(keys, 0) != value(keys, 1) || value(keys, 0) < seen {
				w.Fatalf("after %q, the layers have %q and %q", seen, value(keys, 0), value(keys, 1))
			}
			seen = value(keys, 0)
		}
		if len(listings) != len(prefixes) {
			w.Errorf("there were %d listings", len(listings))
		}
	})
}

func TestSource_StartsAtTheRevisionOfALaggingPrefix(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		home.Put("base/v", "old")
		listedOwn := make(chan struct{})
		c := through(w, home, func(r *http.Request) string {
			switch q, isOwn := r.URL.Query(), strings.Contains(r.URL.Path, "own/"); {
			case isOwn && q.Has("recurse"):
				time.AfterFunc(time.Second, func() { close(listedOwn) })
			case isOwn: // Only a paused edge serves this prefix.
				return command.ErrPaused.Code
			case q.Has("recurse") && !q.Has("rev"):
				<-listedOwn
				home.Put("base/v", "new")
			}
			return ""
		})
		s, err := source.Read(w.Ctx, c, prefixes)
		w.Must(err)
		if keys, err := s.Next(w.Ctx); err != nil || value(keys, 1) != "old" {
			w.Errorf("got %v and %v", keys, err)
		}
	})
}
