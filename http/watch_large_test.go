package http

import (
	"context"
	"fmt"
	"io"
	nethttp "net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

func TestBlockingQueries_OfOneChangeGetWhatTheirOwnTokensMaySee(t *testing.T) {
	long.Skip(t)
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.serve()
		write := func(fill string) {
			r.expect(r.root, "PUT", "/v1/kv/team/open", strings.NewReader(strings.Repeat(fill, 100<<10)), 200)
		}
		write("old")
		r.expect(r.root, "PUT", "/v1/kv/team/secret", strings.NewReader(strings.Repeat("new", 100<<10)), 200)
		partial, _ := r.token(`key "team/open" { policy = "read" }`)
		revoked, accessor := r.token(`key_prefix "" { policy = "read" }`)
		prefixes := map[string]string{r.root: "team/", partial: "team/", revoked: "team/", r.rootedToken("team/"): ""}
		get := func(token, target string) string {
			res, err := r.do(t.Context(), token, nethttp.MethodGet, target, nil)
			if err != nil {
				t.Error(err)
				return ""
			}
			defer res.Body.Close()
			body, err := io.ReadAll(res.Body)
			if err != nil || (res.StatusCode == 200) == (token == revoked) {
				t.Errorf("%s: status %d, %v", target, res.StatusCode, err)
			}
			if token == revoked {
				return string(body)
			}
			return fmt.Sprint(res.StatusCode, res.Header["X-Holdfast-Staleness"], res.Header["X-Consul-Results-Filtered-By-Acls"], string(body))
		}
		var watchers sync.WaitGroup
		index := fmt.Sprint("&index=", r.n.revision)
		for token, prefix := range prefixes {
			for _, query := range []string{"open?", "open?raw", "open?pretty", "open?stale", "open?consistent", "?recurse", "?recurse&pretty", "?keys"} {
				watchers.Go(func() {
					target := "/v1/kv/" + prefix + query
					if woken, plain := get(token, target+index), get(token, target); woken != plain {
						t.Errorf("%s: got %.200q, but a plain read gives %.200q", target, woken, plain)
					}
				})
			}
		}
		retry.Sleep(t.Context(), time.Second)
		r.expect(r.root, "DELETE", "/v1/acl/token/"+accessor, nil, 200)
		write("new")
		watchers.Wait()
	})
}

// stalledReader is the connection of a client that stops reading at a large write.
type stalledReader struct {
	*httptest.ResponseRecorder
	ctx     context.Context
	stalled *atomic.Int64
}

func (w stalledReader) Write(b []byte) (int, error) {
	if len(b) >= splice.MinSize {
		w.stalled.Add(1)
		<-w.ctx.Done()
	}
	return len(b), w.ctx.Err()
}

func TestWatchers_ShareALargeValue(t *testing.T) {
	long.Skip(t)
	const watchers = 200
	heap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for _, target := range []string{"kv/big?index=%d", "kv/big?raw&index=%d", "kv/big?recurse&index=%d", "changes/big?wait=1m&from=%d", "changes/big?stream&from=%d"} {
		synctest.Test(t, func(t *testing.T) {
			n, s := liveNode(t)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			var stalled atomic.Int64
			for range watchers {
				r := httptest.NewRequestWithContext(ctx, "GET", fmt.Sprintf("/v1/"+target, n.revision), nil)
				go s.ServeHTTP(stalledReader{httptest.NewRecorder(), ctx, &stalled}, r)
			}
			synctest.Wait()
			before := heap()
			put(n, "big", strings.Repeat("x", 400<<10))
			synctest.Wait()
			if each := (heap() - before) / watchers; each > 50<<10 || stalled.Load() != watchers {
				t.Errorf("%s: each of %d watchers holds %d KiB", target, stalled.Load(), each>>10)
			}
		})
	}
}
