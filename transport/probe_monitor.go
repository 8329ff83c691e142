package transport

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// When a link fault begins, all links between voters are probed more often for a while, because
	// the leader needs fresh results to choose a successor. fastProbePeriods is the length of that
	// phase in normal probe periods, and fastProbeFactor is the factor by which the probe rate
	// rises.
	fastProbePeriods, fastProbeFactor = 4, 4
	// reportPeriods is the number of periods for which a result reported by a peer stays valid.
	reportPeriods = 5
)

// monitor holds the results of probing links. Voters exchange their results with each probe, so
// that each of them also knows the links of its neighbours.
type monitor struct {
	changed wake.Signal // notified when a link changes its state

	mu     sync.Mutex
	period time.Duration             // guarded by mu, as are links and their fields
	links  map[string]*monitoredLink // by the peer's id
}

// monitoredLink is the link to one peer.
type monitoredLink struct {
	voter      bool // both ends vote
	stop       context.CancelFunc
	raft, call peerproto.LinkProbe   // this node's results, by kind of connection
	reported   []peerproto.LinkProbe // the peer's last report
}

// MonitorLinks sets the peers whose links are probed with full-size messages, replacing the
// previous set.
//
// If this node is a voter, voters lists the other voters. Their links are probed once per period,
// on both a Raft connection and a call connection. The links to the nodes in others may be slow, so
// they are probed less often and with longer timeouts. LinkProbes returns the results.
func (t *Transport) MonitorLinks(voters, others []string, period time.Duration) {
	m := &t.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	m.period = period
	for id, l := range m.links {
		if (l.voter && !slices.Contains(voters, id)) || (!l.voter && !slices.Contains(others, id)) {
			l.stop()
			delete(m.links, id)
		}
	}
	for i, id := range slices.Concat(voters, others) {
		if m.links[id] != nil {
			continue
		}
		ctx, stop := context.WithCancel(t.ctx)
		l := &monitoredLink{voter: i < len(voters), stop: stop}
		m.links[id] = l
		start := func(kind purpose, result *peerproto.LinkProbe) {
			*result = peerproto.LinkProbe{From: t.self, To: id}
			p := &prober{t: t, to: id, kind: kind, voter: l.voter, period: period, result: result}
			t.spawn(func() { p.run(ctx) })
		}
		start(purposeCall, &l.call)
		if l.voter {
			start(purposeRaft, &l.raft)
		}
	}
}

// LinkProbes returns the latest result for each direction of each link that this node knows of: its
// own links, and those of the voters that it can reach.
func (t *Transport) LinkProbes() (all []peerproto.LinkProbe) {
	m := &t.monitor
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, l := range m.links {
		if own := l.own(); own.State != peerproto.LinkUnknown {
			all = append(all, own)
		}
	}
	for _, l := range m.links {
		for _, p := range l.reported {
			if p.From == t.self || !m.valid(p) {
				continue
			}
			i := slices.IndexFunc(all, func(o peerproto.LinkProbe) bool { return o.From == p.From && o.To == p.To })
			if i < 0 {
				all = append(all, p)
			} else if p.Latest.After(all[i].Latest) {
				all[i] = p
			}
		}
	}
	return all
}

// own combines this node's results for both kinds of connection.
func (l *monitoredLink) own() peerproto.LinkProbe {
	p := l.call
	switch {
	case !l.voter || p.State.Faulty():
	case l.raft.State != peerproto.LinkOK:
		p = l.raft
		p.RaftOnly = p.State.Faulty()
	default:
		if l.raft.Since.After(p.Since) {
			p.Since = l.raft.Since
		}
		if l.raft.Latest.Before(p.Latest) {
			p.Latest = l.raft.Latest
		}
	}
	return p
}

// valid reports whether a peer's result is recent enough to be used. The caller holds mu.
func (m *monitor) valid(p peerproto.LinkProbe) bool {
	return time.Since(p.Latest) < reportPeriods*m.period
}

// reportFor returns the report to send to the given peer, which holds the results for both
// directions of this node's links. It returns nil if the peer is not a voter.
func (m *monitor) reportFor(id string) (report []peerproto.LinkProbe) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if l := m.links[id]; l == nil || !l.voter {
		return nil
	}
	for peer, l := range m.links {
		if own := l.own(); own.State != peerproto.LinkUnknown {
			report = append(report, own)
		}
		for _, p := range l.reported {
			if p.From == peer && p.To == l.call.From && peer != id && m.valid(p) {
				report = append(report, p)
			}
		}
	}
	return report
}

// receive stores a voter's report.
func (m *monitor) receive(from string, report []peerproto.LinkProbe) {
	m.mu.Lock()
	defer m.mu.Unlock()
	l := m.links[from]
	if l == nil || !l.voter {
		return
	}
	calm := !m.recentFault()
	l.reported = report
	if calm && m.recentFault() {
		m.changed.Notify()
	}
}

// recentFault reports whether any known fault began within the last fastProbePeriods periods. The
// caller holds mu.
func (m *monitor) recentFault() bool {
	recent := func(p peerproto.LinkProbe) bool {
		return p.State.Faulty() && time.Since(p.Since) < fastProbePeriods*m.period
	}
	for _, l := range m.links {
		if recent(l.own()) || slices.ContainsFunc(l.reported, recent) {
			return true
		}
	}
	return false
}
