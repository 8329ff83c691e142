// Package epochs describes where each promotion has forked the history, and finds where two histories diverge.
package epochs

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Fork records the start of an epoch, when a site was promoted to home site. It identifies the last
// entry of the previous epoch that the new home site has. Every replica stores all forks.
type Fork struct {
	// Epoch is the epoch that began, and Site its home site.
	Epoch uint64 `json:"epoch"`
	Site  string `json:"site"`
	// Index and Term identify the last log entry of the previous epoch that the new home site has.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// EarlierTerms is set if no entry of Term was known to be committed. It holds the last entry of each
	// earlier term in the new home site's log, starting with the last term that had a committed entry.
	EarlierTerms []LogPosition `json:"earlier_terms,omitempty"`
	// Revision and Lineage describe the state after that entry. Begins is the first revision of the
	// new epoch. The new home site never assigned the revisions in between.
	Revision uint64          `json:"revision"`
	Lineage  command.Lineage `json:"lineage"`
	Begins   uint64          `json:"begins"`
	// Committed is the last revision that the new home site knew to be committed by the old home
	// site. The histories of the two sites are equal up to this revision.
	Committed uint64 `json:"committed"`
	// At is the time of the promotion, by the wall clock of the new home site.
	At time.Time `json:"at"`
	// Succeeds is set if the home site was rebuilt from a backup, and is the epoch of that backup. A backup has no
	// position in the log, so Index and Term are 0, and Has is false for every log. Voters holds the addresses of the
	// lost voters, as far as the backup knows them.
	Succeeds uint64   `json:"succeeds,omitempty"`
	Voters   []string `json:"voters,omitempty"`
	// Resumes is set if fenced voters have reclaimed the cluster, and is the epoch whose log they continue. It cancels
	// the forks in between. Voters then holds the addresses of those voters.
	Resumes uint64 `json:"resumes,omitempty"`
	// Contact is the address of a voter of a rebuilt cluster, which no older list of members has. Only a fork that was
	// learned in a handshake has it.
	Contact string `json:"contact,omitempty"`
	// Advanced marks the jump of a command.AdvanceRevision, which starts no epoch. Only Epoch, Revision,
	// Begins and At are then set.
	Advanced bool `json:"advanced,omitempty"`
}

// LogPosition identifies a log entry.
type LogPosition struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// Has reports whether the new home site has every acknowledged write in a log that ends with the
// given index and term.
//
// That is so if the new home site has that entry, or a committed entry of a later term. An uncommitted
// entry of a later term proves nothing, because the next leader may have committed the other log instead.
func (f *Fork) Has(index, term uint64) bool {
	commitTerm := f.Term
	for _, end := range f.EarlierTerms {
		if end.Term == term {
			return index <= end.Index
		}
		commitTerm = min(commitTerm, end.Term)
	}
	return term < commitTerm || (term == f.Term && index <= f.Index)
}

// SameFork reports whether a and b record the same promotion. If two forks of one epoch differ, two
// sites were promoted independently.
func SameFork(a, b Fork) bool {
	sameStart := a.Begins == b.Begins && a.Lineage == b.Lineage
	return a.Epoch == b.Epoch && a.Site == b.Site && sameStart && a.At.Equal(b.At)
}

// ForkAfter returns the fork at which a node that is still in the given epoch diverged from the rest
// of the cluster, and reports whether there is one. Of the forks after that epoch, it is the one that
// comes first in history. That is not always the fork of the next epoch: a site can be promoted before
// it has received the data of the previous home site.
func ForkAfter(forks []Fork, epoch uint64) (first Fork, ok bool) {
	for _, f := range forks {
		if f.Epoch > epoch && (!ok || compareInHistory(f, first) < 0) {
			first, ok = f, true
		}
	}
	if first.Succeeds > epoch { // the node has missed an earlier fork, which the backup did not record
		first.Committed = 0
	}
	return first, ok
}

// compareInHistory orders two forks by their position in history.
func compareInHistory(a, b Fork) int {
	return cmp.Or(
		cmp.Compare(a.Revision, b.Revision),
		cmp.Compare(a.Term, b.Term),
		cmp.Compare(a.Index, b.Index),
		cmp.Compare(a.Epoch, b.Epoch),
	)
}

// AllForks returns all forks that a node knows: the forks in its state, plus the forks that it has
// learned from other nodes for epochs that its state does not have yet. It omits those that a later
// fork has cancelled.
func AllForks(state, learned []Fork) []Fork {
	all := slices.Clone(state)
	for _, f := range learned {
		if !slices.ContainsFunc(state, func(s Fork) bool { return s.Epoch == f.Epoch }) {
			all = append(all, f)
		}
	}
	for _, later := range slices.Clone(all) {
		all = slices.DeleteFunc(all, func(f Fork) bool { return later.Resumes > 0 && later.Resumes < f.Epoch && f.Epoch < later.Epoch })
	}
	return all
}

// Latest returns the highest epoch that any of the forks has begun, or 0 if there are none.
func Latest(forks []Fork) (epoch uint64) {
	for _, f := range forks {
		epoch = max(epoch, f.Epoch)
	}
	return epoch
}

// DivergencePoint returns the fork at which a node diverged from a home site, and reports whether the two
// have diverged. The arguments are the node's forks, the home site's forks and the node's epoch. If
// the two began the same epoch with different forks, the result is for the earliest such epoch.
// Otherwise it is the result of ForkAfter for the home site's forks.
func DivergencePoint(own, theirs []Fork, epoch uint64) (at Fork, ok bool) {
	for _, t := range theirs {
		for _, o := range own {
			if o.Epoch == t.Epoch && !SameFork(o, t) && (!ok || t.Epoch < at.Epoch) {
				at, ok = t, true
				at.Revision, at.Committed = min(t.Revision, o.Revision), min(t.Committed, o.Revision)
			}
		}
	}
	if ok {
		return at, true
	}
	return ForkAfter(theirs, epoch)
}

// EpochStart describes how the seed, which is the first voter of a new home site, starts an epoch
// in its state.
type EpochStart struct {
	// Fork has its Epoch, Site, Index, Term, EarlierTerms, Committed and At fields set. The state must already
	// include the entry at Index. The other fields are derived from the state.
	Fork Fork
	// Term is higher than the term of the last entry and of any vote by this node.
	Term uint64
	// Voter is the member that becomes the only voter.
	Voter string
	// After is a revision of another history that the new epoch must pass, or 0.
	After uint64
}

// Promotion is an operator's request to make a node the seed, or first voter, of a new home site.
// The node stores it with its identity.
type Promotion struct {
	Epoch uint64 `json:"epoch"` // the epoch that the promotion starts
	// Source is the member with the most recent log. It is empty if that member is the seed.
	Source     string `json:"source,omitempty"`
	SourceAddr string `json:"source_addr,omitempty"`
	// Index and Term identify the last entry of that log.
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
	// Sealed is true once the seed has the whole log of the member named in Source. From then on
	// the promotion will be completed, unless another site was promoted in the meantime. While
	// Sealed is false, the node can still return to its old role.
	Sealed bool `json:"sealed,omitempty"`
	// Committed has the same meaning as in Fork.
	Committed uint64 `json:"committed,omitempty"`
	// Applied is the last entry that the seed knew to be committed when it sealed the promotion.
	Applied LogPosition `json:"applied,omitzero"`
	// Reclaims is set if the seed is a fenced voter; see Fork.Resumes.
	Reclaims bool `json:"reclaims,omitempty"`
}

// EpochClaim is a member's promise to grant an epoch to no other seed for a while.
type EpochClaim struct {
	Epoch uint64 `json:"epoch"`
	Seed  string `json:"seed"` // the seed's ID
	Site  string `json:"site"`
	// Until is the wall-clock time at which a stored claim expires.
	Until time.Time `json:"until,omitzero"`
}

// RecoveryPeriod is the time after a Fork during which the cluster records writes that change nothing.
const RecoveryPeriod = 30 * 24 * time.Hour

// IsRecent reports whether now is within the RecoveryPeriod of the fork.
func (f *Fork) IsRecent(now time.Time) bool { return now.Sub(f.At) < RecoveryPeriod }
