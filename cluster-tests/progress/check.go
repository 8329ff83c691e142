// Package progress checks that a cluster stays available during a network fault, as the checkers
// of package workload check that it stays correct. It requires that:
//
//   - Each voter that belongs to a majority of voters with unimpaired links to each other
//     acknowledges a small and a large write at least every 5 s, from the start of the fault.
//   - A grey fault causes at most two leader changes, and none if it hits a learner.
//   - During a grey fault, a voter that has acknowledged no small write, no large write or no
//     default read for 8 s is not ready, and one that has served all requests for 5 s is ready.
//   - A learner behind a long round trip becomes ready, and serves reads and writes, within limits
//     that grow with the round trip.
package progress

import (
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

const (
	writeLimit       = 5 * time.Second // the longest time without an acknowledged write
	unreadyLimit     = 8 * time.Second // a voter that fails for this long must not be ready
	readyLimit       = 5 * time.Second // a voter that serves for this long must be ready
	prompt           = time.Second     // a slower response does not count as serving
	maxLeaderChanges = 2

	// A distant learner gets extra round trips on top of writeLimit: firstRoundTrips to connect and
	// catch up, and laterRoundTrips between two successful requests.
	firstRoundTrips, laterRoundTrips = 12, 4
)

// Tolerance relaxes the limits for machines and networks that are slow regardless of the fault.
type Tolerance struct {
	Delay         time.Duration // added to each time limit
	LeaderChanges int           // added to the number of leader changes allowed
	RoundTrips    int           // added to firstRoundTrips
}

// kind is a kind of request.
type kind string

const (
	smallWrite     kind = "small write"
	largeWrite     kind = "large write"
	defaultRead    kind = "default read"
	staleRead      kind = "stale read"
	consistentRead kind = "consistent read"
	readiness      kind = "readiness check"
)

// served lists the kinds of request that a ready voter must serve.
var served = []kind{smallWrite, largeWrite, defaultRead}

// request is one request and its result. Times are measured from the start of the fault.
type request struct {
	node       string
	kind       kind
	start, end time.Duration
	ok         bool
	detail     string // why it failed
}

// roleChange records that a node reported a new mode: "leader", "voter" or "learner".
type roleChange struct {
	node, mode string
	at         time.Duration
}

// observation is everything that was seen during one fault.
type observation struct {
	impact   fault.Impact
	length   time.Duration
	voters   []string // when the fault started
	requests []request
	changes  []roleChange
}

// check returns the violations in an observation.
func (o *observation) check(t Tolerance) (found []workload.Anomaly) {
	report := func(kind, text string) {
		if text != "" {
			found = append(found, workload.Anomaly{Workload: "progress", Kind: kind, Text: text})
		}
	}
	for _, voter := range o.connectedVoters() {
		for _, k := range []kind{smallWrite, largeWrite} {
			report("writes stall", o.stall(voter, k, writeLimit+t.Delay, writeLimit+t.Delay))
		}
	}
	if !o.impact.Grey {
		return found
	}
	report("leadership flaps", o.flapping(t))
	for _, voter := range o.voters {
		report("ready while failing", o.readyWhileFailing(voter, unreadyLimit+t.Delay))
		report("not ready while serving", o.unreadyWhileServing(voter, readyLimit+t.Delay))
	}
	if trip := o.impact.RoundTrip; trip > 0 {
		base := writeLimit + t.Delay
		for _, k := range []kind{readiness, staleRead, consistentRead, smallWrite, largeWrite} {
			report("distant learner stalls", o.stall(o.impact.Member, k, base+time.Duration(firstRoundTrips+t.RoundTrips)*trip, base+laterRoundTrips*trip))
		}
	}
	return found
}

// connectedVoters returns the voters that must keep serving during the fault. A voter qualifies if
// it belongs to a majority of voters with no impaired link between any two of them. If a spare was
// promoted during the fault, voters with an impaired link are left out, because the spare may have
// replaced any of them.
func (o *observation) connectedVoters() (connected []string) {
	promoted := slices.ContainsFunc(o.changes, func(c roleChange) bool { return !slices.Contains(o.voters, c.node) })
	var inMajority, impaired uint // sets of voters, by their index
	var links []uint
	for _, p := range o.impact.Impaired {
		if from, to := slices.Index(o.voters, p.From), slices.Index(o.voters, p.To); from >= 0 && to >= 0 {
			links = append(links, 1<<from|1<<to)
			impaired |= 1<<from | 1<<to
		}
	}
	for set := range uint(1) << len(o.voters) {
		if bits.OnesCount(set) > len(o.voters)/2 && !slices.ContainsFunc(links, func(link uint) bool { return set&link == link }) {
			inMajority |= set
		}
	}
	if promoted {
		inMajority &^= impaired
	}
	for i, voter := range o.voters {
		if inMajority&(1<<i) != 0 {
			connected = append(connected, voter)
		}
	}
	return connected
}

// of returns a node's requests of the given kinds, ordered by when they ended.
func (o *observation) of(node string, kinds ...kind) (requests []request) {
	for _, r := range o.requests {
		if r.node == node && slices.Contains(kinds, r.kind) {
			requests = append(requests, r)
		}
	}
	slices.SortStableFunc(requests, func(a, b request) int { return int(a.end - b.end) })
	return requests
}

// stall describes the first gap between successful requests that is too long, or returns "". The
// parameter later is the longest allowed gap. The parameter first is a grace period from the start
// of the fault, during which no success is required.
func (o *observation) stall(node string, k kind, first, later time.Duration) string {
	var last time.Duration
	failure := "none"
	for _, r := range append(o.of(node, k), request{end: o.length, ok: true}) {
		switch due := max(first, last+later); {
		case !r.ok:
			failure = r.detail
		case r.end > due:
			return fmt.Sprintf("no %s succeeded at %s from %v to %v (limit %v); last failure: %s", k, node, round(last), round(r.end), round(due-last), failure)
		default:
			last = r.end
		}
	}
	return ""
}

// flapping describes the leader changes if there were too many, or returns "".
func (o *observation) flapping(t Tolerance) string {
	allowed := t.LeaderChanges
	if slices.Contains(o.voters, o.impact.Member) {
		allowed += maxLeaderChanges
	}
	var leaders []string
	for _, c := range o.changes {
		if c.mode == "leader" {
			leaders = append(leaders, fmt.Sprintf("%s at %v", c.node, round(c.at)))
		}
	}
	if len(leaders) <= allowed {
		return ""
	}
	return fmt.Sprintf("%d leader changes, at most %d allowed: %v", len(leaders), allowed, leaders)
}

// readyWhileFailing describes the first time that a voter was ready although one kind of request
// had not succeeded for longer than limit, or returns "".
func (o *observation) readyWhileFailing(voter string, limit time.Duration) string {
	if slices.ContainsFunc(o.changes, func(c roleChange) bool { return c.node == voter && c.mode == "learner" }) {
		// The voter was replaced and became a learner. A learner is ready as long as it can serve
		// stale reads.
		return ""
	}
	for _, check := range o.of(voter, readiness) {
		if !check.ok || check.start <= limit || check.end > o.length-prompt {
			continue
		}
		for _, k := range served {
			// Also accept a success shortly after the readiness check, because it shows that the
			// voter had just recovered.
			if !slices.ContainsFunc(o.of(voter, k), func(r request) bool { return r.ok && r.end >= check.start-limit && r.end <= check.end+prompt }) {
				return fmt.Sprintf("%s was ready at %v although no %s had succeeded for %v", voter, round(check.start), k, limit)
			}
		}
	}
	return ""
}

// unreadyWhileServing describes the first time that a voter was not ready although it had served
// every request promptly for longer than limit, or returns "".
func (o *observation) unreadyWhileServing(voter string, limit time.Duration) string {
	requests := o.of(voter, served...)
	for _, check := range o.of(voter, readiness) {
		if check.ok || check.start <= limit || check.end > o.length-2*prompt {
			continue
		}
		// Also accept a failure shortly after the readiness check, because it shows that the voter
		// had just begun to fail.
		if !slices.ContainsFunc(requests, func(r request) bool {
			return r.end >= check.start-limit && r.start <= check.end+prompt && (!r.ok || r.end-r.start > prompt)
		}) {
			return fmt.Sprintf("%s was not ready at %v although it had served every request for %v: %s", voter, round(check.start), limit, check.detail)
		}
	}
	return ""
}

func round(d time.Duration) time.Duration { return d.Round(10 * time.Millisecond) }
