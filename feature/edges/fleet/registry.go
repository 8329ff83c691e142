package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/node"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Registry registers and removes edges. The leader decides each request from its own state, and
// stores the record with a check-and-set, so that requests for different names run concurrently.
type Registry struct {
	Survey
	names nameLocks
	// Files serves the set-aside files of this member.
	Files SetAsideFiles
}

// RegisterEdge records an edge that has connected to this node, and does nothing if the record is
// unchanged. It ignores r.Barred and r.Replaced. An edge with a new ID replaces the one with the same name and
// site, unless that one is connected. This node's own state may not show the record yet when
// RegisterEdge returns.
//
// Besides command.ErrNoLeader and command.ErrPaused, it returns these errors:
//
//   - command.ErrInvalidCommand: a field is malformed.
//   - command.ErrCommandLevel: a member does not support edges.
//   - command.ErrRemoved: the edge was removed.
//   - command.ErrNameInUse: a member, an edge of another site or a connected edge has the name.
//   - command.ErrForbidden: a policy restricts this node's site, so it may not feed edges, or no policy
//     is meant for the edge's new site.
func (er *Registry) RegisterEdge(ctx context.Context, r command.EdgeRecord) error {
	if err := validateEdge(r); err != nil {
		return err
	}
	r.Barred, r.Replaced = nil, nil
	return er.host.Router.WithLeader(ctx, func(ctx context.Context, leader string) error {
		_, err := er.host.Router.CallOn(ctx, leader, peerproto.MethodRegisterEdge, bytesutil.MustJSON(r), func(ctx context.Context, _ []byte) ([]byte, error) {
			return nil, er.register(ctx, er.host.Self(), r)
		})
		return er.host.RetryIfLost(leader, err)
	})
}

// AnswerRegister serves MethodRegisterEdge.
func (er *Registry) AnswerRegister(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	return node.Serve(req, func(r command.EdgeRecord) ([]byte, error) {
		if err := validateEdge(r); err != nil {
			return nil, err
		}
		return nil, er.register(ctx, from, r)
	})
}

// labelPattern matches an edge's addresses and version, which are shown to operators.
var labelPattern = regexp.MustCompile(`^[ -~]{0,300}$`)

// validateEdge returns command.ErrInvalidCommand if a field of r is malformed.
func validateEdge(r command.EdgeRecord) error {
	random, named := strings.CutPrefix(r.ID, r.Name+"-")
	switch {
	case !siterules.NamePattern.MatchString(r.Name):
		return command.ErrInvalidCommand.With("%.80q is not a valid name for an edge", r.Name)
	case !siterules.NamePattern.MatchString(r.Site):
		return command.ErrInvalidCommand.With("%.80q is not a valid name for a site", r.Site)
	case !named || strings.Contains(random, "-") || !node.IsNodeID(r.ID):
		return command.ErrInvalidCommand.With("the ID %.80q does not consist of the name %s, a hyphen and a random part", r.ID, r.Name)
	case !labelPattern.MatchString(r.Address) || !labelPattern.MatchString(r.HTTP) || !labelPattern.MatchString(r.Version):
		return command.ErrInvalidCommand.With("the addresses and the version of edge %s must each be at most 300 printable ASCII characters", r.Name)
	}
	return nil
}

// register implements RegisterEdge on the leader, for the member that feeds the edge.
func (er *Registry) register(ctx context.Context, feeder command.Hello, r command.EdgeRecord) error {
	unlock, err := er.LockName(ctx, r.Name)
	if err != nil {
		return err
	}
	defer unlock()

	rules, err := er.host.Authorizer.LeaderRules()
	if err != nil {
		return err
	}
	if err := er.host.Authorizer.CheckFeeder(rules, feeder, r.Site); err != nil {
		return err
	}

	old, err := er.stored(r.Name)
	if err != nil {
		return err
	}
	// Policies do not apply at the home site. Its registered edges, as after a promotion, keep working.
	if p := rules.Policies.Select(r.Site, rules.Labels[r.Site]); r.Site == rules.Home && old.ID == "" && p != nil && p.NoKeys {
		return command.ErrForbidden.With("the site policy %q gives edges no keys, but %s would hold all keys at the home site; correct its --site, or run holdfast sites set %s --unrestricted",
			p.Site, r.Name, r.Site)
	}
	if err := er.admit(ctx, r, old); err != nil || old.SameAs(r) {
		return err
	}

	if err := er.admitSite(rules, r); err != nil {
		return err
	}

	r.Barred, r.Replaced = old.Barred, replacedBy(old, r.ID)
	limits, err := er.limitNewSite(rules, r.Site)
	if err != nil {
		return err
	}

	// The leader writes the record on its own behalf, whichever client or edge ctx names.
	own, cancel := context.WithTimeout(er.host.Ctx, er.host.Cfg.Wait)
	defer cancel()
	if err := er.host.Commit(own, append(limits, old.ReplaceWith(r))...); err != nil {
		if er.host.Ctx.Err() != nil {
			return command.ErrStopping
		}
		return err
	}
	er.host.Log.Info("registered an edge", "name", r.Name, "site", r.Site, "id", r.ID)
	return nil
}

// admitSite rejects the first edge of a site that the policies overlook, because its --site may be mistyped. A remote site
// with members already holds all keys. The home site is no exception, because it is the default of a forgotten setting.
func (er *Registry) admitSite(rules *node.SiteRules, r command.EdgeRecord) error {
	hasMembers := slices.ContainsFunc(er.host.State.Members(), func(m command.Member) bool { return m.Site == r.Site })
	if (hasMembers && r.Site != rules.Home) || !rules.Policies.Overlooks(r.Site, rules.Labels[r.Site]) {
		return nil
	}
	if edges, err := er.Registered(r.Site); err != nil || len(edges) > 0 {
		return err
	}
	flags := "--prefix PREFIX, or --unrestricted for all keys"
	if r.Site == rules.Home {
		flags = "--unrestricted"
	}
	return command.ErrForbidden.With("no site policy says which keys the edges of %s hold, so %s would get all keys; correct its --site and empty its data directory, or run holdfast sites set %[1]s %[3]s",
		r.Site, r.Name, flags)
}

// limitNewSite returns the change that withholds the keys of a lost narrowing from a site that has no edge yet.
func (er *Registry) limitNewSite(rules *node.SiteRules, site string) ([]command.SettingChange, error) {
	keys := rules.KeptSubset(site)
	if keys.Includes(rules.EdgeRestriction(site).Subset(site)) {
		return nil, nil
	}
	if edges, err := er.Registered(site); err != nil || len(edges) > 0 {
		return nil, err
	}
	v, err := er.host.State.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	keys, err = command.WithKeptSubset(v, site, keys)
	value, _ := json.Marshal(keys) // strings cannot fail to encode
	er.host.Log.Error("the cluster has lost a narrower site policy, whose prefixes a new site gets", "site", site, "remedy", command.LostSubsetRemedy)
	return []command.SettingChange{{Name: command.SettingsOfKeptSubsets + site, Value: value}}, err
}

// admit returns an error if r may not take the place of old, the stored record of the same name.
func (er *Registry) admit(ctx context.Context, r command.EdgeRecord, old node.StoredEdge) error {
	removed, err := er.host.Cluster.IsRemoved(r.ID)
	if err != nil {
		return err
	}
	if removed || slices.Contains(old.Barred, r.ID) {
		return command.ErrRemoved.With("%s", r.Name)
	}
	for _, m := range er.host.State.Members() {
		if m.Name == r.Name {
			return command.ErrNameInUse.With("%s is a member at site %s", m.Name, m.Site)
		}
	}
	switch {
	case old.ID == "":
	case old.Site != r.Site:
		return errNameOfEdge(old.EdgeRecord)
	case old.ID != r.ID:
		reports, err := er.collect(ctx, old.Site)
		if err != nil {
			return err
		}
		if report := reports.Of(old.EdgeRecord); report.Connected() {
			er.rejectedHosts.note(old.EdgeRecord, r)
			return command.ErrNameInUse.With("another edge named %s is connected to %s", old.Name, report.Upstream)
		}
	}
	return nil
}

func errNameOfEdge(r command.EdgeRecord) error {
	return command.ErrNameInUse.With("%s is an edge at site %s; its name becomes free when that edge is removed", r.Name, r.Site)
}

// AdmitMember returns an error if a new member may not join, because an edge has its name or its
// site may hold only a subset of the keys. The caller must hold the lock of the name (see LockName).
func (er *Registry) AdmitMember(m command.Member, hasData bool) error {
	rules, err := er.host.Authorizer.LeaderRules()
	if err != nil {
		return err
	}
	if p := rules.Restriction(m.Site); p != nil && len(p.Prefixes) > 0 {
		return command.ErrForbidden.With("site %s can have only edges, because of the site policy %q (%s), and a %s would hold all keys; start %s with --role edge",
			m.Site, p.Site, p.Describe(m.Site), m.Role, m.Name)
	}
	first := !slices.ContainsFunc(er.host.State.Members(), func(old command.Member) bool { return old.Site == m.Site })
	if p := rules.EdgeRestriction(m.Site); first && p != nil && p.NoKeys {
		if err := er.admitWithoutKeys(m, p, hasData); err != nil {
			return err
		}
	}
	if first && !hasData && !rules.KeptSubset(m.Site).Covers("") {
		return command.ErrForbidden.With("a %s would hold all keys, but site %s was limited to some before a recovery lost security changes; %s",
			m.Role, m.Site, command.LostSecurityRemedy)
	}
	edge, err := er.stored(m.Name)
	if err == nil && edge.ID != "" {
		return errNameOfEdge(edge.EdgeRecord)
	}
	return err
}

// admitWithoutKeys rejects the first member of a site whose policy p has NoKeys. At a site without edges,
// it admits a former member that still has its data.
func (er *Registry) admitWithoutKeys(m command.Member, p *command.SitePolicy, hasData bool) error {
	if hasData {
		v, err := er.host.State.View()
		if err != nil {
			return err
		}
		defer v.Close()
		edges, err := edgeinfo.ReadEdges(v)
		if err != nil || !slices.ContainsFunc(edges, func(e command.EdgeRecord) bool { return e.Site == m.Site }) {
			return err
		}
	}
	flag := "--unrestricted"
	if p.RestrictsMembers() {
		flag = "--no-keys=false" // keeps the limits on writes
	}
	return command.ErrForbidden.With("site %s gets no keys, because of the site policy %q, but a %s would hold all keys; start %s with --role edge, or run holdfast sites set %[1]s %[5]s",
		m.Site, p.Site, m.Role, m.Name, flag)
}

// edgeRemoval is the request of MethodRemoveEdge.
type edgeRemoval struct {
	Name string `json:"name"`
	// Again is set if the response to an earlier attempt was lost. The request then succeeds if the
	// edge is already removed.
	Again bool `json:"again,omitempty"`
}

// RemoveEdge permanently removes the edge with the given name, which cannot register again under its
// old ID. It returns command.ErrNoTarget if there is no such edge.
func (er *Registry) RemoveEdge(ctx context.Context, name string) error {
	r := edgeRemoval{Name: name}
	return er.host.Router.WithLeader(ctx, func(ctx context.Context, leader string) error {
		_, err := er.host.Router.CallOn(ctx, leader, peerproto.MethodRemoveEdge, bytesutil.MustJSON(r), er.AnswerRemove)
		r.Again = r.Again || errors.Is(err, command.ErrOutcomeUnknown)
		return er.host.RetryIfLost(leader, err)
	})
}

// AnswerRemove serves MethodRemoveEdge.
func (er *Registry) AnswerRemove(ctx context.Context, req []byte) ([]byte, error) {
	return node.Serve(req, func(r edgeRemoval) ([]byte, error) { return nil, er.remove(ctx, r) })
}

// remove implements RemoveEdge on the leader.
func (er *Registry) remove(ctx context.Context, r edgeRemoval) error {
	if _, err := er.host.Authorizer.LeaderRules(); err != nil { // fails on any node but the leader
		return err
	}
	edge, err := er.stored(r.Name)
	switch {
	case err != nil:
		return err
	case edge.ID == "" && r.Again && len(edge.Barred) > 0:
		return nil
	case edge.ID == "":
		return command.ErrNoTarget.With("there is no edge named %.80q", r.Name)
	}
	if err := er.host.Commit(ctx, edge.Removal()); err != nil {
		return err
	}
	er.host.Log.Info("removed an edge", "name", edge.Name, "site", edge.Site, "id", edge.ID)
	return nil
}

// stored returns the record for a name from this node's state.
func (er *Registry) stored(name string) (node.StoredEdge, error) {
	view, err := er.host.State.View()
	if err != nil {
		return node.StoredEdge{}, err
	}
	defer view.Close()
	var s node.StoredEdge
	if _, s.Revision, err = view.Setting(command.SettingsOfEdges + name); err == nil {
		s.EdgeRecord, err = command.ReadEdge(view, name)
	}
	return s, err
}

// maxReplaced limits EdgeRecord.Replaced, because a host without a persistent disk gets a new ID at every start.
const maxReplaced = 32

// replacedBy returns the value of EdgeRecord.Replaced once the edge with the given ID has the name.
func replacedBy(s node.StoredEdge, id string) []string {
	ids := slices.DeleteFunc(append(slices.Clone(s.Replaced), s.ID), func(old string) bool { return old == id || old == "" })
	return ids[max(len(ids)-maxReplaced, 0):]
}
