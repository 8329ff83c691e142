package keptrules

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// settingsView is a view that has only settings and a revision.
type settingsView struct {
	command.View
	revision uint64
	values   map[string][]byte
}

func (v *settingsView) Revision() uint64 { return v.revision }

func (v *settingsView) Setting(name string) ([]byte, uint64, error) {
	if value, ok := v.values[name]; ok {
		return value, v.revision, nil
	}
	return nil, 0, nil
}

func TestGrantedSince_KeepsTheRestOfANarrowedGrant(t *testing.T) {
	v := &settingsView{values: map[string][]byte{}}
	var policy *command.SitePolicy
	for _, prefixes := range [][]string{{"a/"}, {"a/", "b/"}, {"a/", "b/", "c/"}, {"a/1/", "b/1/", "c/1/"}} {
		next := &command.SitePolicy{Site: "shop", Prefixes: prefixes}
		changes, err := RecordGrants(v, next, []*command.SitePolicy{policy})
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range changes {
			v.values[c.Name] = c.Value
		}
		policy = next
		v.revision++
	}
	for since, want := range map[uint64][]string{2: {"b/1/", "c/1/"}, 3: {"c/1/"}, 4: nil} {
		got, err := GrantedSince(v, "shop", policy, since)
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("since revision %d: got %q, %v; want %q", since, got, err, want)
		}
	}
}
