package rollout

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const (
	settingsOfRecords  = command.SettingsOfRollouts + "record/"  // followed by the ID
	settingsOfSites    = command.SettingsOfRollouts + "site/"    // followed by ID/SITE
	settingsOfVersions = command.SettingsOfRollouts + "version/" // followed by the hash
)

// record is the stored form of a rollout. It changes a few times for each wave, and has no Targets.
type record struct {
	command.Rollout
	// Order is the revision before the rollout was stored, and Version the hash of its keys, or of their bundle.
	Order   uint64
	Version string
	// Author has started the rollout, or has asked for its rollback.
	Author Operator
	// Writable holds the rights of a limited request that has started the rollout.
	Writable *acl.Writable `json:",omitempty"`
	// Passed is the number of the last wave that has passed. Proven is set once all have.
	Passed int  `json:",omitempty"`
	Proven bool `json:",omitempty"`
	// Skipped counts the items of Waves that had no sites when their turn came. They take no number.
	Skipped int `json:",omitempty"`
	// Waived holds the sorted sites that were silent or offline at a forced approval. No later wave waits for them.
	Waived []string `json:",omitempty"`
	// Edited holds the sites that were skipped for a value of their own, each with the key of that value.
	Edited map[string]string `json:",omitempty"`
	// Replaces names the sites that had a hot-fix from a rollout of their own, and were not pinned to it.
	Replaces string `json:",omitempty"`
	// Keyless says whether the fleet's programs worked without any keys when the rollout began.
	Keyless keyless `json:",omitempty"`
	// Recovery is the value of state.recovery when an operator last started or resumed the rollout.
	Recovery uint64 `json:",omitempty"`
	// Cause is the reason for a rollback, and Overwrite is set if it was forced.
	Cause     string `json:",omitempty"`
	Overwrite bool   `json:",omitempty"`
	// Discarding is set if the plan had any Discards.
	Discarding bool `json:",omitempty"`
	// Obsolete is set if the rollout that has superseded this one was deleted.
	Obsolete bool `json:"Retired,omitempty"`

	revision uint64
	sites    map[string]siteRecord // nil before state.loadSites
}

// siteRecord is stored in the revision in which a site gets a version.
type siteRecord struct {
	Wave int
	// Previous is the hash of the keys that the site had before.
	Previous string
	// PreviousIn is the hash of a bundle that has those keys, if they are not stored by themselves.
	PreviousIn string `json:",omitempty"`
	// Version is the hash of the keys that the site gets from the rollout's bundle, if it has one.
	Version string `json:",omitempty"`
	// Index is the revision at which the site got the version. A stored 0 means the revision that wrote this record.
	Index   uint64 `json:",omitempty"`
	Failure string `json:",omitempty"`
	// Late is set if the site was written after the last wave had passed, when it need not have been online.
	Late bool `json:",omitempty"`
	baseline
	// Restored is set by a rollback, and Forced by a forced one. Remains describes the keys that it has left.
	Restored bool   `json:",omitempty"`
	Forced   bool   `json:",omitempty"`
	Remains  string `json:",omitempty"`
	// Emptied is set if a rollback had no version to go back to.
	Emptied bool `json:",omitempty"`
}

func (r *record) prefix(site string) string { return siterules.ExpandSite(r.To, site) }

func (r *record) selects(site string, labels command.Labels) bool {
	return slices.ContainsFunc(r.Sites, func(selector string) bool { return siterules.SelectsSite(selector, site, labels) })
}

// advancing reports whether the rollout may still complete.
func (r *record) advancing() bool { return !r.State.Over() && r.State != command.RolloutRollingBack }

// current reports whether new sites may get the rollout's version.
func (r *record) current() bool { return r.State == command.RolloutComplete && !r.Obsolete }

func (r *record) put() command.SettingChange {
	return command.SettingChange{Name: settingsOfRecords + r.ID, Value: bytesutil.MustJSON(r)}
}

func (r *record) siteSetting(site string) string { return settingsOfSites + r.ID + "/" + site }

func (r *record) putSite(site string, rec siteRecord) command.SettingChange {
	return command.SettingChange{Name: r.siteSetting(site), Value: bytesutil.MustJSON(rec)}
}

// state is the replicated input of a decision. It is valid until its view is closed.
type state struct {
	view command.View
	// recovery is the first revision after the last restore, site promotion or disk revert.
	recovery uint64
	rollouts []*record // oldest first
	versions map[string]version
	bundles  map[string]bundle
	schemas  *valueschema.Set

	// readFleet sets these fields.
	labels   command.SiteLabels
	policies command.SitePolicies
	mirrors  mirrorscope.MirroredScopes
}

func readState(v command.View, lastJump uint64) (*state, error) {
	s := &state{view: v, recovery: max(v.Restored(), lastJump), versions: map[string]version{}, bundles: map[string]bundle{}}
	err := decodeAll(v, settingsOfRecords, func(_ string, revision uint64, r record) {
		r.revision = revision
		s.rollouts = append(s.rollouts, &r)
	})
	slices.SortFunc(s.rollouts, func(a, b *record) int { return cmp.Compare(a.Order, b.Order) })
	return s, err
}

func (s *state) readFleet() (err error) {
	if s.labels, err = edgeinfo.RemoteSites(s.view); err != nil {
		return err
	}
	if c := s.view.Cluster(); c.Epoch > 1 { // a promoted site still runs its programs
		if s.labels[c.HomeSite], err = command.ReadLabels(s.view, c.HomeSite); err != nil {
			return err
		}
	}
	if s.policies, err = command.ReadSitePolicies(s.view); err != nil {
		return err
	}
	s.mirrors, err = mirrorscope.ReadMirroredScopes(s.view)
	return err
}

func (s *state) loadSites(r *record) error {
	if r.sites != nil {
		return nil
	}
	sites := map[string]siteRecord{}
	err := decodeAll(s.view, r.siteSetting(""), func(site string, revision uint64, rec siteRecord) {
		rec.Index = cmp.Or(rec.Index, revision)
		sites[site] = rec
	})
	if err == nil {
		r.sites = sites
	}
	return err
}

func decodeAll[T any](v command.View, prefix string, fn func(name string, revision uint64, value T)) error {
	var invalid error
	err := v.Settings(prefix, "", func(s command.Setting) bool {
		var value T
		if err := json.Unmarshal(s.Value, &value); err != nil {
			invalid = fmt.Errorf("decode the setting %s: %w", s.Name, err)
			return false
		}
		fn(strings.Clone(s.Name[len(prefix):]), s.ModifyRevision, value)
		return true
	})
	return cmp.Or(err, invalid)
}

// find returns the rollout with the given ID, with its sites.
func (s *state) find(id string) (*record, error) {
	for _, r := range s.rollouts {
		if r.ID == id {
			return r, s.loadSites(r)
		}
	}
	return nil, command.ErrRolloutNotFound.With("%.80q", id)
}

// after returns the rollouts that were started after r.
func (s *state) after(r *record) []*record {
	return s.rollouts[slices.IndexFunc(s.rollouts, func(o *record) bool { return o.ID == r.ID })+1:]
}

// unwritten returns the sorted sites that r has yet to give its version.
func (s *state) unwritten(r *record) []string {
	return slices.DeleteFunc(s.lacking(r), func(site string) bool { return s.skipReason(r, site) != "" })
}

// lacking returns the sorted sites that r selects and has not written, including those that it skips.
func (s *state) lacking(r *record) (sites []string) {
	for site, labels := range s.labels {
		if _, written := r.sites[site]; !written && r.selects(site, labels) {
			sites = append(sites, site)
		}
	}
	slices.Sort(sites)
	return sites
}

// removed reports whether a written site is no longer part of the cluster.
func (s *state) removed(site string) bool {
	_, known := s.labels[site]
	return !known
}

// writers returns those of the candidates that have written to r's prefix at a site, and are not rolled back.
func (s *state) writers(r *record, site string, candidates []*record) (found []*record, err error) {
	for _, o := range candidates {
		if o == r || o.State == command.RolloutRolledBack || !overlap(o.prefix(site), r.prefix(site)) {
			continue
		}
		if _, revision, err := s.view.Setting(o.siteSetting(site)); err != nil {
			return nil, err
		} else if revision != 0 {
			found = append(found, o)
		}
	}
	return found, nil
}

func overlap(a, b string) bool { return strings.HasPrefix(a, b) || strings.HasPrefix(b, a) }

// step is a command that a decision has produced.
type step struct {
	command.RolloutStep
	rollout *record
	// site is set if the step writes a site. Otherwise event is logged when the step has succeeded.
	site, event string
	// endsWave is set if the required journals must have the writes of the rollout before the step.
	endsWave bool
}

// newStep returns a step that fails unless r is still stored as it was read.
func (s *state) newStep(r *record, changes ...command.SettingChange) *step {
	return &step{
		rollout: r, Planned: s.view.Revision(), Record: settingsOfRecords + r.ID, Index: r.revision, Settings: command.SettingsChange{Changes: changes},
	}
}

// update returns the step that stores next, a changed copy of a record, together with other changes.
func (s *state) update(next record, event string, others ...command.SettingChange) []*step {
	st := s.newStep(&next, append(others, next.put())...)
	st.event = event
	st.endsWave = slices.ContainsFunc(s.rollouts, func(old *record) bool {
		return old.ID == next.ID && (next.Passed > old.Passed || next.State == command.RolloutComplete)
	})
	return []*step{st}
}
