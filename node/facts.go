package node

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// facts holds what components publish about this node for the layers below them. Each field has one writer, which its
// comment names, and reading it never blocks on that writer.
type facts struct {
	// fenced is set by the fence when the node learns of a later epoch, finds its data directory outdated, or accepts a promotion.
	fenced atomic.Pointer[error]
	// newLeader is set by the fence while this learner is detached and knows the leader of the newest epoch.
	newLeader atomic.Pointer[newLeader]
	// lossSettled is set by the fence if a promotion has lost none of this node's writes, or once the new leader knows of them.
	lossSettled atomic.Bool
	// divergence is set by the verifier while the state is known to differ from the leader's.
	divergence atomic.Pointer[divergence]
	// repairAwaited is set by the state guard while entries are waiting for a corrupt record to be repaired.
	repairAwaited atomic.Bool
	// applyStalled is set by the watchdog while it transfers leadership because the state machine is stalled.
	applyStalled atomic.Bool
	// outside is set by the joiner to the reason why this node is not a member yet.
	outside atomic.Pointer[string]
	// refusal is set by the membership layer to the most recent rejection of this node by a peer.
	refusal atomic.Pointer[refusal]
	// incarnations maps the ID of each peer to its last run that the membership layer has accepted.
	incarnations sync.Map
}

// fencedOff returns the reason why this node no longer participates in its epoch, or nil if it
// still does.
func (f *facts) fencedOff() error {
	if why := f.fenced.Load(); why != nil {
		return *why
	}
	return nil
}

// incarnationOf returns the last accepted run of a peer, or "".
func (f *facts) incarnationOf(id string) string {
	run, _ := f.incarnations.Load(id)
	s, _ := run.(string)
	return s
}

// divergence describes a known difference between this node's state and the leader's.
type divergence struct {
	first atomic.Uint64 // the earliest revision that is known to differ
	// settled is true if a majority of the voters agrees with the leader, so this node's state is
	// wrong.
	settled atomic.Bool
	located bool        // findFirst has run; used only by the repairer
	saved   atomic.Bool // see setAside
}

// Diverged implements [Node.Diverged].
func (f *facts) Diverged() uint64 {
	if d := f.divergence.Load(); d != nil {
		return d.first.Load()
	}
	return 0
}

// stateTrusted returns false if a majority of the voters has established that this node's state is
// wrong.
func (f *facts) stateTrusted() bool {
	d := f.divergence.Load()
	return d == nil || !d.settled.Load()
}

// whyOutside returns why this node is not a member yet, or "" if it is one.
func (f *facts) whyOutside() string {
	if why := f.outside.Load(); why != nil {
		return *why
	}
	return ""
}

// noteRefusal records a rejection for the node's status.
func (f *facts) noteRefusal(by, addr string, reason error) {
	f.refusal.Store(&refusal{fmt.Sprintf("%s at %s rejects this node: %v", by, addr, reason), reason, time.Now()})
}

// refusal records why and when a peer rejected this node's handshake or join request.
type refusal struct {
	why   string
	cause error
	at    time.Time
}

// refusalTTL is how long a rejection is reported. A node that stays rejected tries again within
// that time, which renews the report.
const refusalTTL = 10 * time.Second

// RefusedBecause implements [Node.RefusedBecause].
func (f *facts) RefusedBecause() string {
	if r := f.refusal.Load(); r != nil && time.Since(r.at) < refusalTTL {
		return r.why
	}
	return ""
}

// WrongCluster implements [Node.WrongCluster].
func (f *facts) WrongCluster() bool {
	r := f.refusal.Load()
	return r != nil && time.Since(r.at) < refusalTTL && errors.Is(r.cause, command.ErrWrongCluster)
}

// refused returns RefusedBecause as a suffix for a message that says that no leader is known. It
// returns "" if no peer has rejected this node recently.
func (f *facts) refused() string {
	if why := f.RefusedBecause(); why != "" {
		return ": " + why
	}
	return ""
}
