package rollout

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// skipReason says why r neither writes a site nor waits for it, or returns "".
func (s *state) skipReason(r *record, site string) string {
	for _, selector := range r.Exclude {
		if siterules.SelectsSite(selector, site, s.labels[site]) {
			return "it is excluded by " + selector
		}
	}
	if pin := s.labels[site][command.PinLabel]; pin != "" && pin != r.ID {
		return fmt.Sprintf("it is pinned to %s; to unpin it, run holdfast sites label %s --remove %s", pin, site, command.PinLabel)
	}
	if !r.mayWrite(site) {
		return "the token that started the rollout could not write its target; extend the policy, and roll out again"
	}
	// A completed rollout treats an edited site like a new one, which also keeps its own values.
	if key := r.Edited[site]; key != "" && !r.State.Over() {
		return editedError{site, key}.Error()
	}
	return ""
}

// pinned reports whether any site is pinned to r.
func (s *state) pinned(r *record) bool {
	for _, labels := range s.labels {
		if labels[command.PinLabel] == r.ID {
			return true
		}
	}
	return false
}

// takesPart reports whether a written site still has its place in its wave.
func (s *state) takesPart(r *record, site string) bool {
	return !s.removed(site) && s.skipReason(r, site) == ""
}

// counts reports whether the waves wait for a written site. A failed one is charged to MaxFailures instead.
func (s *state) counts(r *record, site string) bool {
	return s.takesPart(r, site) && r.sites[site].Failure == ""
}

// editedError says that a write would discard a value that the plan has not shown.
type editedError struct{ site, key string }

func (e editedError) Error() string {
	return fmt.Sprintf("it has a value of its own in %q, which was not in the plan", e.key)
}

// skipEdited returns the step after which r continues without an edited site.
func (s *state) skipEdited(r record, e editedError) []*step {
	edited := map[string]string{e.site: e.key}
	maps.Copy(edited, r.Edited)
	r.Edited = edited
	return s.update(r, "a rollout skips a site that has been edited")
}

// findHotFixes returns the sites at which p replaces the version of a rollout that selected at most half of p's sites.
func (s *state) findHotFixes(p *plan, sites []string) (fixed sample, _ error) {
	narrow := map[*record]bool{}
	for _, o := range s.rollouts {
		shared := slices.DeleteFunc(slices.Clone(sites), func(site string) bool { return !o.selects(site, s.labels[site]) })
		narrow[o] = 2*len(shared) <= len(sites)
	}
	for _, site := range sites {
		writers, err := s.writers(&p.record, site, s.rollouts)
		if err != nil {
			return fixed, err
		}
		if len(writers) > 0 && narrow[writers[len(writers)-1]] && p.alters(site) {
			fixed.add(site)
		}
	}
	return fixed, nil
}
