package service

import (
	"time"

	"github.com/holdfast-db/holdfast/node/internal/handover"
)

// preference decides when the leader transfers leadership to a voter with a higher priority. Only
// the goroutine of LeaderLoop.Run uses it.
type preference struct {
	// eligibleSince holds, for each voter with a higher priority, the monotonic time since which
	// the voter has been eligible to lead at every check. The key is the voter's ID.
	eligibleSince map[string]time.Duration
	// hold is how long a voter must stay eligible before it gets leadership. It starts at
	// Config.LeaderHoldOff, and doubles each time a transfer fails or leadership soon returns to
	// this node.
	hold time.Duration
	// handed is true once this node has started a transfer. handedAt is then the monotonic time at
	// which the last transfer started.
	handed   bool
	handedAt time.Duration
	done     chan error // receives the result of the running transfer; nil if there is none
}

// maxHoldOffs is the upper limit of preference.hold, as a multiple of Config.LeaderHoldOff.
const maxHoldOffs = 32

// begin resets the state when this node becomes the leader.
func (p *preference) begin(now, holdOff time.Duration) {
	p.eligibleSince = map[string]time.Duration{}
	if p.handed && now-p.handedAt <= 2*p.hold {
		p.failed(holdOff) // the preferred voter did not keep leadership for long
	} else {
		p.hold, p.handed = holdOff, false
	}
}

// failed records a failed transfer, and doubles the hold-off.
func (p *preference) failed(holdOff time.Duration) {
	p.handed, p.eligibleSince = false, map[string]time.Duration{}
	p.hold = min(2*p.hold, maxHoldOffs*holdOff)
}

// pick returns the voter that should get leadership now, or "" if none has been eligible for long
// enough. The map better holds the candidates, which are the eligible voters with a higher priority
// than this node. It maps each voter's ID to its priority.
func (p *preference) pick(now time.Duration, better map[string]int) (id string) {
	for known := range p.eligibleSince {
		if _, still := better[known]; !still {
			delete(p.eligibleSince, known)
		}
	}
	for candidate, priority := range better {
		since, known := p.eligibleSince[candidate]
		if !known {
			p.eligibleSince[candidate] = now
			continue
		}
		if now-since < p.hold {
			continue
		}
		if id == "" || priority > better[id] || (priority == better[id] && candidate < id) {
			id = candidate
		}
	}
	return id
}

// prefer starts a leadership transfer to a voter with a higher priority, if one has been eligible
// for long enough. It does not block.
func (ld *LeaderLoop) prefer() {
	p := &ld.preference
	now := ld.Cfg.Clock.Monotonic()
	select {
	case err := <-p.done:
		p.done = nil
		if err != nil {
			ld.Log.Info("cannot transfer leadership to the preferred leader", "error", err)
			p.failed(ld.Cfg.LeaderHoldOff)
		}
	default:
		if p.done != nil {
			return
		}
	}
	better := map[string]int{}
	for _, v := range ld.handover.EligibleVoters() {
		if v.Priority > ld.Cfg.LeaderPriority && v.DiskHealthy {
			better[v.ID] = v.Priority
		}
	}
	id := p.pick(now, better)
	if id == "" {
		return
	}
	ld.Log.Info("transferring leadership to the preferred leader", "name", ld.cluster.NameOf(id), "id", id, "priority", better[id])
	done := make(chan error, 1)
	p.handed, p.handedAt, p.done = true, now, done
	ld.Spawn(func() { done <- ld.handover.YieldWithin(handover.Timeout, id) })
}
