package storage

import (
	"testing"
	"time"
)

func TestDiskProbation_DoublesWithEachHang(t *testing.T) {
	var w diskHistory
	now := time.Now()
	for i, want := range []time.Duration{2, 4, 8, 16, 32, 60, 60, 60} {
		w.setProbation(now.Add(time.Duration(i) * time.Minute))
		if w.probation != want*time.Second {
			t.Errorf("hang %d: got %v, want %v", i+1, w.probation, want*time.Second)
		}
	}
	w.setProbation(now.Add(time.Hour))
	if w.probation != shortestProbation {
		t.Errorf("got %v long after the last hang", w.probation)
	}
}
