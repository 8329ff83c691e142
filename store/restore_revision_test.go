package store

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestRebuiltRevision_PassesEarlierRebuilds(t *testing.T) {
	saved := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	now := saved.Add(time.Hour)
	first := rebuiltRevision(15, saved, now)
	for _, source := range []uint64{15, first, 1 << 50} {
		if a, b := rebuiltRevision(source, saved, now), rebuiltRevision(source, saved, now.Add(time.Second)); b < a+100_000 {
			t.Errorf("rebuilds from revision %d begin at %d, and a second later at %d", source, a, b)
		}
	}
	if got := rebuiltRevision(20, now, now.Add(time.Second)); got < first+100_000 {
		t.Errorf("a rebuild from a newer source begins at %d, after one at %d", got, first)
	}
	for _, wrong := range []time.Time{{}, time.Unix(0, 0), now.AddDate(5000, 0, 0)} {
		for _, got := range []uint64{rebuiltRevision(15, saved, wrong), rebuiltRevision(15, wrong, now)} {
			if got < 15+epochGap || got > maxJumpTarget/2 {
				t.Errorf("with a clock at %v, a rebuild begins at %d", wrong, got)
			}
		}
	}
}

func TestLevelOfSetting_PreventsADowngradeDuringAnIndefinitePause(t *testing.T) {
	for length, want := range map[time.Duration]uint32{0: firstReleaseLevel, time.Minute: firstReleaseLevel, command.IndefinitePause: command.LevelFleets} {
		if got := levelOfSetting(command.Setting{Name: command.SettingLockPause, Value: lockPauseRecord(command.LockPause{Length: length}).Value}); got != want {
			t.Errorf("a pause of %v needs level %d, want %d", length, got, want)
		}
	}
}
