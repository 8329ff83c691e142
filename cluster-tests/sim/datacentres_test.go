//go:build linux

package sim

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// The limits are those of docs/operate/three-data-centres.md, with room for other schedules.
func TestThreeDataCentres_KeepTheirLeaderAndReplaceItQuickly(t *testing.T) {
	t.Parallel()
	for _, roundTrip := range []time.Duration{10 * time.Millisecond, maxSpread, 100 * time.Millisecond} {
		t.Run(fmt.Sprint(roundTrip), func(t *testing.T) {
			links := func(a, b *simnet.Host) simnet.Link {
				if isBetweenDataCentres(a, b) {
					return simnet.Link{Latency: roundTrip / 2, Jitter: roundTrip / 20}
				}
				return simnet.Link{Latency: 100 * time.Microsecond}
			}
			withPair(t, plan{seed: seed.Value(), voters: 3, links: links}, plan{}, func(_ *testing.T, s, _ *side) {
				name, _ := s.Leader(s.ctx)
				others := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return m.Name == name })
				leader := s.members[slices.IndexFunc(s.members, func(m *member) bool { return m.Name == name })]
				for range 60 {
					s.wantWithin(roundTrip*3/2, http.StatusOK, leader, http.MethodPut, "")
					s.wantWithin(roundTrip*3, http.StatusOK, others[0], http.MethodPut, "")
					time.Sleep(time.Second) // virtual
				}
				if now, _ := s.Leader(s.ctx); now != name {
					t.Errorf("the leader has changed from %s to %s", name, now)
				}
				if res, err := s.client(leader).Do(s.ctx, http.MethodGet, "/metrics", nil); err != nil || res.Status != http.StatusOK || bytes.Contains(res.Body, []byte(`holdfast_condition{code="link_faulty"`)) {
					t.Errorf("the delay counts as a fault: %v", err)
				}
				s.net.Block(apart([]*member{leader}, others))
				s.wantWithin(time.Second+10*roundTrip, http.StatusOK, others[0], http.MethodPut, "")
			})
		})
	}
}
