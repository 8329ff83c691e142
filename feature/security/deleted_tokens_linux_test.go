package security_test

import (
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestEdge_RemembersATokenDeletedWhileItsDiskWasReadOnly(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		token := n1.CreateToken("deleted")
		e := w.AddEdges("shop-1", 1)[0]
		agenttest.OnSmallDisk(e)
		w.Start(e)
		agenttest.Stop(e)
		e.Remount(syscall.MS_RDONLY)
		agenttest.Launch(e)
		n1.DeleteTokens(token)
		n1.Put("key", "value")
		time.Sleep(10 * time.Second)
		e.Remount(0)
		w.AwaitValue(time.Minute, "key", "value", e)
		w.CutOff("shop-1")
		agenttest.RestartWithSkew(0, 0, e)
		w.AwaitStaleRead(e)
		if status, text := e.Request("GET", "/v1/kv/key", "", "X-Consul-Token", token.SecretID); status != http.StatusForbidden {
			w.Errorf("got %d %s, want 403", status, text)
		}
	})
}
