package fault

import (
	"context"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestThinGrey_KeepsAFewBesideOtherFaults(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	thinned := ThinGrey(All(), rng)
	if others := len(slices.DeleteFunc(slices.Clone(thinned), IsGrey)); others != len(All())-len(greyFaults) || len(thinned) != others+greyShare {
		t.Errorf("%d faults are left, %d of them not grey", len(thinned), others)
	}
	if got := len(ThinGrey(greyFaults, rng)); got != len(greyFaults) {
		t.Errorf("%d of %d grey faults are left when no others are asked for", got, len(greyFaults))
	}
}

// spy is a Monitor that records what it was asked to observe.
type spy struct {
	healthy           bool
	observed, checked bool
	impact            Impact
}

func (s *spy) AwaitHealthy(context.Context, string) bool { return s.healthy }

func (s *spy) Observe(_ context.Context, _ string, impact Impact, _ time.Time, check bool) {
	s.observed, s.checked, s.impact = true, check, impact
}

func TestStep_ChecksProgressOnlyUnderOneLongFault(t *testing.T) {
	mtu, cut := named(All(), "grey-link-in-mtu"), named(All(), "leader-from-follower")
	for _, test := range []struct {
		fault                      Fault
		lasts                      time.Duration
		healthy, observed, checked bool
		impaired                   int
	}{
		{mtu, greyTime, true, true, true, 1},
		{mtu, greyTime, false, true, false, 1},
		{named(All(), "grey-leader-out-established"), greyTime, true, true, true, 0},
		{Together("both", "", cut, mtu), greyTime, true, true, false, 1},
		{cut, greyTime, true, true, true, 2},
		{cut, time.Second, true, false, false, 0},
		{named(All(), "flapping-leader"), greyTime, true, false, false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &spy{healthy: test.healthy}
			Step{Fault: test.fault, For: test.lasts, Monitor: m}.act(t.Context(), newFakeTarget(t, cluster(3)))
			if m.observed != test.observed || m.checked != test.checked || len(m.impact.Impaired) != test.impaired {
				t.Errorf("%s for %v: %+v", test.fault.Name, test.lasts, m)
			}
		})
	}
}
