package failover

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
)

// Heartbeats are small and travel on connections that the leader opens. Raft therefore does not
// notice when the leader's entries are lost, or when no follower can connect to the leader. To find
// such faults, the voters probe their links with full-size messages and act on the results:
//
//   - If the leader cannot serve a majority, the others elect a new one (detector.go).
//   - If it serves a majority, but another voter would serve more voters, it transfers leadership.
//
// To save WAN bandwidth, a non-voter sends probes only while its requests fail or it lags. It uses
// the results only to report the cause.

const (
	// linkChecks is the number of times that the probe results are evaluated per Config.Heartbeat.
	linkChecks = 10
	// linkLogDelay is the number of heartbeats that a fault must last before it is logged.
	linkLogDelay = 2
	// linkHandoverMemory is how long this node remembers that it transferred leadership because it
	// could not reach a voter. During that time, another transfer because of the same voter is
	// delayed.
	linkHandoverMemory = 5 * time.Minute
)

// LinkWatcher probes the links to other nodes, and moves leadership away from faulty ones.
type LinkWatcher struct {
	*core.Env
	transport    core.MonitoredCaller
	cluster      *core.ClusterView
	pauser       *core.Pauser
	detector     *FailureDetector
	handover     *handover.Handover
	availability *core.Availability
}

// linkWatch is the state of LinkWatcher.Run. Only that goroutine uses it.
type linkWatch struct {
	probeUntil   time.Time               // a non-voter sends probes until this time
	nextConnect  time.Time               // the earliest time for another connectToVoters
	nextTransfer time.Time               // the earliest time for another transfer
	handovers    map[string]linkHandover // by the ID of the voter that was unreachable
	// failedLeaders records, for each pair of a leader and a voter, when the leader's large
	// messages to that voter were last lost. It keeps leadership from returning to that leader if
	// the next leader has the same problem. The old leader's link may pass its probes again, but
	// small probes of an idle link do not prove that the link works under load.
	failedLeaders map[[2]string]time.Time
	logged        map[[2]string]bool      // faulty links that have been logged, by their two ends
	explained     map[[2]string]time.Time // when loggedAsEvent was last true for a faulty link
	lastLeader    string
}

// linkHandover counts the recent leadership transfers that were made because the leader could not
// reach one particular voter.
type linkHandover struct {
	count int
	last  time.Time
}

// Run evaluates the link probes and updates this node's availability, until the node stops.
func (lw *LinkWatcher) Run() {
	tick := time.NewTicker(lw.Cfg.Heartbeat / linkChecks)
	defer tick.Stop()
	defer lw.transport.MonitorLinks(nil, nil, lw.Cfg.Heartbeat)
	w := linkWatch{
		handovers:     map[string]linkHandover{},
		failedLeaders: map[[2]string]time.Time{},
		logged:        map[[2]string]bool{},
		explained:     map[[2]string]time.Time{},
	}
	for {
		now, links := time.Now(), lw.cluster.Links()
		lw.updateRoundTrip(&w)
		lw.chooseLinks(&w, links, now)
		w.noteLeaderFaults(links, lw.cluster.LeaderID(), now)
		if lw.cluster.IsLeader() {
			lw.yieldForLinks(&w, links, now)
		} else {
			lw.detector.checkLeaderLinks(links)
		}
		lw.logLinks(&w, links, now)
		lw.availability.Update(links, now)
		select {
		case <-tick.C:
		case <-lw.Ctx.Done():
			return
		}
	}
}

func (w *linkWatch) noteLeaderFaults(links linkmap.Map, leader string, now time.Time) {
	maps.DeleteFunc(w.failedLeaders, func(_ [2]string, at time.Time) bool { return now.Sub(at) > linkHandoverMemory })
	for _, id := range links.Voters {
		if fault, _ := links.Fault(leader, id); fault.State.LosesLargeMessages() {
			w.failedLeaders[[2]string{leader, id}] = now
		}
	}
}

// chooseLinks tells the transport which links to probe.
func (lw *LinkWatcher) chooseLinks(w *linkWatch, links linkmap.Map, now time.Time) {
	var voters, others []string
	switch leader := lw.cluster.LeaderID(); {
	case lw.Failure() != nil || lw.pauser.Paused():
	case slices.Contains(links.Voters, lw.ID):
		voters, _ = lw.cluster.Voters()
	default:
		if lw.availability.InTrouble(now) || len(links.Faulty(lw.ID)) > 0 {
			w.probeUntil = now.Add(lw.cluster.RemoteTimeout(2*lw.Cfg.Wait, 12)) // long enough for two probes to fail
		}
		if lw.availability.InTrouble(now) && lw.cluster.RoundTrip() > lw.Cfg.Heartbeat/linkChecks && now.After(w.nextConnect) {
			w.nextConnect = now.Add(lw.cluster.RemoteTimeout(lw.Cfg.Wait, 4))
			lw.connectToVoters(links.Voters)
		}
		others = links.Voters
		if leader != "" && leader != lw.ID { // links may be from before the bootstrap
			others = []string{leader}
		}
		if now.After(w.probeUntil) {
			others = nil
		}
	}
	lw.transport.MonitorLinks(voters, others, lw.Cfg.Heartbeat)
}

// yieldForLinks transfers leadership to a voter with better links, if there is one.
func (lw *LinkWatcher) yieldForLinks(w *linkWatch, links linkmap.Map, now time.Time) {
	if links.Reach(lw.ID) == len(links.Voters) || now.Before(w.nextTransfer) || lw.handover.InProgress() {
		return
	}
	var candidates []string
	for _, v := range lw.handover.EligibleVoters() {
		if v.DiskHealthy {
			candidates = append(candidates, v.ID)
		}
	}
	maps.DeleteFunc(w.handovers, func(_ string, t linkHandover) bool { return now.Sub(t.last) > linkHandoverMemory })
	stable := func(candidate, voter string) time.Duration {
		current, _ := links.Fault(lw.ID, voter)
		if _, failed := w.failedLeaders[[2]string{candidate, voter}]; failed && current.State.LosesLargeMessages() {
			return linkHandoverMemory
		}
		return 2 * lw.Cfg.Heartbeat << w.handovers[voter].count
	}
	to, gained, fault := links.BetterLeader(lw.ID, candidates, lw.Cfg.Heartbeat/linkChecks, stable, now)
	if to == "" {
		return
	}
	w.handovers[gained] = linkHandover{w.handovers[gained].count + 1, now}
	w.nextTransfer = now.Add(lw.Cfg.Heartbeat)
	lw.Log.Warn("transferring leadership to a voter with better links", "to", lw.cluster.NameOf(to), "because", fault.Describe(lw.cluster.NameOf).Problem)
	lw.Spawn(func() {
		if err := lw.handover.YieldWithin(handover.BriefTimeout, to); err != nil {
			lw.Log.Warn("cannot transfer leadership", "to", lw.cluster.NameOf(to), "error", err)
		}
	})
}

// logLinks logs each faulty link of this node once, and again when it works.
func (lw *LinkWatcher) logLinks(w *linkWatch, links linkmap.Map, now time.Time) {
	current := map[[2]string]bool{}
	for _, p := range links.Faulty(lw.ID) {
		ends := [2]string{min(p.From, p.To), max(p.From, p.To)}
		current[ends] = true
		if lw.loggedAsEvent(p, now) {
			w.explained[ends] = now
		}
		if delay := linkLogDelay * lw.Cfg.Heartbeat; !w.logged[ends] && now.Sub(p.Since) > delay && now.Sub(w.explained[ends]) > delay {
			w.logged[ends] = true
			l := p.Describe(lw.cluster.NameOf)
			lw.Log.Warn("a link is faulty", "from", l.From, "to", l.To, "problem", l.Problem)
		}
	}
	maps.DeleteFunc(w.explained, func(ends [2]string, _ time.Time) bool { return !current[ends] })
	for ends := range w.logged {
		if current[ends] {
			continue
		}
		delete(w.logged, ends)
		if len(links.Between(ends[0], ends[1])) > 0 { // otherwise the link is merely no longer probed
			lw.Log.Info("a link works again", "between", lw.cluster.NameOf(ends[0]), "and", lw.cluster.NameOf(ends[1]))
		}
	}
}

// loggedAsEvent reports whether status.EventLog covers a link fault, as a lost member, a lost quorum or a
// cut-off site. That is so if the other end is completely silent, except on a voter that follows a
// leader.
func (lw *LinkWatcher) loggedAsEvent(p peerproto.LinkProbe, now time.Time) bool {
	other := p.To
	if other == lw.ID {
		other = p.From
	}
	heard, up := lw.transport.Link(other).LastContact, now.Sub(lw.cluster.StartTime())
	if up < lw.Cfg.Heartbeat || (heard.IsZero() && up < core.StartupGrace*lw.Cfg.Heartbeat) {
		return true // one of the two ends was still starting
	}
	follows := lw.cluster.Votes() && lw.cluster.KnowsLeader() && !lw.cluster.IsLeader()
	return !follows && now.Sub(heard) > linkLogDelay*lw.Cfg.Heartbeat
}

// updateRoundTrip records the round-trip time to the last known leader, on a node outside the home
// site. If the time to the leader is unknown, it uses the longest round-trip time to any node. That
// is only a fallback, because the other nodes may have been measured only once, while they were
// starting.
func (lw *LinkWatcher) updateRoundTrip(w *linkWatch) {
	w.lastLeader = cmp.Or(lw.cluster.LeaderID(), w.lastLeader)
	if !lw.Cfg.Home {
		lw.cluster.SetRoundTrip(cmp.Or(lw.transport.RoundTrip(w.lastLeader), lw.transport.RoundTrip("")))
	}
}

// connectToVoters connects to all voters in the background. Any of them may be about to become the
// leader, and connecting only then would cost several more round trips.
func (lw *LinkWatcher) connectToVoters(voters []string) {
	for _, id := range voters {
		lw.Spawn(func() {
			ctx, cancel := context.WithTimeout(lw.Ctx, lw.cluster.RemoteTimeout(lw.Cfg.RoundTimeout, 4))
			defer cancel()
			_, _ = lw.transport.Call(ctx, id, peerproto.MethodTerm, nil) // called only to open the connection
		})
	}
}
