package node

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// witnessGate holds back locks while a rollback may still come to light. The rollback detector publishes its progress
// here, and serves the requests of the locks that must wait.
type witnessGate struct {
	*core.Env
	state    core.StateReader
	identity core.Identity
	cluster  *core.ClusterView

	// greeted is the peer with the highest revision in a handshake, until it has been examined.
	greeted atomic.Pointer[command.Witness]
	turn    chan struct{} // semaphore of size 1, held during a jump
	// settled is set once locks need not wait for witnesses any more. See awaitWitnesses.
	settled  atomic.Bool
	requests chan witnessRequest
}

// witnessRequest asks the rollback detector whether a lock may be granted. The channel has room for the response.
type witnessRequest struct {
	ctx      context.Context
	mayGrant chan bool
}

// awaitWitnesses runs on the leader before it grants a lock. It waits until the witnesses have had their
// chance to reveal a rollback, and for any jump in progress. It reports whether the lock may be granted.
func (wi *witnessGate) awaitWitnesses(ctx context.Context) bool {
	if wi.isSettled() && wi.greeted.Load() == nil && len(wi.turn) == 0 {
		return true
	}
	r := witnessRequest{ctx, make(chan bool, 1)}
	select {
	case wi.requests <- r:
		return <-r.mayGrant
	case <-ctx.Done():
	case <-wi.Ctx.Done():
	}
	return false
}

// witnessWait is the longest time of service for which locks wait after all voters have started. It
// covers the longest delay between an edge's attempts to connect, and the start of the backup's writer.
const witnessWait = 8 * time.Second

// isSettled reports whether the cluster has served for long enough to have heard its witnesses.
func (wi *witnessGate) isSettled() bool {
	return wi.settled.Load() || wi.cluster.ServiceTime() >= witnessWait
}

// noteGreeting remembers the revision of a peer that is ahead, which may replace its state before it
// sends a probe.
func (wi *witnessGate) noteGreeting(peer command.Hello) {
	if id, _ := wi.identity.Cluster(); id == "" || peer.ClusterID != id || peer.Revision <= wi.state.Revision() {
		return
	}
	w := &command.Witness{Name: peer.Name, Epoch: peer.Epoch, Revision: peer.Revision}
	for {
		if old := wi.greeted.Load(); old != nil && old.Revision >= w.Revision || wi.greeted.CompareAndSwap(old, w) {
			return
		}
	}
}
