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

// WitnessGate holds back locks while a disk revert may still come to light. The detector of lost writes publishes its progress
// here, and serves the requests of the locks that must wait.
type WitnessGate struct {
	*core.Env
	state    core.StateReader
	identity core.Identity
	cluster  *core.ClusterView

	// PeerAhead is the peer with the highest revision in a handshake, until it has been examined.
	PeerAhead atomic.Pointer[command.Witness]
	Turn      chan struct{} // semaphore of size 1, held during a jump
	// WaitOver is set if the wait for witnesses has ended before WitnessWait, or was not needed. See awaitWitnesses.
	WaitOver atomic.Bool
	// Requests delivers the locks that must wait. The receiver must respond to each.
	Requests chan witnessRequest
}

// witnessRequest asks the detector of lost writes whether a lock may be granted. The channel has room for the response.
type witnessRequest struct {
	Ctx      context.Context
	MayGrant chan bool
}

// awaitWitnesses runs on the leader before it grants a lock. It waits until the witnesses have had their
// chance to reveal a disk revert, and for any jump in progress. It reports whether the lock may be granted.
func (wi *WitnessGate) awaitWitnesses(ctx context.Context) bool {
	if wi.IsWaitOver() && !wi.suspectsLostWrites() {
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

// suspectsLostWrites reports whether a peer may be ahead of this node, or a jump is in progress.
func (wi *WitnessGate) suspectsLostWrites() bool {
	return wi.PeerAhead.Load() != nil || len(wi.Turn) > 0
}

// IsWaitOver reports whether the witnesses have had enough time to report a disk revert.
func (wi *WitnessGate) IsWaitOver() bool {
	return wi.WaitOver.Load() || wi.cluster.ServiceTime() >= WitnessWait
}

// NoteHandshake remembers the revision of a peer that is ahead, which may replace its state before it
// sends a probe.
func (wi *WitnessGate) NoteHandshake(peer command.Hello) {
	if id, _ := wi.identity.Cluster(); id == "" || peer.ClusterID != id || peer.Revision <= wi.state.Revision() {
		return
	}
	w := &command.Witness{Name: peer.Name, Epoch: peer.Epoch, Revision: peer.Revision}
	for {
		if old := wi.PeerAhead.Load(); (old != nil && old.Revision >= w.Revision) || wi.PeerAhead.CompareAndSwap(old, w) {
			return
		}
	}
}
