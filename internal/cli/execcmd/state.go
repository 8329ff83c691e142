package execcmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/internal/cli/hooks"
)

func (s *versionState) environments() []*[]string {
	return []*[]string{&s.Current, &s.Previous, &s.Rejected}
}

// load reads the state from --state-dir, if that is set, and adds the inherited variables of this process.
func (v *versions) load(source *envSource) (err error) {
	if v.hooks.StateDir == "" {
		return nil
	}
	v.inherited = maps.Clone(source.inherited)
	if v.store, err = hooks.OpenState(v.hooks.StateDir, subject(source.line, source.flags.prefixes), &v.versionState); err != nil {
		return err
	}
	if v.Hooks == "" { // Nothing has been saved yet.
		return nil
	}
	for _, env := range v.environments() {
		for name, value := range v.inherited {
			if !slices.ContainsFunc(*env, func(entry string) bool { return strings.HasPrefix(entry, name+"=") }) {
				*env = append(*env, name+"="+value)
			}
		}
		slices.Sort(*env)
	}
	if v.Reason == "" || v.Hooks != v.hooks.Fingerprint() {
		v.Rejected, v.Reason = nil, ""
	}
	return nil
}

// save writes s to --state-dir, if that is set. It omits the inherited variables, which may include the token.
func (v *versions) save(s versionState) error {
	if v.store == nil {
		return nil
	}
	for _, env := range s.environments() {
		*env = slices.DeleteFunc(slices.Clone(*env), func(entry string) bool {
			name, value, _ := strings.Cut(entry, "=")
			own, ok := v.inherited[name]
			return ok && own == value
		})
	}
	s.Hooks = v.hooks.Fingerprint()
	return v.store.Save(s)
}

// saveProgress saves the state after a step that the next command would only repeat if this fails.
func (v *versions) saveProgress() {
	if err := v.save(v.versionState); err != nil {
		fmt.Fprintln(v.log, "warning:", err)
	}
}
