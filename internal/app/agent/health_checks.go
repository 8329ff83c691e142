package agent

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/health/features"
)

// healthChecks returns the checks of the features, which the leader runs.
func (r *nodeRun) healthChecks() []health.Check {
	var acls features.ACLs
	return []health.Check{
		r.checkOfState("restrictions", func(v command.View, _ health.Facts) ([]command.Condition, error) {
			status, err := acl.Status(v)
			lost, lostErr := command.ReadLostSecurity(v)
			if err = cmp.Or(err, lostErr); err == nil && status.NarrowedSites > 0 {
				lost.KeyLimited, err = command.NarrowedSites(v)
			}
			return features.Restrictions(status, lost), err
		}),
		r.checkOfState("ACLs", func(v command.View, f health.Facts) ([]command.Condition, error) {
			if mode, err := acl.RecordedMode(v); err != nil || mode == command.ACLOff && !r.cfg.ACL.Enabled {
				return nil, err
			}
			return acls.Conditions(v, f.Edges.Edges, time.Now())
		}),
		r.checkOfState("certificates", func(v command.View, f health.Facts) ([]command.Condition, error) {
			lockouts, err := command.Lockouts(v)
			expired, expiredErr := command.ReadReadmissions(v, time.Now())
			t := features.Trust{Facts: f, Lockouts: lockouts, Expired: expired.Waiting, Leading: r.node.Leading()}
			edgesErr := v.Settings(command.SettingsOfEdges, "", func(command.Setting) bool { t.HasEdges = true; return false })
			return t.Conditions(), cmp.Or(err, expiredErr, edgesErr)
		}),
	}
}

// checkOfState returns a check that reads the local state.
func (r *nodeRun) checkOfState(name string, run func(command.View, health.Facts) ([]command.Condition, error)) health.Check {
	return health.Check{Name: name, Run: func(_ context.Context, f health.Facts) (list []command.Condition, err error) {
		err = r.info.read(func(v command.View) (err error) { list, err = run(v, f); return err })
		return list, err
	}}
}
