package node_test

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node"
)

// A voter may abandon its data only while the other voters have theirs, regardless of which voter
// is asked. A full disk still holds its data, but a failed or stalled disk does not count.
func TestDataKept_RequiresAMajorityWithWorkingDisks(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, disks := onFakeDisks(t)
		leader := c.leader()
		others := c.followersOf(leader)
		for _, lost := range []*member{others[0], leader} {
			for state, want := range map[command.DiskState]bool{command.DiskOK: true, command.DiskFull: true, command.DiskFailed: false, command.DiskStalled: false} {
				disks[others[1]].is(nodestatus.Disk{State: state})
				if err := node.DataKept(t.Context(), lost.cfg, lost.tr); (err == nil) != want {
					t.Errorf("%s may leave its data while the disk of another voter is %s: %v", lost.name, state, err)
				}
			}
			disks[others[1]].is(nodestatus.Disk{State: command.DiskOK})
		}
		others[0].stop()
		if err := node.DataKept(t.Context(), leader.cfg, leader.tr); err == nil {
			t.Error("a voter may leave its data though another one is away")
		}
	})
}
