package request

import (
	"context"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// A follower, or a leader that has not applied its term's first entry, may have outdated policies.
func TestAuthorizer_DecidesOnlyOnAnEstablishedLeader(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		for state, term := range map[raft.RaftState]uint64{raft.Follower: 1, raft.Leader: 2} {
			n.Raft.Set(state, term, "")
			coretest.Is(t, authorizeFrom(t.Context(), l, "n2", &command.Put{Key: "k"}), command.ErrNotLeader)
		}
	})
}

// authorizeFrom returns the leader's decision on a write that a member forwards.
func authorizeFrom(ctx context.Context, l *Layer, member string, c command.Command) error {
	return coretest.Err(l.Authorizer.authorize(ctx, command.Hello{ID: member, Site: "home"}, provenance.Forwarded{Command: c}))
}

// restrictEast adds the learner l1 at the site east, and sets that site's policy.
func restrictEast(n *coretest.Node, p command.SitePolicy) {
	p.Site = "east"
	n.SetMember(coretest.Learner("l1", p.Site))
	set(n, command.SettingsOfSitePolicies+p.Site, p)
}

func TestAuthorizer_AppliesANewPolicyAtOnceByTheRecordedSite(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		coretest.Must(t, authorizeFrom(t.Context(), l, "l1", &command.Put{Key: "k"}))
		restrictEast(n, command.SitePolicy{WritePrefixes: []string{"east/"}})
		coretest.Must(t, authorizeFrom(t.Context(), l, "l1", &command.Put{Key: "east/k"}))
		for _, c := range []command.Command{&command.Put{Key: "k"}, &command.DeleteTree{Prefix: "east"}, &command.SettingPut{Name: "s"}} {
			coretest.Is(t, authorizeFrom(t.Context(), l, "l1", c), command.ErrForbidden)
		}
	})
}

func TestAuthorizer_ProtectsTheSessionsAndLocksOfOtherSites(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		restrictEast(n, command.SitePolicy{WritePrefixes: []string{"east/"}})
		own := &command.SessionDestroy{ID: newSession(n, "l1")}
		coretest.Must(t, authorizeFrom(t.Context(), l, "l1", own))
		coretest.Says(t, authorizeFrom(t.Context(), l, "l1", &command.SessionDestroy{ID: newSession(n, "n2")}), "not one of its nodes")
		n.Apply(acquire("west/lock", own.ID))
		coretest.Says(t, authorizeFrom(t.Context(), l, "l1", own), "holds a lock outside its prefixes")
	})
}

func TestAuthorizer_LetsAReadOnlySiteGiveUpOnlyItsOwnLock(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		restrictEast(n, command.SitePolicy{ReadOnly: true})
		for node, want := range map[string]error{"l1": nil, "n2": command.ErrForbidden} {
			session := newSession(n, node)
			n.Apply(acquire(node, session))
			coretest.Is(t, authorizeFrom(t.Context(), l, "l1", &command.Unlock{Key: node, Session: session}), want)
		}
	})
}

func TestAuthorizer_LetsNoRemoteSiteChangeLabels(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		label := &command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingsOfSiteLabels + "east"}}}
		coretest.Is(t, authorizeFrom(t.Context(), l, "l1", label), command.ErrForbidden)
		coretest.Must(t, authorizeFrom(t.Context(), l, "n2", label))
	})
}

func TestAuthorizer_TakesAJobsOutcomeWithoutATokenOnlyFromItsRunner(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Cfg.Authorize = func(context.Context, *provenance.Forwarded) (*command.Author, error) {
			return nil, command.ErrForbidden
		}
		coretest.Must(t, coretest.Err(l.Tasks.GrantLease("n2", TaskClaim{Task: "job/a/1", Holds: true})))
		outcome := &command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingsOfOutcomes + "a"}}}
		coretest.Must(t, authorizeFrom(t.Context(), l, "n2", outcome))
		coretest.Is(t, authorizeFrom(t.Context(), l, "n3", outcome), command.ErrForbidden)
		outcome.Changes = append(outcome.Changes, command.SettingChange{Name: command.SettingACLMode})
		coretest.Is(t, authorizeFrom(t.Context(), l, "n2", outcome), command.ErrForbidden)
	})
}

func TestAuthorizer_LetsAMemberReportOnlyItsOwnBackupStorage(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		const setting = command.SettingsOfCoverage + command.BackupJournal
		n.Cfg.Authorize = func(context.Context, *provenance.Forwarded) (*command.Author, error) {
			return nil, command.ErrForbidden
		}
		restrictEast(n, command.SitePolicy{ReadOnly: true})
		report := func(unshared ...string) *command.SettingPut {
			r := backupcoverage.CoverageRecord{Location: "/backup", Losses: []command.Loss{{}}, Unshared: unshared}
			return r.Put(setting, n.Store.Revision())
		}
		send := func(member string, c command.Command) error {
			w := groupcommit.Write{Encoded: command.AppendProposal(nil, &command.Proposal{Command: c})}
			from := command.Hello{ID: member, MayOnlyLearn: true}
			return coretest.Err(l.Writes.authorizeProposal(t.Context(), from, &w))
		}
		n.Apply(&command.SettingPut{Name: setting, Value: report("n2").Value})
		own := report("n2", "l1")
		withoutLosses := backupcoverage.CoverageRecord{Location: "/backup", Unshared: []string{"n2", "l1"}}
		for name, c := range map[string]*command.SettingPut{
			"adds another member":    report("n2", "n3", "l1"),
			"removes another member": report("l1"),
			"clears the losses":      withoutLosses.Put(setting, own.Index),
			"is unconditional":       {Name: setting, Value: own.Value, Index: own.Index},
			"names a later revision": {Name: setting, Value: own.Value, CAS: true, Index: own.Index + 1},
			"names another setting":  {Name: command.SettingHistoryCoverage, Value: own.Value, CAS: true, Index: own.Index},
		} {
			if err := send("l1", c); !errors.Is(err, command.ErrForbidden) {
				t.Errorf("a report that %s returned %v", name, err)
			}
		}
		coretest.Is(t, send("stranger", report("n2", "stranger")), command.ErrForbidden)
		coretest.Must(t, send("l1", own))
		n.Apply(own)
		coretest.Must(t, send("l1", report("n2")))
	})
}
