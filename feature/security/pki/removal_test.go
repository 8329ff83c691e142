package pki

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// rejectingAll is an Admission that rejects every node.
type rejectingAll struct{ Admission }

func (rejectingAll) CheckNode(command.Credential, command.Enrollment) error {
	return command.ErrRemoved
}
func (rejectingAll) LatestLockout() (time.Time, error) { return time.Time{}, nil }

func TestKeeper_ReportsOnlyADefiniteRemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := func(id string, epoch uint64) func() command.Cluster {
			return func() command.Cluster { return command.Cluster{ID: id, Epoch: epoch} }
		}
		good := days(-90, 90)
		for name, change := range map[string]func(k, voter *Keeper){
			"removed": func(_, _ *Keeper) {},
			"unknown node": func(_, v *Keeper) {
				v.cfg.HasRemoved = func(command.Credential, command.Enrollment) bool { return false }
			},
			"another cluster":    func(_, v *Keeper) { v.cfg.OwnCluster = in("b", 2) },
			"a former home site": func(_, v *Keeper) { v.cfg.OwnCluster = in("a", 1) },
			"a locked-out voter": func(k, _ *Keeper) { k.cfg.CheckNode = rejectingAll{}.CheckNode },
			"a previous ID":      func(k, _ *Keeper) { k.cfg.ID = "node-0123456789abcdef" },
			"a learner":          func(_, v *Keeper) { v.current.Store(datedKeeper(t, command.RoleLearner, true, good, good).Current()) },
			"an expired voter": func(_, v *Keeper) {
				v.current.Store(datedKeeper(t, command.RoleVoter, true, good, days(-9, -1)).Current())
			},
		} {
			k, voter := datedKeeper(t, command.RoleEdge, false, good, days(-9, -1)), datedKeeper(t, command.RoleVoter, true, good, good)
			k.source = &enrolledSource{cfg: &k.cfg, have: k.Current(), stored: k.Current()}
			k.cfg.HasData, k.cfg.OwnCluster, voter.cfg.OwnCluster = true, in("a", 2), in("a", 2)
			voter.cfg.Readmissions = struct{ Readmissions }{}
			voter.cfg.HasRemoved = func(command.Credential, command.Enrollment) bool { return true }
			k.connectTo(voter, rejectingAll{})
			change(k, voter)
			err := k.refresh(t.Context(), false)
			if (len(k.Removed()) > 0) != (name == "removed") {
				t.Errorf("%s: %d removals were reported after %v", name, len(k.Removed()), err)
			}
		}
	})
}
