package command

import "time"

// RolloutSpec describes a rollout.
type RolloutSpec struct {
	// ID is generated if it is empty.
	ID string `json:",omitempty"`
	// From is the prefix of the new version. To is the prefix of each site, and contains SitePlaceholder.
	From, To string
	// Layers lists further prefixes of the new version. A key under a later one replaces the key with the same name
	// under From or an earlier one. From and Layers may contain SitePlaceholder.
	Layers []string `json:",omitempty"`
	// Sites lists site selectors.
	Sites []string
	// Exclude lists selectors of sites that are skipped although Sites selects them.
	Exclude []string `json:",omitempty"`
	// Waves says which sites have the version after each wave: a number, a percentage such as "10%", or
	// a site selector. A last wave with the remaining sites is implied.
	Waves []string
	// Bake, such as "10m", is how long the sites of a wave must stay healthy.
	Bake string
	// MinReports is the percentage of a wave's sites that must report success. The default is 80.
	MinReports int `json:",omitempty"`
	// MaxFailures is how many sites may fail after the first wave without halting the rollout: a number, or
	// a percentage such as "5%" of the sites that have got the version, rounded up. The default is none.
	MaxFailures string `json:",omitempty"`
	// Manual makes each wave after the first wait for an approval.
	Manual bool `json:",omitempty"`
	// Force accepts the rollout's effects, and also overwrites the keys that change at a site before its wave.
	Force bool `json:",omitempty"`
}

// Sources returns From and Layers.
func (s RolloutSpec) Sources() []string { return append([]string{s.From}, s.Layers...) }

// PinLabel is the label that pins a site. All rollouts skip the site, except the one whose ID is the label's value.
const PinLabel = "rollout.pin"

// SiteSkipped means that a rollout continues without the site, which is excluded, pinned or has been edited.
const SiteSkipped SiteState = "skipped"

// RolloutState is the state of a rollout.
type RolloutState string

// These are the states of a rollout.
const (
	RolloutPlanned          RolloutState = "planned" // the result of a dry run
	RolloutRunning          RolloutState = "running"
	RolloutPaused           RolloutState = "paused"
	RolloutAwaitingApproval RolloutState = "awaiting-approval"
	RolloutRollingBack      RolloutState = "rolling-back"
	RolloutRolledBack       RolloutState = "rolled-back"
	RolloutComplete         RolloutState = "complete"
)

// Over reports whether the rollout has completed or has been rolled back.
func (s RolloutState) Over() bool { return s == RolloutComplete || s == RolloutRolledBack }

// RolloutAction is an operator's instruction to a rollout.
type RolloutAction string

// These are the actions on a rollout.
const (
	RolloutPause    RolloutAction = "pause"
	RolloutResume   RolloutAction = "resume"
	RolloutApprove  RolloutAction = "approve"
	RolloutRollBack RolloutAction = "rollback"
)

// Rollout is the status of a rollout.
type Rollout struct {
	RolloutSpec
	State   RolloutState
	Created time.Time
	// Index is the revision at which the version was read. Keys and Bytes are its size, at the site where it is largest.
	Index       uint64
	Keys, Bytes int
	// Wave is the number of the current wave, counted from 1.
	Wave int
	// Unchanged is set if all sites had the version at the start. The rollout then has nothing to test or to take back.
	Unchanged bool `json:",omitempty"`
	// Halted is set if a site's failure has caused the rollback.
	Halted bool `json:",omitempty"`
	// Resolved is set if it was halted, and a later rollout to the same target has completed.
	Resolved bool `json:",omitempty"`
	// Reason says what the rollout is waiting for, or why it was paused or rolled back. In a dry run, it is a warning.
	Reason string `json:",omitempty"`
	// Inexact is set if a rollback has left a site with other keys than it had before, or with the rollout's version.
	Inexact bool `json:",omitempty"`
	// Unconfirmed counts the online sites whose running programs have yet to report the keys that a rollback has restored.
	Unconfirmed int `json:",omitempty"`
	// Discards names, in a dry run, the sites' own keys and edits that the rollout would remove.
	Discards string `json:",omitempty"`
	// Hazards lists, in a dry run, the effects of the kind mass-delete.
	Hazards []string `json:",omitempty"`
	// Counts is the number of sites in each state.
	Counts map[SiteState]int
	// Targets is omitted from lists of rollouts.
	Targets []RolloutTarget `json:",omitempty"`
}

// RolloutTarget is the status of one site in a rollout.
type RolloutTarget struct {
	Site string
	// Wave is only a forecast until that wave begins. It is 0 for a site that was skipped before its wave.
	Wave  int
	State SiteState
	// Index is the revision at which the site's prefix got the version, or 0.
	Index  uint64 `json:",omitempty"`
	Reason string `json:",omitempty"`
	// A dry run counts the keys that the rollout would change.
	Creates, Updates, Deletes int `json:",omitempty"`
}
