package request

import (
	"context"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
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
	return coretest.Err(l.Authorizer.authorize(ctx, command.Hello{ID: member, Site: "home"}, command.Forwarded{Command: c}))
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
		n.Cfg.Authorize = func(context.Context, *command.Forwarded) (*command.Author, error) { return nil, command.ErrForbidden }
		coretest.Must(t, coretest.Err(l.Tasks.GrantLease("n2", TaskClaim{Task: "job/a/1", Holds: true})))
		outcome := &command.SettingsChange{Changes: []command.SettingChange{{Name: command.SettingsOfOutcomes + "a"}}}
		coretest.Must(t, authorizeFrom(t.Context(), l, "n2", outcome))
		coretest.Is(t, authorizeFrom(t.Context(), l, "n3", outcome), command.ErrForbidden)
		outcome.Changes = append(outcome.Changes, command.SettingChange{Name: command.SettingACLMode})
		coretest.Is(t, authorizeFrom(t.Context(), l, "n2", outcome), command.ErrForbidden)
	})
}
