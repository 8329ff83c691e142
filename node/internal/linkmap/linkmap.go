// Package linkmap decides from link probes which voter should lead.
package linkmap

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// Map is what a node knows about the links between the voters at one point in time. Its methods
// depend on nothing else.
//
// A link that has not been probed is neither faulty nor verified. Only a faulty link counts against
// a node, and only a verified link counts for it, so nodes of an older version, which do not answer
// probes, cause no change of leader.
type Map struct {
	Voters []string
	Probes []peerproto.LinkProbe
}

// Majority is how many voters a leader needs, including itself.
func (m Map) Majority() int { return len(m.Voters)/2 + 1 }

// Between returns the results for both directions of a link, as far as they are known.
func (m Map) Between(a, b string) (found []peerproto.LinkProbe) {
	for _, p := range m.Probes {
		if p.From == a && p.To == b || p.From == b && p.To == a {
			found = append(found, p)
		}
	}
	return found
}

// Fault returns a fault that would keep leader from serving member. A member makes no Raft
// connections to its leader, so it does not matter whether it could.
func (m Map) Fault(leader, member string) (peerproto.LinkProbe, bool) {
	for _, p := range m.Between(leader, member) {
		if p.State.Faulty() && !(p.To == leader && p.RaftOnly && p.State == peerproto.LinkUnreachable) {
			return p, true
		}
	}
	return peerproto.LinkProbe{}, false
}

// faults returns one fault for each voter that leader could not serve.
func (m Map) faults(leader string) (found []peerproto.LinkProbe) {
	for _, id := range m.Voters {
		if p, faulty := m.Fault(leader, id); faulty {
			found = append(found, p)
		}
	}
	return found
}

// Reach returns how many voters id could serve as the leader, including itself.
func (m Map) Reach(id string) int { return len(m.Voters) - len(m.faults(id)) }

// Isolated reports whether faulty links keep a voter from leading a majority.
func (m Map) Isolated(id string) bool { return m.Reach(id) < m.Majority() }

// verified reports whether probes have passed in both directions of a link without interruption,
// from no later than from until no earlier than until. Zero times demand only the latest result.
func (m Map) verified(a, b string, from, until time.Time) bool {
	found := m.Between(a, b)
	return len(found) == 2 && !slices.ContainsFunc(found, func(p peerproto.LinkProbe) bool {
		return p.State != peerproto.LinkOK || !from.IsZero() && p.Since.After(from) || p.Latest.Before(until)
	})
}

// AgainstLeader returns the fault for which the voter self wants to replace leader, which has led
// since the given time. That needs a fault on its own link to the leader, or a leader without a
// majority, and a majority of its own. Faults that were last seen before the leader's election may
// be over, and do not count.
func (m Map) AgainstLeader(self, leader string, since time.Time) (peerproto.LinkProbe, bool) {
	supporters := 1
	for _, id := range m.Voters {
		if id != leader && m.verified(self, id, time.Time{}, time.Time{}) {
			supporters++
		}
	}
	if supporters < m.Majority() {
		return peerproto.LinkProbe{}, false
	}
	m.Probes = slices.DeleteFunc(slices.Clone(m.Probes), func(p peerproto.LinkProbe) bool { return p.Latest.Before(since) })
	if faults := m.faults(leader); len(faults) > 0 && m.Isolated(leader) {
		return faults[0], true
	}
	return m.Fault(leader, self)
}

// BetterLeader returns the one of candidates that serves more voters than leader does, with the
// fault that it would avoid. It returns an empty id if there is none.
//
// The candidate's link to the voter that the leader cannot serve must have worked while the
// leader's link failed. Otherwise that voter may have just stopped or started, and one of the two
// has not noticed yet. margin allows for the time that results take to arrive. The link must also
// have worked for at least as long as stable says, so that leadership does not chase
// a voter whose links come and go. Random loss on all links makes some probes fail too, so the fault must
// have outlasted the two probes that found it, and the candidate's link to the leader must be stable as well.
func (m Map) BetterLeader(leader string, candidates []string, margin time.Duration, stable func(candidate, voter string) time.Duration, now time.Time) (best, gained string, avoided peerproto.LinkProbe) {
	most := m.Reach(leader)
	for _, c := range candidates {
		if m.Reach(c) <= most || !m.verified(leader, c, time.Time{}, time.Time{}) {
			continue
		}
		for _, id := range m.Voters {
			fault, faulty := m.Fault(leader, id)
			from := slices.MinFunc([]time.Time{fault.Latest.Add(-margin), now.Add(-stable(c, id))}, time.Time.Compare)
			lasting := faulty && fault.Latest.Sub(fault.Since) > margin
			if lasting && m.verified(c, id, from, fault.Since.Add(margin)) && m.verified(leader, c, now.Add(-stable(c, leader)), time.Time{}) {
				best, gained, avoided, most = c, id, fault, m.Reach(c)
				break
			}
		}
	}
	return best, gained, avoided
}

// SurvivesWithout reports whether the other voters could elect a leader if this one failed.
func (m Map) SurvivesWithout(gone string) bool {
	return slices.ContainsFunc(m.Voters, func(id string) bool {
		lost := 1
		if _, faulty := m.Fault(id, gone); faulty {
			lost = 0 // reach has left it out already
		}
		return id != gone && m.Reach(id)-lost >= m.Majority()
	})
}

// Faulty returns the faults of the links of one node, those that lose large messages first.
func (m Map) Faulty(id string) []peerproto.LinkProbe {
	found := slices.DeleteFunc(slices.Clone(m.Probes), func(p peerproto.LinkProbe) bool {
		return !p.State.Faulty() || p.From != id && p.To != id
	})
	slices.SortFunc(found, func(a, b peerproto.LinkProbe) int {
		return cmp.Or(cmp.Compare(severity(b), severity(a)), cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
	return found
}

func severity(p peerproto.LinkProbe) int {
	if p.State.LosesLargeMessages() {
		return 1
	}
	return 0
}
