package backup

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

func TestRestrictionsSince_CoversLabelsLockoutsAndJoinTokens(t *testing.T) {
	const policy = `{"Site":"kind=shop","ReadOnly":true}`
	earlier, later := SettingValues{"sites/policy/p": policy}, SettingValues{
		"sites/policy/p": policy, "sites/labels/east": `{"kind":"shop"}`,
		"sites/lockout/west": `{"Site":"west"}`, "sites/join/j": `{"ID":"j","Revoked":true}`,
	}
	if got := later.RestrictionsSince(earlier); len(got) != 3 {
		t.Errorf("got %q", got)
	}
	if got := earlier.RestrictionsSince(later); len(got) != 0 {
		t.Errorf("lifted restrictions are reported: %q", got)
	}
}

// mirroring is the view of a cluster with a mirror at copy/.
type mirroring struct{ command.View }

func (mirroring) Setting(name string) ([]byte, uint64, error) {
	if name != command.SettingMirrors {
		return nil, 0, nil
	}
	return []byte(`[{"ID":"m","Prefix":"copy/"}]`), 1, nil
}

func (mirroring) MirrorCursor(string) ([]byte, error) { return nil, nil }

func TestRestoration_AcceptsOnlyTheMirrorsOfALostTimeline(t *testing.T) {
	for prefix, want := range map[string]string{"copy/": "none", "other/": "overwrite"} {
		r := restoration{Source: &Source{}, view: mirroring{}}
		r.Mirrored = mirrorscope.MirroredScopes{{Prefix: prefix}}
		if err := r.mirrors(true); err != nil || r.plan.Kinds().String() != want {
			t.Errorf("with a mirror at %q in the timeline: %+v, %v", prefix, r.plan, err)
		}
	}
}
