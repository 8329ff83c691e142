package security

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
)

// checks returns the health checks that the leader runs.
func (s *Service) checks() []health.Check {
	var acls ACLs
	return []health.Check{
		s.checkOfState("restrictions", func(v command.View, _ health.Facts) ([]command.Condition, error) {
			status, err := acl.Status(v)
			lost, lostErr := lossreport.ReadLostSecurity(v)
			if err = cmp.Or(err, lostErr); err == nil && status.NarrowedSites > 0 {
				lost.KeyLimited, err = command.NarrowedSites(v)
			}
			return Restrictions(status, lost), err
		}),
		s.checkOfState("ACLs", func(v command.View, f health.Facts) ([]command.Condition, error) {
			if mode, err := acl.RecordedMode(v); err != nil || (mode == command.ACLOff && !s.api.ACLFlags().Enforces()) {
				return nil, err
			}
			return acls.Conditions(v, time.Now())
		}),
		{Name: "certificates", Run: s.checkTrust},
	}
}

// checkTrust returns the conditions of Trust. It has the reports of all nodes, so it also notices the end of a rotation.
func (s *Service) checkTrust(_ context.Context, f health.Facts) ([]command.Condition, error) {
	v, err := s.cfg.View()
	if err != nil {
		return nil, err
	}
	t := Trust{Facts: f, Leading: s.node.Leading(), Now: time.Now()}
	lockouts, lockoutsErr := command.Lockouts(v)
	expired, expiredErr := command.ReadReadmissions(v, t.Now)
	cas, casErr := s.readAuthorities(v)
	t.Lockouts, t.Expired, t.CAs = lockouts, expired.Waiting, cas.Authorities
	var tokensErr error
	if len(cas.Trusted) > 1 {
		t.JoinTokens, tokensErr = s.listJoinTokens(v)
	}
	edgesErr := v.Settings(command.SettingsOfEdges, "", func(command.Setting) bool { t.HasEdges = true; return false })
	v.Close()

	err = cmp.Or(lockoutsErr, expiredErr, casErr, tokensErr, edgesErr)
	if err == nil && cas.Finished.IsZero() && t.isRotationFinished() {
		t.CAs.Finished = t.Now
		s.reportRotationEnd(rotationEnd{of: cas, at: t.Now})
	}
	return t.Conditions(), err
}

// checkOfState returns a check that reads the local state.
func (s *Service) checkOfState(name string, run func(command.View, health.Facts) ([]command.Condition, error)) health.Check {
	return health.Check{Name: name, Run: func(_ context.Context, f health.Facts) ([]command.Condition, error) {
		v, err := s.cfg.View()
		if err != nil {
			return nil, err
		}
		defer v.Close()
		return run(v, f)
	}}
}

// Restrictions returns the conditions of the restrictions that an upgrade or a recovery may have lifted.
func Restrictions(status command.ACLStatus, lost command.LostSecurity) []command.Condition {
	var l condition.List
	if status.Assumed {
		l.Add(condition.ACLsAssumedOff, condition.Cluster, "")
	}
	l.AddFor(status.DenyingNodes, condition.ACLModesDiffer, condition.Cluster, "the cluster's ACL mode is allow, so clients need a token only at %s")
	if status.LostMode != "" {
		l.Add(condition.ACLModeLost, condition.Cluster,
			"the nodes that had the mode %s keep it, but the others are in the mode %s", status.LostMode, status.Mode)
	}
	var records []string
	for _, r := range lost.Records {
		records = append(records, r.Description)
	}
	if lost.Truncated {
		records = append(records, "records that the leader has logged")
	}
	l.AddFor(records, condition.SecurityChangesLost, condition.Cluster, "%s")
	for _, site := range lost.KeyLimited {
		l.Add(condition.SitePolicyLost, condition.Site(site), "")
	}
	return l
}
