package core

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Facts holds what components publish about this node for the layers below them. Each field has one writer, which its
// comment names, and reading it never blocks on that writer.
type Facts struct {
	// Fenced is set by the fence when the node learns of a later epoch, finds its data directory outdated, or accepts a promotion.
	Fenced atomic.Pointer[error]
	// NewLeader is set by the fence while this learner is detached and knows the leader of the newest epoch.
	NewLeader atomic.Pointer[NewLeader]
	// LossReported is set by the fence if a promotion has lost none of this node's writes, or once the new leader knows of them.
	LossReported atomic.Bool
	// Superseded is set once a learner has left its epoch for a later one. Its replica is then merely stale.
	Superseded atomic.Bool
	// Divergence is set by the verifier while the state is known to differ from the leader's.
	Divergence atomic.Pointer[Divergence]
	// RepairAwaited is set by the state guard while entries are waiting for a corrupt record to be repaired.
	RepairAwaited atomic.Bool
	// ApplyStalled is set by the watchdog while it transfers leadership because the state machine is stalled.
	ApplyStalled atomic.Bool
	// Outside is set by the joiner to the reason why this node is not a member yet.
	Outside atomic.Pointer[string]
	// refusal is set by the membership layer to the most recent rejection of this node by a peer.
	refusal atomic.Pointer[refusal]
	// Incarnations maps the ID of each peer to its last run that the membership layer has accepted.
	Incarnations sync.Map
}

// LoadOrZero returns the value that has been published in p, or the zero value if there is none.
func LoadOrZero[T any](p *atomic.Pointer[T]) (v T) {
	if published := p.Load(); published != nil {
		v = *published
	}
	return v
}

// FencedOff returns the reason why this node no longer participates in its epoch, or nil if it
// still does.
func (f *Facts) FencedOff() error { return LoadOrZero(&f.Fenced) }

// IncarnationOf returns the last accepted run of a peer, or "".
func (f *Facts) IncarnationOf(id string) string {
	run, _ := f.Incarnations.Load(id)
	s, _ := run.(string)
	return s
}

// Divergence describes a known difference between this node's state and the leader's.
type Divergence struct {
	First atomic.Uint64 // the earliest revision that is known to differ
	// Confirmed is true if a majority of the voters agrees with the leader, so this node's state is
	// wrong.
	Confirmed atomic.Bool
	Located   bool        // First has been narrowed down; used only by the repairer
	Saved     atomic.Bool // the changes since First have been passed to Config.SetAside
}

// Diverged implements node.Node.Diverged.
func (f *Facts) Diverged() uint64 {
	if d := f.Divergence.Load(); d != nil {
		return d.First.Load()
	}
	return 0
}

// StateTrusted returns false if a majority of the voters has established that this node's state is
// wrong.
func (f *Facts) StateTrusted() bool {
	d := f.Divergence.Load()
	return d == nil || !d.Confirmed.Load()
}

// WhyOutside returns why this node is not a member yet, or "" if it is one.
func (f *Facts) WhyOutside() string { return LoadOrZero(&f.Outside) }

// NoteRefusal records a rejection for the node's status.
func (f *Facts) NoteRefusal(by, addr string, reason error) {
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

// RefusedBecause implements node.Node.RefusedBecause.
func (f *Facts) RefusedBecause() string {
	if r := f.refusal.Load(); r != nil && time.Since(r.at) < refusalTTL {
		return r.why
	}
	return ""
}

// WrongCluster implements node.Node.WrongCluster.
func (f *Facts) WrongCluster() bool {
	r := f.refusal.Load()
	return r != nil && time.Since(r.at) < refusalTTL && errors.Is(r.cause, command.ErrWrongCluster)
}

// Refused returns RefusedBecause as a suffix for a message that says that no leader is known. It
// returns "" if no peer has rejected this node recently.
func (f *Facts) Refused() string {
	if why := f.RefusedBecause(); why != "" {
		return ": " + why
	}
	return ""
}
