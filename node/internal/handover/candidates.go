package handover

import (
	"cmp"
	"slices"
	"strings"
)

// Ineligible returns the reason why this node must not lead even if Raft elects it: it is fenced, it has
// failed, or its disk is down. It returns nil if there is none. The other voters replace a leader
// that reports such a reason immediately, even if it can no longer transfer leadership itself.
func (ho *Handover) Ineligible() error {
	if err := ho.Facts.FencedOff(); err != nil {
		return err
	}
	if err := ho.Failure(); err != nil {
		return err
	}
	return ho.disk.DiskProblem()
}

// MayLead reports whether this node may become the leader. It must be a voter in a configuration
// of its own epoch, [Handover.Ineligible] must return nil, its state must not be known to be wrong, and
// [Handover.Leave] must not have been called.
func (ho *Handover) MayLead() bool {
	if !ho.raft.Running() || ho.leaving.Load() || !ho.Facts.StateTrusted() || ho.Ineligible() != nil {
		return false
	}
	return ho.cluster.Votes() && !ho.cluster.AwaitsEpoch()
}

// Candidate is a voter that could lead instead of this node.
type Candidate struct {
	ID          string
	Priority    int
	lastIndex   uint64
	DiskHealthy bool // whether the voter's disk is healthy
}

// EligibleVoters returns the other voters that could take over at once, according to this leader.
// Such a voter has reported recently, has nearly the whole log, and can append to it. Its state is
// not known to have diverged, and its links reach at least as many voters as this node's do.
func (ho *Handover) EligibleVoters() []Candidate {
	h, err := ho.health.LeaderHealth()
	if err != nil {
		return nil
	}
	var eligible []Candidate
	links := ho.cluster.Links()
	for _, m := range h.Members {
		if links.Reach(m.ID) < links.Reach(ho.ID) {
			continue
		}
		r, reported := ho.reports.Get(m.ID)
		fit := reported && m.Healthy && r.Differs == 0 && !r.Disk.Down()
		if fit && m.Voter && m.ID != ho.ID {
			eligible = append(eligible, Candidate{ID: m.ID, Priority: r.Priority, lastIndex: m.LastIndex, DiskHealthy: r.Disk.Well()})
		}
	}
	return eligible
}

// bestCandidate returns the voter that is best suited to lead next, or "" if there is no other
// voter. Voters that have declined an earlier attempt come last. Among the eligible voters it
// prefers a healthy disk, then the highest priority, and then the longest log. If no voter is known
// to be eligible, it uses the order of Candidates.
func (ho *Handover) bestCandidate(declined map[string]bool) string {
	eligible := ho.EligibleVoters()
	if len(eligible) == 0 {
		// If this node's own state is wrong, every other voter appears to have diverged, and
		// Candidates is empty. Any voter will do then.
		others, _ := ho.cluster.Voters()
		others = append(ho.Candidates(), others...)
		slices.SortStableFunc(others, func(a, b string) int { return LastIf(declined[a], declined[b]) })
		return append(others, "")[0]
	}
	return slices.MinFunc(eligible, func(a, b Candidate) int {
		return cmp.Or(LastIf(declined[a.ID], declined[b.ID]), LastIf(!a.DiskHealthy, !b.DiskHealthy),
			cmp.Compare(b.Priority, a.Priority), cmp.Compare(b.lastIndex, a.lastIndex), strings.Compare(a.ID, b.ID))
	}).ID
}

// LastIf is a comparison function that sorts false before true.
func LastIf(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// Candidates returns the other voters, sorted by candidateRank with the best first. It
// omits voters whose disk is down or whose state differs from this node's.
func (ho *Handover) Candidates() []string {
	others, _ := ho.cluster.Voters()
	others = slices.DeleteFunc(others, func(id string) bool {
		r, ok := ho.reports.Get(id)
		return ok && (r.Disk.Down() || r.Differs != 0)
	})
	slices.SortStableFunc(others, func(a, b string) int { return ho.candidateRank(a) - ho.candidateRank(b) })
	return others
}

// candidateRank ranks a voter as the next leader. Lower is better, and 0 is the best rank. The
// penalties are, from largest to smallest: an unhealthy disk, a shorter log than this node's, not
// being caught up, and not having reported.
func (ho *Handover) candidateRank(id string) int {
	r, ok := ho.reports.Get(id)
	rank := 0
	for _, bad := range []bool{!r.Disk.Well(), r.LastIndex < ho.cluster.LastIndex(), !ho.reports.CaughtUp(id), !ok} {
		rank *= 2
		if bad {
			rank++
		}
	}
	return rank
}
