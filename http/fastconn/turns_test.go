package fastconn

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/httpwire/lockstep"
)

func TestTakesTurns_StaysOffAfterClientPipelines(t *testing.T) {
	c := &conn{turns: turns{socket: &lockstep.Socket{}}}
	waits := func(requests int) (n int) {
		for range requests {
			if c.takesTurns() {
				n++
			}
		}
		return n
	}
	if n := waits(100); n != 100-turnsAfter+1 {
		t.Errorf("waited behind %d of 100 requests", n)
	}
	c.turns.unsure = true
	if waits(1) != 0 || waits(1) != 1 {
		t.Error("only behind a body that was read to the byte may more be in the socket")
	}
	c.to = 1
	waits(1)
	c.to = 0
	if waits(100) != 0 {
		t.Error("waited for a client that has sent ahead")
	}
}
