package store

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/marker"
)

func TestMarker_ReportsPowerLoss(t *testing.T) {
	s := openTestState(t, StateConfig{})
	if i, clean := s.Marker(); i != 0 || !clean {
		t.Errorf("new state: %d, %v", i, clean)
	}
	putKey(t, s, "a", "1")
	other := copyOfFiles(t, s)
	m, _, _, err := marker.Open(filepath.Join(other, datadir.MarkerFile), "another boot", 0)
	if err != nil {
		t.Fatal(err)
	}
	m.Abandon()
	if i, clean := openTestState(t, StateConfig{Dir: other}).Marker(); i != 1 || clean {
		t.Errorf("after a loss of power: %d, %v", i, clean)
	}
	mustFlush(t, s)
	lost := copyOfFiles(t, s)
	if err := os.Remove(filepath.Join(lost, datadir.MarkerFile)); err != nil {
		t.Fatal(err)
	}
	if i, clean := openTestState(t, StateConfig{Dir: lost}).Marker(); i != 1 || clean {
		t.Errorf("without its marker: %d, %v", i, clean)
	}
	if i, clean := reopen(t, s).Marker(); i != 1 || !clean {
		t.Errorf("after an orderly stop: %d, %v", i, clean)
	}
}

func TestLastCertified_SurvivesCrash(t *testing.T) {
	s := openTestState(t, StateConfig{})
	if !s.LastFresh().IsZero() {
		t.Error("a new state is certified")
	}
	at := time.Unix(1000, 5)
	s.RecordFresh(at.Add(time.Hour)) // by a clock that was ahead
	s.RecordFresh(at)
	putKey(t, s, "a", "1")
	if got := openTestState(t, StateConfig{Dir: copyOfFiles(t, s)}).LastFresh(); !got.Equal(at) {
		t.Errorf("certified at %v", got)
	}
}
