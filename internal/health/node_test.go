package health

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

func TestOfNode_GivesOneLeadingConditionForOneFault(t *testing.T) {
	self := condition.Node("e1", "east")
	symptoms := &command.NodeHealth{Conditions: []command.Condition{condition.NotReady.At(self, ""), condition.DiskLow.At(self, "")}}
	for want, s := range map[string]command.ReplicaStatus{
		"":                     {Status: "level", Health: &command.NodeHealth{}, Problem: command.NoRoomForCopy},
		"disk_full":            {Disk: command.DiskFull, Health: symptoms, Degraded: "behind"},
		"disk_failed":          {Disk: command.DiskStalled, Health: symptoms, Staleness: 1e6},
		"replica_corrupt":      {Damaged: make([]command.Corruption, 1), Degraded: "corrupt"},
		"replication_paused":   {Status: "paused", Degraded: "paused", Staleness: 1e6},
		"certificate_expiring": {TLS: &command.TLSState{Expires: time.Now().Add(time.Hour), Problem: "no newer one"}},
		"certificate_invalid":  {TLS: &command.TLSState{Invalid: true, Problem: "expired"}, Refused: "expired"},
		"locks_paused":         {LocksPaused: 1000},
		"replica_replacing":    {Disk: command.DiskFailed, Problem: command.GetsNoUpdates + command.AwaitsNewCopy},
		"disk_low":             {Problem: command.NoRoomForCopy},
		"node_problem":         {Problem: "an unknown sentence"},
	} {
		var codes []string
		for _, c := range condition.Leading(OfNode(self, s)) {
			codes = append(codes, c.Code)
		}
		if strings.Join(codes, " ") != want {
			t.Errorf("got %v, want %q", codes, want)
		}
	}
}
