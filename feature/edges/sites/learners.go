package sites

import (
	"cmp"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// awaitedLearners returns the remote sites that have no member yet, but a registered join token with which one could join.
func awaitedLearners(v command.View) (sites []string, err error) {
	tokens, err := command.JoinTokenRecords(v)
	members, membersErr := v.Members()
	lockouts, lockoutsErr := command.Lockouts(v)
	for _, t := range tokens {
		_, lockedOut := t.RevokedBy(lockouts)
		spent := t.Revoked || t.UsedBy != "" || t.Expires.Before(time.Now())
		hasMembers := slices.ContainsFunc(members, func(m command.Member) bool { return m.Site == t.Site })
		if t.Role == command.RoleEdge || hasMembers {
			continue
		}
		if !spent && !lockedOut {
			sites = append(sites, t.Site)
		}
	}
	slices.Sort(sites)
	return slices.Compact(sites), cmp.Or(err, membersErr, lockoutsErr)
}

const shutOutSummary = "learners with a registered join token could no longer join, " +
	"unless you first exempt their sites with holdfast sites set SITE --unrestricted"

// measureShutOut notes the sites whose awaited learner could join under the first policy that change returns for them,
// but not under the second.
func (m *gainMeter) measureShutOut(change func(site string) (was, is *command.SitePolicy)) error {
	sites, err := awaitedLearners(m.view)
	for _, site := range sites {
		if was, is := change(site); !was.LimitsKeys() && is.LimitsKeys() {
			m.effects.Note(command.EffectLockOut, shutOutSummary, site)
		}
	}
	return err
}
