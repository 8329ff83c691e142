package display

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestMemberState_IsInSyncOnlyIfVerified(t *testing.T) {
	for want, servers := range map[string][]command.Server{
		"in sync":  {{State: "leader"}, {State: "voter"}, {State: "spare"}, {State: "learner"}},
		"unknown":  {{}, {State: "leader", Lag: command.Lag{Seconds: -1}}},
		"stale":    {{State: "learner", Lag: command.Lag{Seconds: 31}}},
		"stalled":  {{State: "voter", Lag: command.Lag{Stalled: 5}}, {State: "leader", Disk: command.DiskStalled}},
		"degraded": {{State: "leader", Degraded: "no quorum"}},
		"faulty":   {{State: "learner", Problem: "corrupt"}, {State: "voter", Disk: command.DiskFull}},
		"paused":   {{State: "paused"}},
		"diverged": {{State: "diverged"}},
	} {
		for _, s := range servers {
			if got := MemberState(s); got != want {
				t.Errorf("%+v is %s, want %s", s, got, want)
			}
		}
	}
}
