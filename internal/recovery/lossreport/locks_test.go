package lossreport

import (
	"encoding/json"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// pausedView is a replica at revision 20 without locks, whose pause for unknown holders was stored at pausedAt.
type pausedView struct {
	command.View
	pausedAt uint64
}

func (pausedView) Cluster() command.Cluster                                   { return command.Cluster{ID: "c"} }
func (pausedView) Revision() uint64                                           { return 20 }
func (pausedView) Locks(string, func(key, session string) bool) error         { return nil }
func (pausedView) RetainedLocks(string, func(key, session string) bool) error { return nil }

func (v pausedView) Setting(string) ([]byte, uint64, error) {
	value, err := json.Marshal(command.LockPause{Cluster: "c", Unknown: true})
	return value, v.pausedAt, err
}

func TestWitnessOf_ReportsOnlyAPauseFromTheLostRevisions(t *testing.T) {
	for pausedAt, want := range map[uint64]bool{10: false, 11: true, 20: true, 1 << 32: false} {
		if w, err := witnessOf(pausedView{pausedAt: pausedAt}, 10); err != nil || w.Unreadable != want {
			t.Errorf("with a pause from revision %d: got %+v, %v", pausedAt, w, err)
		}
	}
}
