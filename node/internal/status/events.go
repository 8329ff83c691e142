package status

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/lostwrites"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// EventLog logs the changes that an operator needs in order to follow an incident: who leads, when
// writes begin to fail and when they work again, and which members and sites the leader has lost.
// It compares successive observations, so each change is logged once.
type EventLog struct {
	*core.Env
	state        core.StateReader
	transport    core.LinkMonitor
	cluster      *core.ClusterView
	pauser       *core.Pauser
	availability *core.Availability
	lostWrites   *lostwrites.Detector
	gate         *request.WriteGate

	// Only the goroutine of Run uses the fields below.
	unheard     lostwrites.UnheardWatch
	began, last time.Time // of the first and the latest observation
	leader      namedLeader
	problem     core.ProblemKind // the last problem that was logged
	since       time.Time        // when the first of the current problems began
	observed    core.ProblemKind // the problem of the latest observation
	changed     time.Time        // when observed or leader last changed
	waiting     bool             // whether the wait for the first leader has been logged
	members     map[string]*memberContact
	lostSites   map[string]time.Time // the last contact with each lost site
	locks       lockPauseWatch
}

// namedLeader is the leader of a term.
type namedLeader struct {
	name string
	term uint64
}

// observation is what this node knows about the cluster at one point in time.
type observation struct {
	at      time.Time
	leader  namedLeader // zero if the leader or its name is unknown
	problem core.Problem
	// inactive is set if the node is paused or has failed. Such a node has no problem, but has not
	// recovered either.
	inactive bool
	members  []memberLink // the other members, if this node is the leader
}

// memberLink is the leader's link to a member.
type memberLink struct {
	command.Member
	heard   time.Time     // when data last arrived from the member
	timeout time.Duration // the silence after which the member counts as lost
	paused  bool
}

// memberContact is what EventLog remembers about a member while this node leads.
type memberContact struct {
	// heard is the last contact, or the time from which a contact could be expected if that is later.
	heard        time.Time
	lost, paused bool
}

// Run logs events until the node stops.
func (ev *EventLog) Run() {
	tick := time.NewTicker(ev.Cfg.Heartbeat / 4)
	defer tick.Stop()
	for {
		changed := ev.cluster.Changes()
		ev.record(ev.observe())
		ev.recordLockPause()
		select {
		case <-changed:
		case <-tick.C:
		case <-ev.Ctx.Done():
			return
		}
	}
}

func (ev *EventLog) observe() observation {
	o := observation{at: time.Now(), problem: ev.availability.CurrentProblem(), inactive: ev.pauser.Paused() || ev.Failure() != nil}
	term, leader := ev.cluster.RaftTerm()
	for _, m := range ev.state.Members() {
		if m.ID == leader {
			o.leader = namedLeader{m.Name, term}
		} else if leader == ev.ID {
			link := ev.transport.Link(m.ID)
			o.members = append(o.members, memberLink{m, link.LastContact, nodestatus.SilentAfter + 2*ev.transport.RoundTrip(m.ID), link.Paused})
		}
	}
	return o
}

// record logs how o differs from the earlier observations.
func (ev *EventLog) record(o observation) {
	if ev.began.IsZero() {
		ev.began = o.at
	}
	if ev.lostSites == nil {
		ev.lostSites = map[string]time.Time{}
	}
	// If this process was suspended, the silence of the members says nothing about them.
	suspended := o.at.Sub(ev.last) > nodestatus.SilentAfter/2+ev.Cfg.Heartbeat/4
	ev.last = o.at
	ev.recordLeader(o.leader)
	ev.recordProblem(o)
	ev.recordMembers(o, suspended)
}

// starting reports whether this node started so recently that others may still be starting.
func (ev *EventLog) starting(now time.Time) bool {
	return now.Sub(ev.began) < core.StartupGrace*ev.Cfg.Heartbeat
}

func (ev *EventLog) recordLeader(leader namedLeader) {
	if leader.name == "" || leader == ev.leader {
		return
	}
	ev.changed = ev.last
	fields := []any{"leader", leader.name, "term", leader.term}
	if ev.leader.name != "" && ev.leader.name != leader.name {
		fields = append(fields, "previous", ev.leader.name)
	}
	ev.leader = leader
	if leader.name == ev.Cfg.Self.Name {
		ev.Log.Info("this node is now the leader", fields...)
	} else {
		ev.Log.Info("following a new leader", fields...)
	}
}

// problemEvent holds the messages for the beginning and the end of a problem.
type problemEvent struct {
	level        hclog.Level
	begins, ends string
}

func eventOf(k core.ProblemKind) problemEvent {
	switch k {
	case core.ProblemNoQuorum:
		return problemEvent{hclog.Error, "quorum lost; writes fail until a majority of the voters is reachable", "quorum regained; writes succeed again"}
	case core.ProblemNoLeader:
		return problemEvent{hclog.Error, "no leader is reachable; writes to this node fail", "a leader is reachable; writes succeed again"}
	case core.ProblemNoCommits:
		return problemEvent{hclog.Error, "the leader cannot commit; writes fail", "the leader commits again; writes succeed"}
	case core.ProblemCutOff:
		return problemEvent{
			hclog.Warn,
			"this node is cut off from the home site; writes to it fail, and its reads may be stale",
			"this node is connected to the home site again",
		}
	}
	return problemEvent{hclog.Warn, "this node is degraded", "this node is no longer degraded"}
}

func (ev *EventLog) recordProblem(o observation) {
	p := o.problem
	if p.Kind != ev.observed {
		ev.observed, ev.changed = p.Kind, o.at
	}
	switch {
	case p.Kind == ev.problem, p.Kind == core.ProblemNotJoined: // the joiner logs why the node has not joined
		return
	case p.Kind == core.ProblemNoLeader && (ev.problem == core.ProblemNoQuorum || ev.problem == core.ProblemCutOff):
		return // a usual step of the recovery: the voters respond before a leader does
	case p.Kind == core.ProblemCatchingUp && ev.problem != core.ProblemCutOff:
		return // within seconds, the node either recovers or counts as behind
	case p.Kind == core.ProblemCatchingUp: // the link is back, however long the replica still needs
		p.Kind = core.NoProblem
		fallthrough
	case p.Kind == core.NoProblem:
		if !o.inactive {
			ev.Log.Info(eventOf(ev.problem).ends, "leader", ev.leader.name, "after", o.at.Sub(ev.since).Round(time.Second))
		}
	case o.at.Sub(ev.changed) < ev.Cfg.Heartbeat:
		return // the first probe to a new leader may be about to succeed
	case ev.leader.name == "" && ev.starting(o.at):
		if !ev.waiting {
			ev.waiting = true
			ev.Log.Info("waiting for a leader", "because", p.Text)
		}
		return
	default:
		if ev.problem == core.NoProblem {
			ev.since = o.at.Add(-p.Lasted)
		}
		e := eventOf(p.Kind)
		ev.Log.Log(e.level, e.begins, "because", p.Text)
	}
	ev.problem = p.Kind
}

func (ev *EventLog) recordMembers(o observation, suspended bool) {
	known, sites := ev.members, map[string][]memberLink{}
	ev.members = make(map[string]*memberContact, len(o.members))
	for _, m := range o.members {
		c := known[m.ID]
		if c == nil {
			c = &memberContact{heard: o.at}
		} else if _, siteLost := ev.lostSites[m.Site]; suspended && !c.lost && !siteLost {
			c.heard = o.at
		}
		ev.members[m.ID], sites[m.Site] = c, append(sites[m.Site], m)
	}
	maps.DeleteFunc(ev.lostSites, func(site string, _ time.Time) bool { return sites[site] == nil })
	for _, site := range slices.Sorted(maps.Keys(sites)) {
		if site == ev.Cfg.Self.Site || !ev.recordSite(site, sites[site], o.at) {
			for _, m := range sites[site] {
				ev.recordMember(m, o.at)
			}
		}
	}
}

// silence returns how long the leader has been waiting to hear from a member.
func (ev *EventLog) silence(m memberLink, now time.Time) time.Duration {
	if m.heard.IsZero() && ev.starting(now) {
		return 0
	}
	return min(now.Sub(m.heard), now.Sub(ev.members[m.ID].heard))
}

// recordSite logs the loss and the return of a whole remote site, and reports whether it is lost.
func (ev *EventLog) recordSite(site string, members []memberLink, now time.Time) (lost bool) {
	if since, lost := ev.lostSites[site]; lost {
		if !slices.ContainsFunc(members, func(m memberLink) bool { return m.heard.After(ev.members[m.ID].heard) }) {
			return true
		}
		ev.Log.Info("regained contact with a site", "site", site, "after", now.Sub(since).Round(time.Second))
		delete(ev.lostSites, site)
		for _, m := range members {
			c := ev.members[m.ID]
			c.heard, c.lost = now, false // each member gets time to reconnect
		}
		return false
	}
	// The members of a site were last heard at slightly different times. Once one of them has timed
	// out, half the timeout is enough for the others, so that a cut link is logged as one event.
	var names []string
	shortest := ev.silence(members[0], now)
	for _, m := range members {
		silence := ev.silence(m, now)
		if silence <= m.timeout/2 {
			return false
		}
		lost = lost || (silence > m.timeout && !ev.members[m.ID].lost)
		names, shortest = append(names, m.Name), min(shortest, silence)
	}
	if lost {
		slices.Sort(names)
		ev.Log.Warn("lost contact with a site", "site", site, "members", strings.Join(names, ","))
		ev.lostSites[site] = now.Add(-shortest)
		for _, m := range members {
			ev.members[m.ID].heard = now
		}
	}
	return lost
}

func (ev *EventLog) recordMember(m memberLink, now time.Time) {
	c := ev.members[m.ID]
	switch lost := ev.silence(m, now) > m.timeout; {
	case lost && !c.lost:
		c.lost = true
		ev.Log.Warn("lost contact with a member", "name", m.Name, "site", m.Site, "role", m.Role)
	case !lost && c.lost:
		c.lost = false
		ev.Log.Info("regained contact with a member", "name", m.Name, "site", m.Site, "after", now.Sub(c.heard).Round(time.Second))
	}
	if m.heard.After(c.heard) {
		c.heard = m.heard
	}
	if m.paused == c.paused {
		return
	}
	c.paused = m.paused
	if m.paused {
		ev.Log.Info("replication to a learner is paused", "name", m.Name, "site", m.Site)
	} else if !c.lost {
		ev.Log.Info("replication to a learner is no longer paused", "name", m.Name, "site", m.Site)
	}
}
