// Package linkmap uses the results of link probes to decide which voter should lead. A leader
// serves a voter if no link fault keeps the two from exchanging entries and requests.
package linkmap

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// Map holds a node's knowledge of the links between the voters at one point in time. Its methods
// are pure functions of that data and their arguments.
//
// A link that has not been probed is neither faulty nor verified. Only a faulty link counts against
// a node, and only a verified link counts in its favor. Nodes of an older version, which do not
// respond to probes, therefore cause no change of leader.
type Map struct {
	Voters []string
	Probes []peerproto.LinkProbe
}

// Majority returns the number of voters that a leader needs, including itself.
func (m Map) Majority() int { return len(m.Voters)/2 + 1 }

// Between returns the known probe results for the two directions of the link between a and b.
func (m Map) Between(a, b string) (found []peerproto.LinkProbe) {
	for _, p := range m.Probes {
		if (p.From == a && p.To == b) || (p.From == b && p.To == a) {
			found = append(found, p)
		}
	}
	return found
}

// Fault returns a fault that would keep leader from serving member, and reports whether there is
// one. It ignores a member's inability to open Raft connections to the leader, because only the
// leader opens those.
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

// Isolated reports whether faulty links would keep a voter from serving a majority as the leader.
func (m Map) Isolated(id string) bool { return m.Reach(id) < m.Majority() }

// verified reports whether the probes in both directions of a link have succeeded throughout the
// given time interval. If both ends of the interval are zero, only the latest probes must have
// succeeded.
func (m Map) verified(a, b string, from, until time.Time) bool {
	found := m.Between(a, b)
	return len(found) == 2 && !slices.ContainsFunc(found, func(p peerproto.LinkProbe) bool {
		return p.State != peerproto.LinkOK || (!from.IsZero() && p.Since.After(from)) || p.Latest.Before(until)
	})
}

// AgainstLeader reports whether a voter should try to replace the leader, and returns the link
// fault that justifies it. The self argument is the voter's ID, and the since argument is when the
// leader was elected. Two conditions must hold. First, the voter must have verified links to a
// majority that does not include the leader. Second, either the link between the voter and the
// leader is faulty, or the leader cannot serve a majority. Faults that were last seen before the
// leader's election may be over, and do not count.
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

// BetterLeader returns the candidate that would serve the most voters, if that is more than leader
// serves. It also returns a voter that the change would gain, and the fault that keeps leader from
// serving that voter. best is "" if there is no such candidate.
//
// These conditions prevent needless transfers:
//
//   - The candidate's link to the gained voter must have worked while the leader's link was
//     failing. Otherwise the voter may have just stopped or started, and only one of the two has
//     noticed. margin allows for the time that probe results take to arrive.
//   - That link must have worked for at least the duration that stable returns, so that leadership
//     does not follow a flapping link.
//   - The fault must have lasted beyond the two probes that detected it, and the candidate's link
//     to the leader must be stable too. Random packet loss on all links also makes some probes
//     fail.
func (m Map) BetterLeader(
	leader string, candidates []string, margin time.Duration, stable func(candidate, voter string) time.Duration, now time.Time,
) (best, gained string, avoided peerproto.LinkProbe) {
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

// SurvivesWithout reports whether the other voters could elect a leader if the given voter failed.
func (m Map) SurvivesWithout(gone string) bool {
	return slices.ContainsFunc(m.Voters, func(id string) bool {
		lost := 1
		if _, faulty := m.Fault(id, gone); faulty {
			lost = 0 // Reach has already excluded gone
		}
		return id != gone && m.Reach(id)-lost >= m.Majority()
	})
}

// Faulty returns the faults on the links to and from one node. Faults that lose large messages come
// first.
func (m Map) Faulty(id string) []peerproto.LinkProbe {
	found := slices.DeleteFunc(slices.Clone(m.Probes), func(p peerproto.LinkProbe) bool {
		return !p.State.Faulty() || (p.From != id && p.To != id)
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
