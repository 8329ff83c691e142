package command

import (
	"cmp"
	"fmt"
	"time"
)

// ConfirmPauseLocks may be appended to the confirmation text of a plan, and has no effect. The CLI of the last release does so.
const ConfirmPauseLocks = "-pause-locks"

// Standing is the status of a member's replica, including its log position. A promotion is planned from these
// after the home site is lost.
type Standing struct {
	ID, Name, Site, Address string
	Role                    Role
	Voter                   bool // it was a voter at the lost home site
	// Reachable is true if the member responded. Otherwise the following fields are not set.
	Reachable           bool
	LastTerm, LastIndex uint64 // the last entry of its log
	Revision            uint64 // the last applied revision
	// Certified is the wall-clock time up to which the member is known to hold every acknowledged
	// write. It is zero if there is no such time.
	Certified time.Time
	// CutOff is the time since the member last heard from a leader, in Go duration syntax. It is
	// "never" if it has not heard from one since it started.
	CutOff string
	// Reaches lists the leader and the voters of the home site that the member can reach.
	Reaches []string
	// Unfit is the reason why a new home site cannot start from the member's data. It is empty if
	// the data is eligible.
	Unfit string
	// HistoryFrom has the same meaning as in ReplicaStatus.
	HistoryFrom uint64 `json:",omitempty"`
	// MayOnlyLearn is true if the member has a learner's certificate, and so cannot become the
	// first voter of a new home site.
	MayOnlyLearn bool `json:",omitempty"`
	// Fenced is true if a later epoch has fenced the member, so that its log no longer changes.
	Fenced bool `json:",omitempty"`
}

// PromotionPlan describes the effects of promoting a site to home site.
type PromotionPlan struct {
	Site     string // the site to promote
	HomeSite string // the lost home site
	Epoch    uint64 // the epoch that would begin
	Members  []Standing
	// Seed is the node of the promoted site that becomes the only voter. Source is the node with
	// the most recent data, from which the seed continues.
	Seed, Source string
	// LockPause is PauseIndefinite, because locks stay paused after a promotion until an operator ends the pause.
	LockPause string `json:",omitempty"`
	// Revision is the revision of the Source node. Certified is the time up to which that node is
	// known to hold every acknowledged write. Writes that the old home site acknowledged after that
	// time may be lost.
	Revision  uint64
	Certified time.Time
	// Unreachable lists the members that did not respond. HomeReached lists the voters of the old
	// home site that did.
	Unreachable, HomeReached []string
	// WidenedEdges lists the site's edges that get all keys, because no policy applies at the home site.
	WidenedEdges []string `json:",omitempty"`
	// Confirm is the text that confirms exactly this plan.
	Confirm string
	// Started is true if the plan was confirmed and is in progress. The seed completes it even
	// after a crash.
	Started bool
}

// ConfirmText returns the text that confirms the plan. It names the site, the revision and the
// epoch, so it stops matching if any of them changes.
func (p *PromotionPlan) ConfirmText() string {
	return fmt.Sprintf("%s-at-%d-epoch-%d", p.Site, p.Revision, p.Epoch)
}

// PauseIndefinite is a value of PromotionPlan.LockPause.
const PauseIndefinite = "indefinite"

// CompareLogs orders members by the completeness of their logs.
func CompareLogs(a, b Standing) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}
