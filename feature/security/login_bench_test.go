package security_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/cputime"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// BenchmarkLogin measures a login and the first read with its token, with few and with many live
// tokens. The nodes run in this process and in real time, on a network without latency, so cpu-ns/op
// includes the voter, the edge and the client. All tokens are valid at every site. The case with an
// edge logs in and reads there, and so waits until the token has arrived.
func BenchmarkLogin(b *testing.B) {
	for _, live := range []int{10, 100_000} {
		b.Run(fmt.Sprint("tokens=", live), func(b *testing.B) {
			w := realTimeWorld(b)
			n1 := w.StartHomeWithACLs()
			n1.Put("key", "value")
			issuer := n1.AddAuthMethod(command.TokenScopeCluster)
			logins := make([]client.Login, min(live, 20))
			var creating sync.WaitGroup
			for i := range logins {
				logins[i] = client.Login{AuthMethod: "tills", BearerToken: agenttest.Bearer(issuer.JWT(fmt.Sprint("till-", i), nil))}
				creating.Go(func() {
					for c, n := n1.As(""), 0; n < live/len(logins); n++ {
						if _, _, err := c.Login(w.Ctx, logins[i]); err != nil {
							b.Error(err)
							return
						}
					}
				})
			}
			creating.Wait()
			b.Run("edges=0", func(b *testing.B) { measureLogins(b, n1, logins) })
			e := w.StartEdge("shop")
			b.Run("edges=1", func(b *testing.B) { measureLogins(b, e, logins) })
		})
	}
}

// measureLogins logs in at a node, and deletes the new tokens after the measurement.
func measureLogins(b *testing.B, h *agenttest.Host, logins []client.Login) {
	var secrets []string
	c := h.As("")
	runtime.GC()
	began := cputime.Used()
	for b.Loop() {
		token, _, err := c.Login(b.Context(), logins[len(secrets)%len(logins)])
		if err == nil {
			_, _, err = h.As(token.SecretID).Get(b.Context(), "key")
		}
		if err != nil {
			b.Fatal(err)
		}
		secrets = append(secrets, token.SecretID)
	}
	b.ReportMetric(float64(cputime.Used()-began)/float64(b.N), "cpu-ns/op")
	for _, secret := range secrets {
		if _, err := h.As(secret).Logout(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}

// realTimeWorld returns an empty world whose network has no latency, and whose clients keep their
// connections.
func realTimeWorld(b *testing.B) *agenttest.World {
	w := &agenttest.World{TB: b, Ctx: b.Context(), Random: rand.NewChaCha8([32]byte{})}
	w.Net = simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{} })
	clients := w.Net.AddHost("clients", "").Begin()
	w.HTTP = &http.Client{Transport: &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return clients.Dial(ctx, address) },
		MaxIdleConnsPerHost: 100,
	}}
	b.TempDir() // the directories must be removed after the nodes have stopped
	b.Cleanup(func() {
		agenttest.Stop(w.Hosts...)
		clients.Kill()
	})
	return w
}
