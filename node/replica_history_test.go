package node_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

// inboundOnly is a transport whose own calls fail while blocked is set.
type inboundOnly struct {
	node.Transport
	blocked *atomic.Bool
}

func (t inboundOnly) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	if t.blocked.Load() {
		return nil, command.ErrPeer
	}
	return t.Transport.Call(ctx, to, method, req)
}

func TestLearner_FollowsALeaderThatItCannotCall(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		eventually(t, "e1 has a freshness proof", func() bool { return !e1.state.LastFresh().IsZero() })
		e1.stop()
		var blocked atomic.Bool
		blocked.Store(true)
		e1.wrapTransport = func(tr node.Transport) node.Transport { return inboundOnly{tr, &blocked} }
		e1.start()
		revision := c.leader().mustPut("key", "value")
		expectOld := func() {
			t.Helper()
			time.Sleep(time.Minute)
			info, err := e1.replica.Read(t.Context(), command.ReadOptions{Mode: command.ReadStale}, func(command.View) error { return nil })
			if err != nil || info.LastContact < time.Minute {
				t.Errorf("a read without a recent proof reports a last contact of %v, and the error %v", info.LastContact, err)
			}
		}
		expectOld()
		if e1.state.Revision() < revision {
			t.Error("the learner has not applied the write")
		}
		blocked.Store(false)
		time.Sleep(time.Minute)
		blocked.Store(true)
		expectOld()
	})
}
