//go:build linux && planted

package sim

import (
	"strings"
	"testing"
)

func TestPlantedBugs_AreFoundInRollouts(t *testing.T) {
	t.Setenv("HOLDFAST_PLANTED", "wave-not-baked")
	for seed := range uint64(maxSeeds) {
		if err := simulateRollouts(t, seed+1); err != nil && strings.Contains(err.Error(), "has passed its wave") {
			t.Logf("seed %d: %v", seed+1, err)
			return
		}
	}
	t.Errorf("%d clusters with this bug passed as sound", maxSeeds)
}
