package groupcommit

import "time"

// pacer decides when a Group proposes its next entry. A small entry costs every node as much as a
// large one (a sync and a dozen wake-ups), but filling a large entry makes its writes wait. There
// are two policies:
//
//   - Overlapping: while entries are in flight, the next entry is proposed once at least as many
//     writes are queued as are in flight, much like Nagle's algorithm (RFC 896). This suits writes
//     that arrive independently of each other.
//   - Serial: only one entry is in flight at a time, and the next entry waits briefly for new
//     writes from the clients of the previous one. This suits clients that write again immediately,
//     and busy CPUs.
//
// The better policy depends on the disks, CPUs and clients. The pacer therefore tries the other
// policy periodically, and keeps the policy with the lower write latency.
type pacer struct {
	serial  bool
	awaited int // queued writes needed to propose when nothing is in flight

	period        period
	periods       int           // periods since the last trial
	trialInterval int           // periods to wait between trials
	toBeat        time.Duration // during a trial, the previous period's latency; otherwise 0
}

// period holds statistics for consecutive entries under one policy.
type period struct {
	entries, writes int
	latency         time.Duration // sum over all writes
	contended       int           // entries whose writes were concurrent with other writes
}

const (
	// A period consists of periodEntries entries. The first settleEntries are not measured, because
	// they are still influenced by the previous policy.
	periodEntries = 20
	settleEntries = 4
	// maxTrialInterval is the maximum number of periods between trials. It determines the share of
	// entries that use the worse policy.
	maxTrialInterval = 32
)

// maxWriterWait limits how long the serial policy waits for clients to write again. On a busy CPU,
// delivering their responses and receiving their next writes takes some time.
const maxWriterWait = 2 * time.Millisecond

// ready reports whether to propose an entry now, given the numbers of queued and in-flight writes.
func (t *pacer) ready(waiting, inFlight int) bool {
	if inFlight == 0 {
		return waiting >= t.awaited
	}
	return waiting >= inFlight && !t.serial
}

// observe records a completed entry. latency is the sum over its writes, each measured from the
// call to Submit.
func (t *pacer) observe(writes int, latency time.Duration, contended bool) {
	p := &t.period
	p.entries++
	if p.entries <= settleEntries {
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

// choose sets the policy for the next period. After a successful trial, the previous policy is
// tried again right away, since a disk hiccup may have decided the result. Each failed trial
// doubles the time until the next one.
func (t *pacer) choose(latency time.Duration, contended bool) {
	t.periods++
	switch trial := t.toBeat > 0; {
	case trial && contended && latency < t.toBeat:
		t.toBeat, t.periods, t.trialInterval = 0, 0, 1
	case trial:
		t.serial, t.toBeat, t.periods, t.trialInterval = !t.serial, 0, 0, min(2*t.trialInterval+2, maxTrialInterval)
	case !contended: // the policy hardly matters, and overlapping adds no needless wait
		t.serial = false
	case t.periods >= t.trialInterval && latency > 0:
		t.serial, t.toBeat = !t.serial, latency
	}
}

// expectWriters sets how many writes the next entry waits for under the serial policy, and reports
// whether fewer than that are queued. The clients of the writes that just completed are expected to
// write again. So expectWriters adds those writes to the queued ones, and waits for 15/16 of the
// sum. It rounds up, because one of a few writers that is left out needs an entry of its own.
func (t *pacer) expectWriters(waiting, answered int) bool {
	t.awaited = 0
	if t.serial {
		writers := waiting + answered
		t.awaited = writers - writers/16
	}
	return t.awaited > waiting
}
