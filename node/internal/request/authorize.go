package request

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// The leader authorizes every request that another node forwards. It first applies the policy of
// that node's site, and then calls Config.Authorize to check the client's token.

// SiteRules holds the settings that determine what remote sites may do.
type SiteRules struct {
	changed, term uint64 // State.SettingsChanged and the Raft term when they were read
	Home          string // the home site, which changes only with the term
	Policies      command.SitePolicies
	Labels        command.SiteLabels
	kept          keptrules.AllKeptPolicies
	usesACLs      bool // the cluster or one of its voters enforces them
}

// Authorizer runs on the leader, and applies site policies and ACLs to requests that other nodes
// forward.
type Authorizer struct {
	*core.Env
	state     core.StateReader
	transport core.Caller
	cluster   *core.ClusterView
	guard     *storage.StateGuard
	tasks     *TaskLeases
	router    *core.Router

	// cached holds the rules until a setting changes.
	cached atomic.Pointer[SiteRules]
}

// CurrentSiteRules returns the rules in this node's replica. The caller must not modify them.
func (az *Authorizer) CurrentSiteRules() (*SiteRules, error) {
	changed, term := az.state.SettingsChanged(), az.cluster.CurrentTerm()
	if rules := az.cached.Load(); rules != nil && rules.changed == changed && rules.term == term {
		return rules, nil
	}
	v, err := az.guard.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	rules := &SiteRules{changed: changed, term: term, Home: v.Cluster().HomeSite}
	if rules.Policies, err = command.ReadSitePolicies(v); err != nil {
		return nil, err
	}
	if rules.Labels, err = command.ReadSiteLabels(v); err != nil {
		return nil, err
	}
	if rules.kept, err = keptrules.ReadKeptPolicies(v); err != nil {
		return nil, err
	}
	acls, _, err := command.ReadACLSetting(v)
	if err != nil {
		return nil, err
	}
	rules.usesACLs = acls.Mode.Enforces() || len(acls.StricterThan(command.ACLOff)) > 0
	az.cached.Store(rules)
	return rules, nil
}

// EdgeRestriction returns the policy that restricts the edges of a site, or nil.
func (r *SiteRules) EdgeRestriction(site string) *command.SitePolicy {
	if p := r.Policies.Select(site, r.Labels[site]); p != nil && !p.Unrestricted && site != r.Home {
		return p
	}
	return nil
}

// Restriction returns the policy that restricts the members of a site, or nil.
func (r *SiteRules) Restriction(site string) *command.SitePolicy {
	if p := r.EdgeRestriction(site); p.RestrictsMembers() {
		return p
	}
	return nil
}

// forWrites returns the policy p of a site's edges, or else of its members. If keptrules.KeptPolicies allow
// fewer writes, it returns a policy without a name that has the limits of both.
func (r *SiteRules) forWrites(p *command.SitePolicy, site string, edges bool) *command.SitePolicy {
	if site == r.Home || len(r.kept) == 0 {
		return p
	}
	keys := r.kept.Writable(r.Policies, site, r.Labels[site], edges)
	if keys.Includes(p.Writable(site)) {
		return p
	}
	return &command.SitePolicy{ReadOnly: len(keys) == 0, WritePrefixes: keys.Intersect(p.Writable(site))}
}

// KeptSubset returns the keys that keptrules.KeptPolicies allow a new site.
func (r *SiteRules) KeptSubset(site string) command.Subset {
	if site == r.Home {
		return keyrecord.AllKeys()
	}
	return r.kept.Subset(r.Policies, site, r.Labels[site])
}

// origin returns the author to record in the log for command c, or nil if no author needs to be
// recorded. The result is a copy of the given author, which may be nil. It also names the node that
// received the command, and that node's site.
func (r *SiteRules) origin(a *command.Author, c command.Command, node, site string) *command.Author {
	if a == nil && (len(r.Policies) == 0 || !command.IsData(c)) {
		return nil // authors take space
	}
	var with command.Author
	if a != nil {
		with = *a
	}
	with.Node, with.Site, with.Expired = node, site, false
	return &with
}

// MayRunJobs reports whether the leader would let this node run a job. The writes argument is true
// for a job that changes this cluster. A job cannot present the secret of its ACL token to the
// leader, so when ACLs are enabled, only voters and spares may run such a job.
func (az *Authorizer) MayRunJobs(writes bool) bool {
	rules, err := az.CurrentSiteRules()
	if site := az.Cfg.Self.Site; err != nil || rules.forWrites(rules.Restriction(site), site, false) != nil {
		return false
	}
	return !writes || !rules.usesACLs || az.votesAtHome(command.Hello{ID: az.ID}, rules.Home)
}

// votesAtHome reports whether a peer is a voter, or a spare that may become one.
func (az *Authorizer) votesAtHome(peer command.Hello, home string) bool {
	m, _ := az.cluster.Member(peer.ID)
	return !peer.MayOnlyLearn && ((m.Role.MayVote() && m.Site == home) || az.cluster.IsVoter(peer.ID))
}

// LeaderRules is like CurrentSiteRules, but returns command.ErrNotLeader unless this node is the
// leader and has applied its term's first entry. Only then is it certain to have the current rules.
func (az *Authorizer) LeaderRules() (*SiteRules, error) {
	if !az.cluster.IsLeader() || az.cluster.TakingOffice() {
		return nil, command.ErrNotLeader
	}
	return az.CurrentSiteRules()
}

// nameAndSite identifies a peer by the members table, or by its handshake if it is not a member.
func (az *Authorizer) nameAndSite(peer command.Hello) (name, site string) {
	if m, ok := az.cluster.Member(peer.ID); ok {
		return m.Name, m.Site
	}
	return peer.Name, peer.Site
}

// authorize returns command.ErrForbidden unless the leader allows a request that a peer has forwarded. Otherwise it returns
// the request's verified author, which may be nil. If ctx names an edge, the request is authorized for that edge.
func (az *Authorizer) authorize(ctx context.Context, from command.Hello, f provenance.Forwarded) (*command.Author, error) {
	rules, err := az.LeaderRules()
	if err != nil {
		return nil, err
	}
	if command.TraitsOf(f.Command).Right == command.RightLeader {
		return nil, command.ErrForbidden.With("only the leader can issue this command")
	}
	if edge := provenance.EdgeIn(ctx); edge != nil {
		return az.authorizeEdge(ctx, rules, from, *edge, f)
	}
	f.Node, f.Site = az.nameAndSite(from)
	f.Proof, f.Voter = provenance.ProofOf(ctx), az.votesAtHome(from, rules.Home)
	unprovenWrite := f.Action == provenance.ActionWrite && f.Proof == nil
	if unprovenWrite && (az.isHousekeeping(from.ID, f.Command) || az.reportsOwnStorage(from.ID, f.Command) || az.withdrawsOwnWaiter(f.Site, f.Command)) {
		return nil, nil
	}
	// Labels select policies and tokens, so a site that could label itself could choose its own rights.
	if f.Site != rules.Home && !f.Voter && changesLabels(f.Command) {
		return nil, command.ErrForbidden.With("labels can be changed only at the home site %s, and %s is at site %s", rules.Home, f.Node, f.Site)
	}
	author, err := az.applyPolicyAndACL(ctx, rules.forWrites(rules.Restriction(f.Site), f.Site, false), &f)
	if err != nil {
		return nil, err
	}
	return rules.origin(author, f.Command, f.Node, f.Site), nil
}

// applyPolicyAndACL checks a request against a site policy, which may be nil, and against the
// client's token. It returns the verified author, which may be nil.
func (az *Authorizer) applyPolicyAndACL(ctx context.Context, p *command.SitePolicy, f *provenance.Forwarded) (*command.Author, error) {
	if p != nil {
		if err := az.applySitePolicy(p, f); err != nil {
			return nil, err
		}
	}
	if az.Cfg.Authorize == nil {
		return f.Author, nil
	}
	return az.Cfg.Authorize(ctx, f)
}

// isHousekeeping reports whether a member may propose c without a client's credentials. Such a
// command only records when tokens were last used, or the outcome of a job that the member runs.
func (az *Authorizer) isHousekeeping(member string, c command.Command) bool {
	settings, ok := c.(*command.SettingsChange)
	if !ok {
		return false
	}
	for _, change := range settings.Changes {
		rules := command.RulesOfSetting(change.Name)
		job := change.Name[len(rules.Name):]
		if rules.Writer != command.ByAnyNode && !(rules.Writer == command.ByJobRunner && az.tasks.hasHeldTask(member, "job/"+job+"/")) {
			return false
		}
	}
	return true
}

// reportsOwnStorage reports whether c only adds the member to the backup's backupcoverage.CoverageRecord.Unshared, or
// removes it. The write must be conditional on the record that it is compared with, so that it cannot undo a later change.
func (az *Authorizer) reportsOwnStorage(member string, c command.Command) bool {
	put, ok := c.(*command.SettingPut)
	if !ok || !put.CAS || put.Name != command.SettingsOfCoverage+command.BackupJournal {
		return false
	}
	if _, ok := az.cluster.Member(member); !ok {
		return false
	}
	v, err := az.guard.View()
	if err != nil {
		return false
	}
	defer v.Close()
	record, revision, err := backupcoverage.ReadCoverageRecord(v, put.Name)
	if err != nil || revision == 0 || put.Index != revision {
		return false
	}
	if i := slices.Index(record.Unshared, member); i >= 0 {
		record.Unshared = slices.Delete(record.Unshared, i, i+1)
	} else {
		record.Unshared = append(record.Unshared, member)
	}
	return bytes.Equal(put.Value, record.Put(put.Name, revision).Value)
}

// withdrawsOwnWaiter reports whether c only takes one of a site's sessions out of a queue. A node does that
// without credentials after the waiter's token was revoked.
func (az *Authorizer) withdrawsOwnWaiter(site string, c command.Command) bool {
	w, ok := c.(*command.Withdraw)
	return ok && w.Mode == command.WithdrawWaiter && az.givesUpOwnLock(site, c)
}

// AuthorizeCall authorizes the methods that change something but are not writes, such as renewing a
// session or removing a member. It returns nil for all other methods.
func (az *Authorizer) AuthorizeCall(ctx context.Context, from command.Hello, method uint8, req []byte) (err error) {
	var f provenance.Forwarded
	switch method {
	case peerproto.MethodRenew:
		f.Action, f.Command = provenance.ActionRenew, &command.SessionDestroy{ID: string(req)}
	case peerproto.MethodHandover, peerproto.MethodRemove, peerproto.MethodRemoveEdge, peerproto.MethodReadmission, peerproto.MethodAdmission:
		f.Action = provenance.ActionOperate
	case peerproto.MethodAckJournal:
		var ack struct{ Name string }
		if json.Unmarshal(req, &ack) == nil && ack.Name == command.BackupJournal {
			if !az.tasks.hasHeldTask(from.ID, command.BackupJournal) {
				// Make the caller retry. It may be about to renew its lease with a new leader.
				return command.ErrNotLeader
			}
			return nil
		}
		f.Action = provenance.ActionJournal
	default:
		return nil
	}
	_, err = az.authorize(ctx, from, f)
	return err
}

// AuthorizeRollout authorizes a change of a rollout that a peer has forwarded, and returns its verified author.
// The peer's site must be free to change settings, and so must an operator's token. Any token must allow access.
func (az *Authorizer) AuthorizeRollout(
	ctx context.Context, from command.Hello, by command.Author, access command.Command, operator bool,
) (command.Author, error) {
	if from.MayOnlyLearn {
		return by, command.ErrWrongCertificate.With("%s has a learner's certificate, so it cannot change rollouts", from.Name)
	}
	needs := []command.Command{&command.SettingPut{Name: command.SettingsOfRollouts}, access}
	if !operator {
		rules, err := az.LeaderRules()
		if err != nil {
			return by, err
		}
		if _, site := az.nameAndSite(from); provenance.EdgeIn(ctx) != nil || rules.forWrites(rules.Restriction(site), site, false) != nil {
			return by, command.ErrForbidden.With("site %s may not change rollouts, because its writes are restricted; send the request to the home site", site)
		}
		needs = needs[1:]
	}
	for _, c := range needs {
		verified, err := az.authorize(ctx, from, provenance.Forwarded{Command: c, Author: &by})
		if err != nil {
			return by, err
		}
		by = *cmp.Or(verified, &command.Author{})
	}
	return by, nil
}

// changesLabels reports whether a command changes the labels of any site.
func changesLabels(c command.Command) bool {
	return slices.ContainsFunc(command.TraitsOf(c).Settings, func(s command.SettingChange) bool {
		return strings.HasPrefix(s.Name, command.SettingsOfSiteLabels)
	})
}
