package rollout

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/command/siterules"
)

const (
	defaultMinReports = 80
	maxID             = 40
	maxWaves          = 32
	maxSources        = 16
	// maxPreviousBytes limits the total size of the different versions that the sites have when a rollout starts.
	maxPreviousBytes = 64 << 20
)

// checkSpec returns an error if spec is wrong whatever the state of the cluster is.
func checkSpec(spec *command.RolloutSpec) error {
	for _, prefix := range append(spec.Sources(), spec.To) {
		if _, err := siterules.CheckPlaceholders(prefix); err != nil {
			return err
		}
		if !strings.HasSuffix(prefix, "/") || prefix[0] == '/' || strings.Contains(prefix, "//") ||
			command.Validate(&command.DeleteTree{Prefix: prefix}) != nil {
			return fmt.Errorf("%.80q is not a prefix such as release/app/, which ends with one slash and does not begin with one", prefix)
		}
	}
	switch bake, err := time.ParseDuration(spec.Bake); {
	case spec.ID != "" && (!siterules.NamePattern.MatchString(spec.ID) || len(spec.ID) > maxID || spec.ID == "plan"):
		return fmt.Errorf("the ID %.80q must have up to %d letters, digits, dots, dashes and underscores, and must not be \"plan\"", spec.ID, maxID)
	case !siterules.HasSitePlaceholder(spec.To):
		return fmt.Errorf("the target %q lacks %s, so all sites would get the version at once", spec.To, command.SitePlaceholder)
	case len(spec.Sources()) > maxSources:
		return fmt.Errorf("it has more than %d sources", maxSources)
	case err != nil || bake < 0:
		return fmt.Errorf("it needs a bake time such as 10m, but has %.80q", spec.Bake)
	case spec.MinReports < 0 || spec.MinReports > 100:
		return errors.New("the share of sites that must report is not a percentage from 1 to 100")
	case len(spec.Sites) == 0:
		return errors.New("it needs a site selector such as shop-*")
	case len(spec.Waves) == 0 || len(spec.Waves) > maxWaves:
		return fmt.Errorf("it needs 1 to %d waves, such as 1,10%%,100%%", maxWaves)
	}
	for _, selector := range slices.Concat(spec.Sites, spec.Exclude) {
		if err := command.ValidateSiteSelector(selector); err != nil {
			return err
		}
	}
	_, err := allowedFailures(spec.MaxFailures, 0)
	return err
}

// checkSelection returns an error if a selector of the new rollout r matches no site, or its first wave has none.
func (s *state) checkSelection(r *record) error {
	selected := s.lacking(r)
	find := func(selector string, sites []string) int {
		return slices.IndexFunc(sites, func(site string) bool { return siterules.SelectsSite(selector, site, s.labels[site]) })
	}
	for _, selector := range r.Sites {
		if find(selector, selected) < 0 {
			return fmt.Errorf("the selector %q matches no remote site", selector)
		}
	}
	waves, err := parseWaves(r.Waves)
	if err != nil {
		return err
	}
	for _, w := range waves {
		if w.selector != "" && find(w.selector, selected) < 0 {
			return fmt.Errorf("the wave %q matches none of the selected sites", w.selector)
		}
	}
	if first := cmp.Or(waves[0].selector, "*"); find(first, s.unwritten(r)) < 0 {
		site := selected[find(first, selected)]
		return fmt.Errorf("all sites of the first wave are skipped (%s: %s)", site, s.skipReason(r, site))
	}
	return nil
}

// targets returns the prefixes that r has written, and those that it has yet to write.
func (s *state) targets(r *record) (command.Subset, error) {
	err := s.loadSites(r)
	var prefixes []string
	for site := range r.sites {
		prefixes = append(prefixes, r.prefix(site))
	}
	if r.advancing() {
		for _, site := range s.unwritten(r) {
			prefixes = append(prefixes, r.prefix(site))
		}
	}
	return keyrecord.NewSubset(prefixes...), err
}

// checkConflicts returns an error if the new rollout r has the ID of another, or shares keys with an unfinished one.
func (s *state) checkConflicts(r *record) error {
	own, err := s.targets(r)
	if err != nil {
		return err
	}
	for _, site := range s.unwritten(r) {
		own = append(own, r.sources(site)...)
	}
	own = keyrecord.NewSubset(own...)
	for _, o := range s.rollouts {
		if o.ID == r.ID {
			return command.ErrRolloutConflict.With("rollout %s exists already", o.ID)
		}
		if o.State.Over() {
			continue
		}
		if theirs, err := s.targets(o); err != nil {
			return err
		} else if both := own.Intersect(theirs); len(both) > 0 {
			return command.ErrRolloutConflict.With("rollout %s also writes to %q and is %s; let it finish, or roll it back", o.ID, both[0], o.State)
		}
	}
	return nil
}

// plan is a rollout that has been checked, but not stored.
type plan struct {
	record
	encoded []byte // the version
	unused  string // a source that depends on the site, and has no keys for any
	changes map[string]command.RolloutTarget
	keys    map[string]int // the number that each site gets

	checkQuotas func(ops []command.TxnOp) error

	previous      map[string]bool // the hashes of the sites' versions
	previousBytes int
	allDeleted    sample // the sites that keep none of their keys
	discarded     sample // the keys of Discards
}

// alters reports whether p would change any key of a site.
func (p *plan) alters(site string) bool {
	c := p.changes[site]
	return c.Creates+c.Updates+c.Deletes > 0
}

// plan checks a rollout at all of its sites. It returns an obstacle if the rollout is invalid.
func (s *state) plan(q Request, checkQuotas func([]command.TxnOp) error) (*plan, error) {
	spec := q.Spec
	if err := checkSpec(&spec); err != nil {
		return nil, obstacleError{err}
	}
	spec.MinReports = cmp.Or(spec.MinReports, defaultMinReports)

	p := &plan{
		changes: map[string]command.RolloutTarget{}, previous: map[string]bool{}, keys: map[string]int{},
		RolloutSpec: spec, State: command.RolloutPlanned, Index: s.view.Revision(), Wave: 1,
		Recovery: s.recovery, sites: map[string]siteRecord{}, checkQuotas: checkQuotas,
	}
	if err := s.limit(&p.record, q); err != nil {
		return nil, err
	}
	sites := s.unwritten(&p.record)
	if err := s.checkSelection(&p.record); err != nil {
		return nil, obstacleError{err}
	}
	if err := s.checkConflicts(&p.record); err != nil {
		return nil, err
	}

	versionAt, err := s.readSources(p)
	if err != nil {
		return nil, err
	}
	for _, site := range sites {
		if err := s.planSite(p, site, versionAt(site)); isObstacle(err) {
			return nil, obstaclef("at site %s, %w", site, err)
		} else if err != nil {
			return nil, err
		}
	}

	// A manual rollout still stops after each wave, because its script waits for that.
	p.Unchanged = !slices.ContainsFunc(sites, p.alters)
	if p.Unchanged && !p.Manual {
		p.Proven, p.Passed = true, 1
	}

	if fixed, err := s.findHotFixes(p, sites); err != nil {
		return nil, err
	} else if fixed.count > 0 {
		p.Replaces = fixed.String()
	}
	p.Discards, p.Discarding = p.discarded.String(), p.discarded.count > 0
	if p.allDeleted.count > 0 {
		p.Hazards = append(p.Hazards,
			"the source has none of the target's keys, so all of them are deleted at "+p.allDeleted.String())
	}
	return p, nil
}

// missesPrograms reports whether no site of p has keys in its target or reports on it, although some report on other prefixes.
func (d *round) missesPrograms(p *plan) (others bool) {
	for site, t := range p.changes {
		reports := d.reports(site)
		if t.Creates < p.keys[site] || t.Deletes > 0 ||
			slices.ContainsFunc(reports, func(rep command.SiteReport) bool { return overlap(rep.Prefix, p.prefix(site)) }) {
			return false
		}
		others = others || len(reports) > 0
	}
	return others
}

// readSources stores the new version in p, and returns the keys that it has for each site.
func (s *state) readSources(p *plan) (func(site string) version, error) {
	if IsLayered(p.RolloutSpec) {
		b, err := s.readBundle(p)
		p.encoded, p.Version = b.flatten().encode()
		return b.at, err
	}
	want, err := s.readSource(p.From)
	if err == nil && len(want) == 0 {
		err = obstaclef("the source %q has no keys", p.From)
	}
	p.encoded, p.Version = want.encode()
	return func(string) version { return want }, err
}

// readSource returns the keys under a prefix, or an obstacle if a rollout cannot copy them.
func (s *state) readSource(prefix string) (version, error) {
	keys, err := readVersion(s.view, prefix)
	if err != nil {
		return nil, err
	}
	for _, m := range s.mirrors {
		if m.Copy.Unfinished && m.Overlaps(command.Scope{Prefix: prefix}) {
			return nil, obstaclef("a mirror has not finished copying the source %q", prefix)
		}
	}
	for _, name := range names(keys) {
		if rec := keys[name]; rec.TTL != 0 || rec.Session != "" {
			return nil, obstaclef("the source key %q has a TTL or a lock, which a rollout cannot copy", rec.Key)
		}
	}
	return keys, nil
}

func (s *state) planSite(p *plan, site string, want version) error {
	if err := checkGivable(want); err != nil {
		return err
	}
	p.keys[site], p.Keys, p.Bytes = len(want), max(p.Keys, len(want)), max(p.Bytes, want.size())
	have, err := s.readTarget(&p.record, site)
	if err != nil {
		return err
	}
	ops, err := s.replace(p.prefix(site), have, want)
	if err == nil {
		err = s.validate(ops)
	}
	if err == nil {
		err = p.checkQuotas(ops)
	}
	if err != nil {
		return err
	}
	encoded, hash := have.encode()
	bundled, err := s.findBundle(&p.record, site, hash)
	if err != nil {
		return err
	}
	if bundled == "" && !p.previous[hash] {
		p.previous[hash] = true
		p.previousBytes += len(encoded)
		if p.previousBytes > maxPreviousBytes {
			return obstaclef("the previous versions of the sites exceed the limit of %d MiB; select fewer sites", maxPreviousBytes>>20)
		}
	}
	var t command.RolloutTarget
	for _, op := range ops {
		switch {
		case op.Verb.Deletes():
			t.Deletes++
		case op.Verb.Puts() && op.Index == 0:
			t.Creates++
		case op.Verb.Puts():
			t.Updates++
		}
	}
	p.changes[site] = t
	return s.noteOwnKeys(p, site, have, want)
}

// noteOwnKeys records the keys of a site that no rollout has written, and that p would remove.
func (s *state) noteOwnKeys(p *plan, site string, have, want version) error {
	own, err := s.ownKeys(&p.record, site, have, want)
	if err != nil {
		return err
	}
	earlier, err := s.writers(&p.record, site, s.rollouts)
	deleted := 0
	for _, name := range own {
		if want[name] == nil {
			deleted++
		}
		if want[name] == nil || len(earlier) > 0 { // a site's first rollout is meant to replace its values
			p.discarded.add(have[name].Key)
		}
	}
	repeats := slices.ContainsFunc(earlier, func(o *record) bool { return slices.Equal(o.Sources(), p.Sources()) && o.To == p.To })
	all := len(have) > 0 && p.changes[site].Deletes == len(have)
	if all && (deleted > 0 || !repeats) {
		p.allDeleted.add(site)
	}
	return err
}
