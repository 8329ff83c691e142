package workload

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Clients that never pause must not starve a client that does.
func TestPick_DoesNotStarveClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		e := &Env{Nodes: []*Node{{Name: "n1"}, {Name: "n2"}}}
		var asked, most, turns atomic.Int32
		e.each(5*maxPerNode, func(id int) {
			r := rand.New(rand.NewPCG(1, uint64(id)))
			for {
				_, release, ok := e.Pick(ctx, r, e.Nodes)
				if !ok {
					return
				}
				now := asked.Add(1)
				most.Store(max(most.Load(), now))
				time.Sleep(time.Millisecond) // the node's response time
				asked.Add(-1)
				release()
				if id == 0 {
					turns.Add(1)
					retry.Sleep(ctx, 2*time.Millisecond)
				}
			}
		})
		if most.Load() != 2*maxPerNode {
			t.Errorf("%d asked at once", most.Load())
		}
		if turns.Load() < 1000 {
			t.Errorf("the one that rests had %d turns in 10 s", turns.Load())
		}
	})
}

func TestPick_SkipsExcludedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		n := &Node{Name: "n1"}
		e, r := &Env{Nodes: []*Node{n}}, rand.New(rand.NewPCG(1, 2))
		_, release, _ := e.Pick(ctx, r, e.Nodes)
		began := time.Now()
		time.AfterFunc(time.Second, release)
		e.Exclude(ctx, n)
		if time.Since(began) < time.Second {
			t.Error("a client waits for it still")
		}
		time.AfterFunc(5*time.Second, func() { e.Include(n) })
		if _, _, ok := e.Pick(ctx, r, e.Nodes); !ok || time.Since(began) < 6*time.Second {
			t.Errorf("picked %v after %v", ok, time.Since(began))
		}
		cancel()
		if _, _, ok := e.Pick(ctx, r, e.Nodes); ok {
			t.Error("picked after the end")
		}
	})
}

// refusing is an http.RoundTripper for which every dial fails. It calls itself on each request.
type refusing func()

func (f refusing) RoundTrip(*http.Request) (*http.Response, error) {
	f()
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: errors.New("connection refused")}
}

// A refused connection fails instantly. Clients must pause before the next request even if
// Env.Think is zero.
func TestClients_DoNotSpinOnRefusedConnections(t *testing.T) {
	const seconds, mostASecond = 10, 260 // each client pauses for at least 4 ms
	for _, w := range []Workload{NewSet(), NewRegister(), NewCounter(), NewCausal(), NewAppend(), NewLongFork(), NewRestores()} {
		t.Run(w.Name(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), seconds*time.Second)
				defer cancel()
				e := &Env{History: history.New(), Seed: 1, Clients: 2}
				var asked atomic.Int32
				most := int32(5 * seconds * mostASecond) // no workload has more than five clients here
				client := &http.Client{Transport: refusing(func() {
					if asked.Add(1) > most {
						cancel() // a spinning client stops virtual time, so the timeout would never fire
					}
				})}
				e.Nodes = []*Node{{Name: "n1", Voter: true, URL: "http://n1", Client: client}, {Name: "n2", URL: "http://n2", Client: client}}
				w.Clients(ctx, e)
				if n := asked.Load(); n > most {
					t.Errorf("%d requests in less than %d s", n, seconds)
				}
			})
		})
	}
}
