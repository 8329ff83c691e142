package http

import (
	"bufio"
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestConsistentRead_OfAConsulLockFailsAtOnceWhileCutOff(t *testing.T) {
	for path, waits := range map[string]bool{"s?recurse&": false, "plain?": true} {
		n := newFakeNode()
		n.apply(&command.Put{Key: "s/.lock", Flags: command.ConsulSemaphoreFlags})
		n.status.Leader, n.status.LastContact = "", time.Minute
		var waited atomic.Bool
		n.read = func(_ context.Context, o command.ReadOptions) error {
			if o.Mode == command.ReadStale {
				return nil
			}
			waited.Store(true)
			return command.ErrNoLeader
		}
		inVirtualTime(t, n, func(t *testing.T, c net.Conn) {
			time.Sleep(2 * leaderlessEvery)
			send(c, "GET /v1/kv/"+path+"consistent")
			if res, _ := readResponse(t, bufio.NewReader(c), "GET"); res.StatusCode != 500 || waited.Load() != waits {
				t.Errorf("%s: status %d; waited for a leader: %v", path, res.StatusCode, waited.Load())
			}
		})
	}
}
