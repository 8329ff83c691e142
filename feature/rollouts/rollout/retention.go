package rollout

import (
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

const (
	// keptRollouts is the number of recent rollouts that are kept even if nothing depends on them.
	keptRollouts = 20
	maxRollouts  = 256
)

// successors counts the completed rollouts that replace r at every site that it could ever select.
func (s *state) successors(r *record) (n int) {
	if s.pinned(r) {
		return 0
	}
	for _, o := range s.after(r) {
		lacks := func(selector string) bool {
			pattern, _ := siterules.SplitSiteSelector(selector)
			return !slices.ContainsFunc(o.Sites, func(other string) bool { return other == selector || siterules.MatchSite(other, pattern) })
		}
		if o.State == command.RolloutComplete && o.To == r.To && !slices.ContainsFunc(r.Sites, lacks) && o.maySupersede(r) {
			n++
		}
	}
	return n
}

// obsolete returns the old rollouts that neither an alert nor a new site needs, even after a rollback of the latest one.
func (s *state) obsolete() (old []*record) {
	for _, r := range s.rollouts[:max(len(s.rollouts)+1-keptRollouts, 0)] {
		if r.State.Over() && !s.haltStands(r) && (!r.current() || s.successors(r) > 1) {
			old = append(old, r)
		}
	}
	return old
}

// forget returns the changes that delete rollouts, and all versions that no other rollout uses, except for keep.
func (s *state) forget(gone []*record, keep string) (changes []command.SettingChange, err error) {
	if len(gone) == 0 {
		return nil, nil
	}
	remove := func(name string) { changes = append(changes, command.SettingChange{Name: name, Delete: true}) }
	used := map[string]bool{keep: true}
	for _, r := range s.rollouts {
		if err := s.loadSites(r); err != nil {
			return nil, err
		}
		if slices.Contains(gone, r) {
			remove(settingsOfRecords + r.ID)
			for site := range r.sites {
				remove(r.siteSetting(site))
			}
			continue
		}
		used[r.Version] = true
		for _, rec := range r.sites {
			used[rec.Previous], used[rec.PreviousIn] = true, true
		}
	}
	err = s.view.Settings(settingsOfVersions, "", func(v command.Setting) bool {
		if !used[v.Name[len(settingsOfVersions):]] {
			remove(strings.Clone(v.Name))
		}
		return true
	})
	return changes, err
}

// remove deletes a rollout that is over. Those that it has replaced at all sites become obsolete, so that new
// sites do not get an outdated version.
func (s *state) remove(r *record) ([]*step, error) {
	if !r.State.Over() {
		return nil, conflict(r, "let it finish or roll it back before you delete it")
	}
	changes, err := s.forget([]*record{r}, "")
	if err != nil {
		return nil, err
	}
	sites := s.labels.Names()
	for _, o := range s.rollouts {
		stillNeeds := func(site string) bool { return o.selects(site, s.labels[site]) && !r.selects(site, s.labels[site]) }
		precedes := r.current() && o.current() && o.Order < r.Order && strings.HasPrefix(o.To, r.To)
		if precedes && !slices.ContainsFunc(sites, stillNeeds) && r.maySupersede(o) && !s.pinned(o) {
			o.Obsolete = true
			changes = append(changes, o.put())
		}
	}
	st := s.newStep(r, changes...)
	st.event = "deleted a rollout"
	return []*step{st}, nil
}
