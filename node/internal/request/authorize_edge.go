package request

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// authorizeEdge is like authorize, for a request that the member named by feeder makes on behalf of
// an edge. It never trusts the request as it would a voter's, even if the feeder is the leader.
func (az *Authorizer) authorizeEdge(
	ctx context.Context, rules *SiteRules, feeder command.Hello, edge provenance.EdgeOrigin, f provenance.Forwarded,
) (*command.Author, error) {
	if err := az.CheckFeeder(rules, feeder, edge.Site); err != nil {
		return nil, err
	}
	policy := rules.EdgeRestriction(edge.Site)
	if err := az.checkEdgeRequest(edge, policy.Subset(edge.Site), f.Command); err != nil {
		return nil, err
	}
	if recordsOnlyUses(f.Command) || az.withdrawsOwnWaiter(edge.Site, f.Command) {
		return nil, nil
	}
	f.Node, f.Site, f.Proof, f.Voter = edge.Node, edge.Site, provenance.ProofOf(ctx), false
	author, err := az.applyPolicyAndACL(ctx, rules.forWrites(policy, edge.Site, true), &f)
	if err != nil {
		return nil, err
	}
	return rules.origin(cmp.Or(author, &command.Author{}), f.Command, edge.Node, edge.Site), nil
}

// CheckFeeder returns command.ErrForbidden if a member may not act for the edges of a site.
func (az *Authorizer) CheckFeeder(rules *SiteRules, member command.Hello, edgeSite string) error {
	name, site := az.nameAndSite(member)
	feeder := command.Member{Name: name, Site: site}
	return provenance.CheckFeeder(feeder, az.votesAtHome(member, rules.Home), rules.Restriction(site), edgeSite, az.state.Members())
}

// IdentifyReporter returns the node and the site for which the reports from a member count. They are the
// member's own if edge is zero. It fails on any node but the leader.
func (az *Authorizer) IdentifyReporter(member command.Hello, edge provenance.EdgeOrigin) (node, site string, _ error) {
	rules, err := az.LeaderRules()
	if err != nil {
		return "", "", err
	}
	if edge == (provenance.EdgeOrigin{}) {
		node, site = az.nameAndSite(member)
		return node, site, nil
	}
	v, err := az.guard.View()
	if err != nil {
		return "", "", err
	}
	defer v.Close()
	registered, err := isEdgeOf(v, edge.Node, edge.Site)
	if err == nil && !registered {
		err = command.ErrForbidden.With("%.80q is not a registered edge of site %.80q", edge.Node, edge.Site)
	}
	return edge.Node, edge.Site, cmp.Or(err, az.CheckFeeder(rules, member, edge.Site))
}

// checkEdgeRequest applies the rules that hold for every edge, with or without a site policy.
func (az *Authorizer) checkEdgeRequest(edge provenance.EdgeOrigin, subset command.Subset, c command.Command) error {
	v, err := az.guard.View()
	if err != nil {
		return err
	}
	defer v.Close()
	switch registered, err := isEdgeOf(v, edge.Node, edge.Site); {
	case err != nil:
		return err
	case !registered:
		return command.ErrForbidden.With("%.80q is not a registered edge of site %.80q", edge.Node, edge.Site)
	case recordsOnlyUses(c):
		return nil
	case !command.IsData(c) || core.WithoutOnce(c).Kind() == command.KindRemoteCopy:
		return command.ErrNotOnEdge.With("only keys and sessions can be changed through %s", edge.Node)
	}
	for op := range command.Ops(c) {
		if reads := !op.Verb.Writes() || op.Verb.ReturnsValues(); reads && !subset.Covers(op.Key) {
			return command.ErrOutsideSubset.With("site %s may not read %q, because it holds only %s", edge.Site, op.Key, subset)
		}
	}
	return checkEdgeSessions(v, edge.Site, c)
}

// checkEdgeSessions returns command.ErrForbidden if c creates a session that does not belong to an edge
// of the site, or uses one that checkEdgeSession rejects.
func checkEdgeSessions(v command.View, site string, c command.Command) error {
	traits := command.TraitsOf(c)
	if s := traits.CreatesSession; s != nil {
		own, err := isEdgeOf(v, s.Node, site)
		if err == nil && !own {
			return command.ErrForbidden.With("site %s may not create a session of %q, which is not one of its edges", site, s.Node)
		}
		return err
	}
	if traits.EndsSession != "" {
		return checkEdgeSession(v, site, traits.EndsSession)
	}
	for op := range command.Ops(c) {
		if op.Verb == command.VerbLock || op.Verb == command.VerbUnlock {
			if err := checkEdgeSession(v, site, op.Session); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkEdgeSession returns command.ErrForbidden if a session exists, and does not belong to an edge
// or a learner of the site. A learner's session counts, because its client may fail over to an edge.
func checkEdgeSession(v command.View, site, id string) error {
	session, err := v.Session(id)
	if errors.Is(err, command.ErrSessionNotFound) {
		return nil
	} else if err != nil {
		return err
	}
	if own, err := isEdgeOf(v, session.Node, site); own || err != nil {
		return err
	}
	members, err := v.Members()
	if err == nil && !slices.ContainsFunc(members, func(m command.Member) bool {
		return m.Name == session.Node && m.Site == site && m.Role == command.RoleLearner
	}) {
		return command.ErrForbidden.With("site %s may not use session %s, which does not belong to one of its edges or learners", site, id)
	}
	return err
}

// isEdgeOf reports whether an edge with the given name is registered at a site.
func isEdgeOf(v command.View, name, site string) (bool, error) {
	r, err := command.ReadEdge(v, name)
	return r.ID != "" && r.Site == site, err
}

// recordsOnlyUses reports whether c only records when tokens were last used.
func recordsOnlyUses(c command.Command) bool {
	settings, ok := c.(*command.SettingsChange)
	return ok && settings.OnlyBy(command.ByAnyNode)
}

// resultForEdge returns the result of c as an edge may see it. The state machine
// recognizes a repeated request by a hash that the sender supplies. An edge could therefore present
// the idempotency key and the hash of another site's transaction together with a harmless command,
// and get that transaction's records. Such a result is replaced by command.ErrKeyReused. The keys
// are not separated by site instead, because a client may repeat its request at any node.
func resultForEdge(c command.Command, res command.Result) command.Result {
	if c.Kind() != command.KindOnce || res.Txn == nil {
		return res
	}
	txn, ok := core.WithoutOnce(c).(*command.Txn)
	if !ok || slices.ContainsFunc(res.Txn.Records, func(rec command.Record) bool { return !mayReturn(txn, &rec) }) ||
		slices.ContainsFunc(res.Txn.Errors, func(e command.TxnError) bool { return !mayFailWith(txn, e) }) {
		return command.Result{Err: command.ErrKeyReused}
	}
	return res
}

// mayReturn reports whether an operation of txn can return rec.
func mayReturn(txn *command.Txn, rec *command.Record) bool {
	return slices.ContainsFunc(txn.Ops, func(op command.TxnOp) bool {
		names := op.Key == rec.Key || (op.Verb == command.VerbGetTree && strings.HasPrefix(rec.Key, op.Key))
		return names && (op.Verb.ReturnsValues() || len(rec.Value) == 0)
	})
}

// mayFailWith reports whether e can be an error of txn. The first quoted text in an error is always
// the key or the session of the operation that failed.
func mayFailWith(txn *command.Txn, e command.TxnError) bool {
	if e.Op < 0 || e.Op >= len(txn.Ops) {
		return false
	}
	op, quote := &txn.Ops[e.Op], strings.IndexByte(e.What, '"')
	return quote < 0 || strings.HasPrefix(e.What[quote:], strconv.Quote(op.Key)) || e.What == "invalid session "+strconv.Quote(op.Session)
}

// VerifySite returns the site for which a call speaks: the claimed one if the caller may feed it, or the
// caller's own if it claims none. It fails unless this node leads.
func (az *Authorizer) VerifySite(from command.Hello, claimed string) (string, error) {
	rules, err := az.LeaderRules()
	if err != nil {
		return "", err
	}
	if claimed != "" {
		return claimed, az.CheckFeeder(rules, from, claimed)
	}
	_, site := az.nameAndSite(from)
	return site, nil
}
