package agent

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// cluster implements pki.Config.OwnCluster.
func (a *nodeAdmission) cluster() (c command.Cluster) {
	_ = a.info.read(func(v command.View) error { c = v.Cluster(); return nil })
	return c
}

// hasRemoved implements pki.Config.HasRemoved. Unlike CheckNode, it disregards revoked tokens and the
// lockouts of other hosts. They cover every node that the cluster does not know, as after a disk revert.
func (a *nodeAdmission) hasRemoved(c command.Credential, e command.Enrollment) (removed bool) {
	_ = a.info.read(func(v command.View) error {
		removed, _ = v.WasRemoved(c.Node)
		removed = removed || isRemovedEdge(v, c.Node)
		return nil
	})
	lockouts, _ := a.currentLockouts()
	return removed || slices.ContainsFunc(lockouts, func(l command.Lockout) bool {
		return l.Covers(c, e) && !l.MayCoverReplacement(c, e, lockouts) && (l.Node == "" || l.Node == command.NameOfID(c.Node))
	})
}

// removed returns the channel of pki.Keeper.Removed. c may be nil.
func (c *certificates) removed() <-chan error {
	if c == nil {
		return nil
	}
	return c.keeper.Removed()
}
