package groupcommit

import "time"

// pacer says when the next entry of a group leaves. Small entries cost every node what a
// large one does, a sync and a dozen wake-ups; a large one has had its writes wait. There are
// two policies:
//
//   - Overlapping: while others are on their way, the next entry leaves when no fewer writes wait
//     than are in those, as Nagle's algorithm (RFC 896) does with packets. That suits writes that
//     arrive independently of each other.
//   - Serial: one entry goes at a time, and waits a moment for the writers that the one before has
//     answered. That suits writers who are back at once with their next write, and busy processors.
//
// Which is better depends on disks, processors and clients. So the pacer tries the other policy now and
// then, and keeps the one under which writes were answered sooner.
type pacer struct {
	serial  bool
	awaited int // with how many writes the next entry leaves, if it has the way to itself

	period   period
	periods  int           // since the last trial
	patience int           // how many periods pass before the next trial
	toBeat   time.Duration // during a trial, the latency of the period before; else 0
}

// period sums up a run of entries under one policy.
type period struct {
	entries, writes int
	latency         time.Duration // of all writes together
	contended       int           // entries whose writes have met others
}

const (
	// A period has periodEntries. The first settleEntries do not count: the policy before has shaped them.
	periodEntries = 20
	settleEntries = 4
	// mostPatience bounds the share of entries that trials of the worse policy take.
	mostPatience = 32
)

// longestWait bounds the wait for writers to come back: where processors are short their
// answers, and their next writes, take a while.
const longestWait = 2 * time.Millisecond

// ready reports whether an entry of so many writes is to leave now that so many are on
// their way.
func (t *pacer) ready(waiting, inFlight int) bool {
	if inFlight == 0 {
		return waiting >= t.awaited
	}
	return waiting >= inFlight && !t.serial
}

// observe notes an entry whose writes took latency together, each from its arrival in the group.
func (t *pacer) observe(writes int, latency time.Duration, contended bool) {
	p := &t.period
	if p.entries++; p.entries <= settleEntries {
		return
	}
	p.writes, p.latency = p.writes+writes, p.latency+latency
	if contended {
		p.contended++
	}
	if p.entries == periodEntries {
		t.choose(p.latency/time.Duration(p.writes), 2*p.contended > periodEntries-settleEntries)
		t.period = period{}
	}
}

// choose sets the policy of the next period. A change is tried back at once, since a hiccup of the
// disk may have decided it; each trial that fails doubles the time until the next.
func (t *pacer) choose(latency time.Duration, contended bool) {
	t.periods++
	switch trial := t.toBeat > 0; {
	case trial && contended && latency < t.toBeat:
		t.toBeat, t.periods, t.patience = 0, 0, 1
	case trial:
		t.serial, t.toBeat, t.periods, t.patience = !t.serial, 0, 0, min(2*t.patience+2, mostPatience)
	case !contended: // the policy hardly matters, and overlapping never has a write wait for nothing
		t.serial = false
	case t.periods >= t.patience && latency > 0:
		t.serial, t.toBeat = !t.serial, latency
	}
}

// awaits has the next entry wait for the writers who were just answered, and reports
// whether it may have to. One in sixteen may stay away.
func (t *pacer) awaits(waiting, answered int) bool {
	t.awaited = 0
	if t.serial {
		t.awaited = (waiting + answered) * 15 / 16
	}
	return t.awaited > waiting
}
