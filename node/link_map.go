package node

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// linkMap is what a node knows about the links between the voters at one point in time. Its methods
// depend on nothing else.
//
// A link that has not been probed is neither faulty nor verified. Only a faulty link counts against
// a node, and only a verified link counts for it, so nodes of an older version, which do not answer
// probes, cause no change of leader.
type linkMap struct {
	voters []string
	probes []peerproto.LinkProbe
}

// majority is how many voters a leader needs, including itself.
func (m linkMap) majority() int { return len(m.voters)/2 + 1 }

// between returns the results for both directions of a link, as far as they are known.
func (m linkMap) between(a, b string) (found []peerproto.LinkProbe) {
	for _, p := range m.probes {
		if p.From == a && p.To == b || p.From == b && p.To == a {
			found = append(found, p)
		}
	}
	return found
}

// fault returns a fault that would keep leader from serving member. A member makes no Raft
// connections to its leader, so it does not matter whether it could.
func (m linkMap) fault(leader, member string) (peerproto.LinkProbe, bool) {
	for _, p := range m.between(leader, member) {
		if p.State.Faulty() && !(p.To == leader && p.RaftOnly && p.State == peerproto.LinkUnreachable) {
			return p, true
		}
	}
	return peerproto.LinkProbe{}, false
}

// faults returns one fault for each voter that leader could not serve.
func (m linkMap) faults(leader string) (found []peerproto.LinkProbe) {
	for _, id := range m.voters {
		if p, faulty := m.fault(leader, id); faulty {
			found = append(found, p)
		}
	}
	return found
}

// reach returns how many voters id could serve as the leader, including itself.
func (m linkMap) reach(id string) int { return len(m.voters) - len(m.faults(id)) }

// isolated reports whether faulty links keep a voter from leading a majority.
func (m linkMap) isolated(id string) bool { return m.reach(id) < m.majority() }

// verified reports whether probes have passed in both directions of a link without interruption,
// from no later than from until no earlier than until. Zero times demand only the latest result.
func (m linkMap) verified(a, b string, from, until time.Time) bool {
	found := m.between(a, b)
	return len(found) == 2 && !slices.ContainsFunc(found, func(p peerproto.LinkProbe) bool {
		return p.State != peerproto.LinkOK || !from.IsZero() && p.Since.After(from) || p.Latest.Before(until)
	})
}

// againstLeader returns the fault for which the voter self wants to replace leader, which has led
// since the given time. That needs a fault on its own link to the leader, or a leader without a
// majority, and a majority of its own. Faults that were last seen before the leader's election may
// be over, and do not count.
func (m linkMap) againstLeader(self, leader string, since time.Time) (peerproto.LinkProbe, bool) {
	supporters := 1
	for _, id := range m.voters {
		if id != leader && m.verified(self, id, time.Time{}, time.Time{}) {
			supporters++
		}
	}
	if supporters < m.majority() {
		return peerproto.LinkProbe{}, false
	}
	m.probes = slices.DeleteFunc(slices.Clone(m.probes), func(p peerproto.LinkProbe) bool { return p.Latest.Before(since) })
	if faults := m.faults(leader); len(faults) > 0 && m.isolated(leader) {
		return faults[0], true
	}
	return m.fault(leader, self)
}

// betterLeader returns the one of candidates that serves more voters than leader does, with the
// fault that it would avoid. It returns an empty id if there is none.
//
// The candidate's link to the voter that the leader cannot serve must have worked while the
// leader's link failed. Otherwise that voter may have just stopped or started, and one of the two
// has not noticed yet. margin allows for the time that results take to arrive. The link must also
// have worked for at least as long as stable says, so that leadership does not chase
// a voter whose links come and go. Random loss on all links makes some probes fail too, so the fault must
// have outlasted the two probes that found it, and the candidate's link to the leader must be stable as well.
func (m linkMap) betterLeader(leader string, candidates []string, margin time.Duration, stable func(candidate, voter string) time.Duration, now time.Time) (best, gained string, avoided peerproto.LinkProbe) {
	most := m.reach(leader)
	for _, c := range candidates {
		if m.reach(c) <= most || !m.verified(leader, c, time.Time{}, time.Time{}) {
			continue
		}
		for _, id := range m.voters {
			fault, faulty := m.fault(leader, id)
			from := slices.MinFunc([]time.Time{fault.Latest.Add(-margin), now.Add(-stable(c, id))}, time.Time.Compare)
			lasting := faulty && fault.Latest.Sub(fault.Since) > margin
			if lasting && m.verified(c, id, from, fault.Since.Add(margin)) && m.verified(leader, c, now.Add(-stable(c, leader)), time.Time{}) {
				best, gained, avoided, most = c, id, fault, m.reach(c)
				break
			}
		}
	}
	return best, gained, avoided
}

// survivesWithout reports whether the other voters could elect a leader if this one failed.
func (m linkMap) survivesWithout(gone string) bool {
	return slices.ContainsFunc(m.voters, func(id string) bool {
		lost := 1
		if _, faulty := m.fault(id, gone); faulty {
			lost = 0 // reach has left it out already
		}
		return id != gone && m.reach(id)-lost >= m.majority()
	})
}

// faulty returns the faults of the links of one node, those that lose large messages first.
func (m linkMap) faulty(id string) []peerproto.LinkProbe {
	found := slices.DeleteFunc(slices.Clone(m.probes), func(p peerproto.LinkProbe) bool {
		return !p.State.Faulty() || p.From != id && p.To != id
	})
	slices.SortFunc(found, func(a, b peerproto.LinkProbe) int {
		return cmp.Or(lastIf(!a.State.LosesLargeMessages(), !b.State.LosesLargeMessages()), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return found
}
