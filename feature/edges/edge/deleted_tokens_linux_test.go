package edge_test

import (
	"net/http"
	"syscall"
	"testing"
	"time"
)

func TestEdge_RemembersATokenDeletedWhileItsDiskWasReadOnly(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		token := n1.createToken("deleted")
		e := w.addEdges("shop-1", 1)[0]
		onSmallDisk(e)
		w.start(e)
		stop(e)
		e.remount(syscall.MS_RDONLY)
		launch(e)
		n1.deleteTokens(token)
		n1.put("key", "value")
		time.Sleep(10 * time.Second)
		e.remount(0)
		w.awaitValue(time.Minute, "key", "value", e)
		w.cutOff("shop-1")
		restartWithSkew(0, 0, e)
		w.awaitStaleRead(e)
		if status, text := e.request("GET", "/v1/kv/key", "", "X-Consul-Token", token.SecretID); status != http.StatusForbidden {
			w.Errorf("got %d %s, want 403", status, text)
		}
	})
}
