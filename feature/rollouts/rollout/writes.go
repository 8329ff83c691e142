package rollout

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// obstacleError is a reason why a site cannot be written until an operator acts.
type obstacleError struct{ error }

func obstaclef(format string, args ...any) error { return obstacleError{fmt.Errorf(format, args...)} }

func isObstacle(err error) bool { return errors.As(err, new(obstacleError)) }

// checkMirrors returns an obstacle if a mirror owns any key under prefix.
func (s *state) checkMirrors(prefix string) error {
	for _, m := range s.mirrors {
		if m.Overlaps(command.Scope{Prefix: prefix}) {
			return obstaclef("%q overlaps %q, which is read-only because a mirror writes to it", prefix, m.Prefix)
		}
	}
	return nil
}

// readTarget returns the keys that a site has, or an obstacle if r cannot write there.
func (s *state) readTarget(r *record, site string) (version, error) {
	prefix := r.prefix(site)
	for _, source := range r.sources(site) {
		if overlap(prefix, source) {
			return nil, obstaclef("the target %q overlaps the source %q", prefix, source)
		}
	}
	if p := s.policies.Select(site, s.labels[site]); !p.Subset(site).Covers(prefix) {
		return nil, obstaclef("the site does not hold %q, because of the site policy %q", prefix, p.Site)
	}
	if err := s.checkMirrors(prefix); err != nil {
		return nil, err
	}
	unfinished := slices.DeleteFunc(slices.Clone(s.rollouts), func(o *record) bool { return o.State.Over() })
	if others, err := s.writers(r, site, unfinished); err != nil {
		return nil, err
	} else if len(others) > 0 {
		return nil, obstaclef("rollout %s has written to %q and is not finished", others[0].ID, prefix)
	}
	return readVersion(s.view, prefix)
}

// replace returns the operations that turn have into want, and that fail if anything under prefix has changed.
func (s *state) replace(prefix string, have, want version) ([]command.TxnOp, error) {
	ops := append(make([]command.TxnOp, 0, 1+len(want)), command.TxnOp{Verb: command.VerbCheckTree, Key: prefix, Index: s.view.Revision()})
	for _, name := range names(have, want) {
		switch old := have[name]; {
		case keyplan.Same(old, want[name]):
			ops = append(ops, keyplan.Check(old))
		case old != nil && old.Session != "":
			return nil, obstaclef("a session holds the lock of %q", old.Key)
		case len(prefix)+len(name) > command.MaxKey:
			return nil, obstaclef("the key %.80q would be longer than %d bytes", prefix+name, command.MaxKey)
		default:
			ops = append(ops, keyplan.Write(prefix+name, old, want[name]))
		}
	}
	return ops, nil
}

// checkGivable returns an obstacle unless a site can get the merged keys of its sources.
func checkGivable(want version) error {
	switch {
	case len(want) == 0:
		return obstaclef("the sources have no keys")
	case len(want) > command.MaxDeployKeys:
		return obstaclef("the sources have more than %d keys, which is the limit of a deploy", command.MaxDeployKeys)
	}
	return nil
}

// give returns the step that gives a site r's version, and stores the previous one.
func (d *round) give(r *record, site string) (*step, error) {
	have, err := d.readTarget(r, site)
	if err != nil {
		return nil, err
	}
	want, err := d.versionAt(r, site)
	var given string
	if err == nil && IsLayered(r.RolloutSpec) {
		_, given = want.encode()
		err = cmp.Or(d.checkBundled(r, site), checkGivable(want))
	}
	if err == nil && r.State == command.RolloutComplete {
		want, err = d.withOwnKeys(r, site, have, want)
	} else if err == nil && !r.Force {
		err = d.checkUnplanned(r, site, have, want)
	}
	if err != nil {
		return nil, err
	}
	previous, hash := have.encode()
	rec := siteRecord{Wave: r.Wave, Previous: hash, Version: given, Late: r.Proven, baseline: d.takeBaseline(r, site, have)}
	if rec.PreviousIn, err = d.findBundle(r, site, hash); err != nil {
		return nil, err
	}
	if maps.EqualFunc(have, want, keyplan.Same) {
		if rec.Index, err = lastChange(d.view, r.prefix(site)); err != nil {
			return nil, err
		}
	}
	st := d.newStep(r, r.putSite(site, rec))
	st.site, st.Settings.Changes[0].CAS = site, true // a repeat must not replace the previous version
	if _, stored, err := d.view.Setting(settingsOfVersions + hash); err != nil {
		return nil, err
	} else if stored == 0 && rec.PreviousIn == "" {
		st.Settings.Changes = append(st.Settings.Changes, command.SettingChange{Name: settingsOfVersions + hash, Value: previous})
	}
	if st.Keys.Ops, err = d.replace(r.prefix(site), have, want); err != nil {
		return nil, err
	}
	if err = d.validate(st.Keys.Ops); errors.Is(err, command.ErrSchemaViolation) { // the schema is newer than the plan
		err = obstaclef("%w; the rollout's version cannot be edited, so either run holdfast rollout rollback %s and roll out a corrected one, or first change or delete the schema",
			err, r.ID)
	}
	return st, err
}

// validate checks the result of ops against the schemas. Validating here checks each value once, whereas the
// leader's write gate would check it again for every site.
func (s *state) validate(ops []command.TxnOp) error {
	write := &command.Txn{Ops: ops}
	documents, err := s.schemas.DocumentsAfter(s.view, write)
	if err != nil {
		return err
	}
	// The wait for a turn needs no deadline, because each validation is bounded.
	return s.schemas.ValidateWrite(context.Background(), write, documents)
}

// ownKeys returns the names of the keys in have that want would change, and whose contents no rollout has written.
func (s *state) ownKeys(r *record, site string, have, want version) ([]string, error) {
	own := slices.DeleteFunc(names(have), func(name string) bool { return keyplan.Same(have[name], want[name]) })
	writers, err := s.writers(r, site, s.rollouts)
	for _, o := range slices.Backward(writers) {
		written, err := s.versionAt(o, site)
		if err != nil {
			return nil, err
		}
		prefix := o.prefix(site)
		own = slices.DeleteFunc(own, func(name string) bool {
			rest, ok := strings.CutPrefix(have[name].Key, prefix)
			return ok && keyplan.Same(have[name], written[rest])
		})
	}
	return own, err
}

// checkUnplanned returns an editedError if want would discard one of a site's own values that r's plan has not shown.
func (s *state) checkUnplanned(r *record, site string, have, want version) error {
	own, err := s.ownKeys(r, site, have, want)
	for _, name := range own {
		if have[name].ModifyRevision > r.Index || (want[name] == nil && !r.Discarding) {
			return editedError{site, have[name].Key}
		}
	}
	return err
}

// withOwnKeys adds a site's own keys to want, for a site that no operator has seen in the rollout's plan.
func (s *state) withOwnKeys(r *record, site string, have, want version) (version, error) {
	own, err := s.ownKeys(r, site, have, want)
	want = maps.Clone(want)
	for _, name := range own {
		if want[name] != nil {
			return nil, obstaclef("the site has a value of its own in %q; delete that key, or start a new rollout to overwrite it", have[name].Key)
		}
		want[name] = have[name]
	}
	return want, err
}

// restore returns the step that gives a site its previous version. Unless the rollback is forced, it keeps the
// keys that others have changed since.
func (s *state) restore(r *record, site string) (*step, error) {
	prefix, rec := r.prefix(site), r.sites[site]
	given, err := s.versionAt(r, site)
	if err != nil {
		return nil, err
	}
	previous, err := s.previous(r, site)
	if err != nil {
		return nil, err
	}

	// Keys that others have added must not make the prefix too large for a rollback.
	have, added := version{}, 0
	var kept sample
	if err := s.view.Scan(prefix, "", func(k command.Record) bool {
		name := strings.Clone(k.Key[len(prefix):])
		if given[name] == nil && previous[name] == nil {
			if added++; added > command.MaxDeployKeys {
				kept.add(prefix + name)
				return true
			}
		}
		have[name] = &k
		return true
	}); err != nil {
		return nil, err
	}

	if len(have) == 0 && s.removed(site) { // the keys of a removed site stay deleted
		previous = nil
	}
	var ops []command.TxnOp
	for _, name := range differences(have, previous) {
		if r.Overwrite || keyplan.Same(have[name], given[name]) {
			ops = append(ops, keyplan.Write(prefix+name, have[name], previous[name]))
		} else {
			kept.add(prefix + name)
		}
	}

	rec.Restored, rec.Forced, rec.Remains, rec.Emptied = true, r.Overwrite, "", len(previous) == 0
	if kept.count > 0 {
		rec.Remains = "kept the keys that others have changed since: " + kept.String()
	} else if r.hadVersion(site) && len(have) > 0 {
		rec.Remains = "it had this version before the rollout, and still has it"
	}
	st := s.newStep(r, r.putSite(site, rec))
	st.site, st.Restores, st.Keys.Ops = site, true, ops
	return st, nil
}

// previous returns the version to which a site goes back. A site that has joined after an earlier rollout was
// superseded gets that rollout's version, so that it is never without keys.
func (s *state) previous(r *record, site string) (version, error) {
	previous, err := s.versionBefore(site, r.sites[site])
	if err != nil || len(previous) > 0 {
		return previous, err
	}
	for _, o := range slices.Backward(s.rollouts) {
		if !o.current() || o.To != r.To || !o.selects(site, s.labels[site]) || s.skipReason(o, site) != "" {
			continue
		}
		if _, written, err := s.view.Setting(o.siteSetting(site)); err != nil || written != 0 {
			return previous, err
		}
		return s.versionAt(o, site)
	}
	return previous, nil
}

// sample lists the first few of many names.
type sample struct {
	first []string
	count int
}

func (s *sample) add(name string) {
	const listed = 10
	s.count++
	if s.count <= listed {
		s.first = append(s.first, fmt.Sprintf("%.200q", name))
	}
}

func (s *sample) String() string {
	text := strings.Join(s.first, ", ")
	if more := s.count - len(s.first); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
