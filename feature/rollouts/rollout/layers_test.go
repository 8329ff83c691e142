package rollout

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func layered(id string, waves ...string) command.RolloutSpec {
	s := spec(id, waves...)
	s.Layers = []string{"own/{site}/"}
	return s
}

func (f *fleet) completeLayered(id string) {
	f.t.Helper()
	f.start(layered(id, "100%"))
	f.must(f.actOnLayered(id, command.RolloutApprove))
	f.wantState(id, command.RolloutComplete, "")
}

func (f *fleet) actOnLayered(id string, action command.RolloutAction) error {
	return f.serve(Request{Action: action, Spec: layered(id), Force: action == command.RolloutApprove})
}

func TestLayers_GiveEachSiteItsOwnKeysInWavesAndTakeThemBack(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.put("own/s1/", "a=one b=1")
		plan, err := f.engine.Serve(t.Context(), Request{Action: Plan, Spec: layered("v1", "100%")})
		f.must(err)
		if r := plan[0]; r.Keys != 2 || r.Targets[0].Creates != 1 || r.Targets[1].Creates != 0 || r.Targets[1].Updates != 1 {
			t.Errorf("the plan is %+v", r)
		}
		f.completeLayered("v1")
		f.wantKeys("s1/a=one s1/b=1 s2/a=1")

		f.put("release/", "c=2")
		f.put("own/s2/", "a=two")
		f.start(layered("v2", "1", "100%"))
		f.put("own/s2/", "a=late") // The rollout has stored its version.
		f.wantKeys("s1/a=one s1/b=1 s1/c=2 s2/a=1")
		f.failOver()
		time.Sleep(resendTime)
		f.apply("s1")
		f.wantKeys("s1/a=one s1/b=1 s1/c=2 s2/a=two s2/c=2")
		f.must(f.actOnLayered("v1", Delete)) // The previous versions outlast their rollout.
		f.fail("s2")
		f.wantState("v2", command.RolloutRolledBack, "")
		f.wantKeys("s1/a=one s1/b=1 s2/a=1")
	})
}

func TestLayers_ServeALateSiteOnlyWithTheKeysOfTheStart(t *testing.T) {
	withFleet(t, 1, func(f *fleet) {
		f.put("own/s2/", "b=early")
		f.completeLayered("v1")
		f.put("own/s2/", "b=edited")
		f.put("own/s4/", "b=new")
		for _, site := range []string{"s2", "s3", "s4"} {
			f.label(site, "main")
		}
		time.Sleep(resendTime)
		f.wantKeys("s1/a=1 s2/a=1 s2/b=early s3/a=1")
		f.wantState("v1", command.RolloutComplete, "newer than the rollout")
	})
}

func TestLayers_StoreASharedKeyOnce(t *testing.T) {
	const sites, size = 20, 100_000
	withFleet(t, sites, func(f *fleet) {
		for i := range sites {
			f.put(fmt.Sprint("own/s", i+1, "/"), fmt.Sprint("id=", i))
		}
		for _, id := range []string{"x", "y"} {
			f.put("release/", "large="+strings.Repeat(id, size))
			f.completeLayered(id)
		}
		v, err := f.View()
		f.must(err)
		defer v.Close()
		stored := 0
		f.must(v.Settings(settingsOfVersions, "", func(s command.Setting) bool { stored += len(s.Value); return true }))
		if stored > 3*size {
			t.Errorf("two versions take %d bytes", stored)
		}
	})
}

func TestLayers_RejectASourceThatCannotWork(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.put("own/s1/", "a=1")
		for sources, want := range map[string]string{
			"own/{site}/":               "at site s2, the sources have no keys",
			"release/ missing/":         `"missing/" has no keys`,
			"release/ shops/{site}/":    "overlaps the source",
			"release/ own/{sites}/":     "{sites}",
			"release/ own/{site}":       "is not a prefix",
			strings.Repeat("own/ ", 17): "more than 16 sources",
		} {
			s, all := spec("v", "1"), strings.Fields(sources)
			s.From, s.Layers = all[0], all[1:]
			f.wantError(f.serve(Request{Action: Plan, Spec: s}), want)
		}
	})
}

func TestStatus_NamesASiteWhoseKeysWereChangedAfterwards(t *testing.T) {
	withFleet(t, 2, func(f *fleet) {
		f.put("own/s2/", "a=two")
		f.completeLayered("v1")
		if r := f.wantState("v1", command.RolloutComplete, ""); strings.Contains(r.Reason, "changed afterwards") {
			t.Errorf("without a change: %s", r.Reason)
		}
		f.put("shops/s2/", "a=1")
		f.wantState("v1", command.RolloutComplete, `changed afterwards at "s2",`)
	})
}
