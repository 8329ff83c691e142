package request

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// WitnessWait is the longest time of service for which locks wait after all voters have started. It
// covers the longest delay between an edge's attempts to connect, and the start of the backup's writer.
const WitnessWait = 8 * time.Second

// WitnessGate holds back locks while a rollback may still come to light. The rollback detector publishes its progress
// here, and serves the requests of the locks that must wait.
type WitnessGate struct {
	*core.Env
	state    core.StateReader
	identity core.Identity
	cluster  *core.ClusterView

	// Greeted is the peer with the highest revision in a handshake, until it has been examined.
	Greeted atomic.Pointer[command.Witness]
	Turn    chan struct{} // semaphore of size 1, held during a jump
	// Settled is set once locks need not wait for witnesses any more. See awaitWitnesses.
	Settled atomic.Bool
	// Requests delivers the locks that must wait. The receiver must respond to each.
	Requests chan witnessRequest
}

// witnessRequest asks the rollback detector whether a lock may be granted. The channel has room for the response.
type witnessRequest struct {
	Ctx      context.Context
	MayGrant chan bool
}

// awaitWitnesses runs on the leader before it grants a lock. It waits until the witnesses have had their
// chance to reveal a rollback, and for any jump in progress. It reports whether the lock may be granted.
func (wi *WitnessGate) awaitWitnesses(ctx context.Context) bool {
	if wi.IsSettled() && !wi.suspectsRollback() {
		return true
	}
	r := witnessRequest{ctx, make(chan bool, 1)}
	select {
	case wi.Requests <- r:
		return <-r.MayGrant
	case <-ctx.Done():
	case <-wi.Ctx.Done():
	}
	return false
}

// suspectsRollback reports whether a peer may be ahead of this node, or a jump is in progress.
func (wi *WitnessGate) suspectsRollback() bool { return wi.Greeted.Load() != nil || len(wi.Turn) > 0 }

// IsSettled reports whether the cluster has served for long enough to have heard its witnesses.
func (wi *WitnessGate) IsSettled() bool {
	return wi.Settled.Load() || wi.cluster.ServiceTime() >= WitnessWait
}

// NoteGreeting remembers the revision of a peer that is ahead, which may replace its state before it
// sends a probe.
func (wi *WitnessGate) NoteGreeting(peer command.Hello) {
	if id, _ := wi.identity.Cluster(); id == "" || peer.ClusterID != id || peer.Revision <= wi.state.Revision() {
		return
	}
	w := &command.Witness{Name: peer.Name, Epoch: peer.Epoch, Revision: peer.Revision}
	for {
		if old := wi.Greeted.Load(); old != nil && old.Revision >= w.Revision || wi.Greeted.CompareAndSwap(old, w) {
			return
		}
	}
}
