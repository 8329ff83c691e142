package membership

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// AdmissionChange is the request of MethodAdmission. Exactly one field other than Lost is set.
type AdmissionChange struct {
	LockOut *command.LockoutRequest  `json:"lock_out,omitempty"`
	Lift    string                   `json:"lift,omitempty"`
	Token   *command.JoinTokenRecord `json:"token,omitempty"`
	Revoke  string                   `json:"revoke,omitempty"`
	// Lost is a trusted witness's version of the lockout that LockOut repeats.
	Lost *command.Lockout `json:"lost,omitempty"`
}

// Lockouts locks hosts and sites out of the cluster, and keeps the records of join tokens.
type Lockouts struct {
	*core.Env
	state    core.StateReader
	cluster  *core.ClusterView
	router   *core.Router
	writes   *request.Proposer
	handover *handover.Handover
	health   handover.HealthSource
	peers    *Peers
	roster   *Roster
}

// LockOut removes a host or all hosts of a site from the cluster, and invalidates their certificates and join tokens.
// It can be repeated after any error.
//
// Errors: command.ErrNoTarget if no member or edge matches, or the cluster needs the voter for its majority;
// command.ErrCommandLevel if a member would ignore the lockout.
func (lo *Lockouts) LockOut(ctx context.Context, r command.LockoutRequest) (command.LockoutResult, error) {
	return lo.AskAdmission(ctx, AdmissionChange{LockOut: &r})
}

// LiftLockout deletes the lockout with the given name. The members that it removed stay removed.
func (lo *Lockouts) LiftLockout(ctx context.Context, name string) error {
	_, err := lo.AskAdmission(ctx, AdmissionChange{Lift: name})
	return err
}

// RecordJoinToken registers a join token, revokes it if t.Revoked is set, or marks it as used if
// t.UsedBy is set. A revocation or a use is never undone. Using a token that is revoked or already
// used fails with command.ErrWrongCertificate.
func (lo *Lockouts) RecordJoinToken(ctx context.Context, t command.JoinTokenRecord) error {
	_, err := lo.AskAdmission(ctx, AdmissionChange{Token: &t})
	return err
}

// RevokeJoinToken revokes a join token that the cluster has a record of.
func (lo *Lockouts) RevokeJoinToken(ctx context.Context, id string) error {
	_, err := lo.AskAdmission(ctx, AdmissionChange{Revoke: id})
	return err
}

// AskAdmission sends a change of lockouts or join tokens to the leader.
func (lo *Lockouts) AskAdmission(ctx context.Context, c AdmissionChange) (command.LockoutResult, error) {
	return lo.router.AskLeader(ctx, peerproto.MethodAdmission, c, lo.changeAdmission)
}

// AnswerAdmission serves MethodAdmission, which only voters and spares may send.
func (lo *Lockouts) AnswerAdmission(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	if !lo.mayVote(from) {
		return nil, command.ErrNoTarget.With("%s is a learner: send requests about lockouts and join tokens to a voter", from.Name)
	}
	return core.AnswerWith(ctx, req, lo.changeAdmission)
}

// mayVote reports whether a peer is a voter or a spare.
func (lo *Lockouts) mayVote(peer command.Hello) bool {
	return !peer.MayOnlyLearn && slices.ContainsFunc(lo.state.Members(), func(m command.Member) bool { return m.ID == peer.ID && m.Role.MayVote() })
}

// changeAdmission applies a change of lockouts or join tokens on the leader. It holds the
// membership lock, so that no node can join between a lockout and the removal of its members, and
// so that each change sees the previous one.
func (lo *Lockouts) changeAdmission(ctx context.Context, c AdmissionChange) (result command.LockoutResult, err error) {
	unlock, err := lo.roster.lockMembers(ctx)
	if err != nil {
		return result, err
	}
	defer unlock()
	if _, err := lo.health.LeaderHealth(); err != nil { // fails on any node but the leader
		return result, err
	}
	view, err := lo.state.View()
	if err != nil {
		return result, err
	}
	lockouts, lockoutsErr := command.Lockouts(view)
	tokens, tokensErr := command.JoinTokenRecords(view)
	edges, edgesErr := core.ReadStoredEdges(view)
	tls, _, tlsErr := view.Setting(command.SettingTLS)
	view.Close()
	if err := cmp.Or(lockoutsErr, tokensErr, edgesErr, tlsErr); err != nil {
		return result, err
	}
	switch {
	case c.LockOut != nil:
		return lo.lockOut(ctx, *c.LockOut, c.Lost, lockouts, edges, string(tls))
	case c.Token != nil:
		return result, lo.storeJoinToken(ctx, *c.Token, tokens, edges)
	case c.Revoke != "":
		if !slices.ContainsFunc(tokens, func(t command.JoinTokenRecord) bool { return t.ID == c.Revoke }) {
			return result, command.ErrNoTarget.With("the cluster has no record of join token %q: revoke it by its full text", c.Revoke)
		}
		return result, lo.storeJoinToken(ctx, command.JoinTokenRecord{ID: c.Revoke, Revoked: true}, tokens, edges)
	case !slices.ContainsFunc(lockouts, func(l command.Lockout) bool { return l.Name() == c.Lift }):
		return result, command.ErrNoTarget.With("there is no lockout named %q", c.Lift)
	}
	if err = lo.changeSettings(ctx, command.SettingChange{Name: command.LockoutSetting(c.Lift), Delete: true}); err == nil {
		lo.Log.Info("lifted a lockout", "name", c.Lift)
	}
	return result, err
}

func (lo *Lockouts) changeSettings(ctx context.Context, changes ...command.SettingChange) error {
	res, err := lo.writes.Propose(ctx, &command.SettingsChange{Changes: changes})
	return cmp.Or(err, res.Err)
}

func (lo *Lockouts) lockOut(
	ctx context.Context, r command.LockoutRequest, lost *command.Lockout, earlier []command.Lockout, edges []core.StoredEdge, tlsSetting string,
) (command.LockoutResult, error) {
	var result command.LockoutResult
	cluster, members, err := lo.cluster.ClusterTable()
	if err != nil {
		return result, err
	}
	nodes := WithEdges(members, edges)
	l, targets, err := planLockout(r, cluster.HomeSite, nodes, earlier, lo.Cfg.Clock.Wall())
	if err != nil {
		return result, err
	}

	replaced := slices.IndexFunc(edges, func(e core.StoredEdge) bool { return e.Site == l.Site && slices.Contains(e.Replaced, l.Node) })
	if replaced >= 0 {
		l.Removed = []string{l.Node}
	}
	name := l.Node
	if lost != nil {
		backdate(&l, *lost, earlier)
	} else {
		l.Tentative = !r.Force || slices.Contains(l.Removed, r.Node)
		err = lo.spareReplacements(r, &l, earlier)
	}
	if err != nil {
		return result, err
	}
	if lo.Cfg.OwnCA && slices.ContainsFunc(targets, lo.holdsSecret) {
		l.ExposedCAs = slices.Compact(slices.Sorted(slices.Values(slices.Concat(l.ExposedCAs, lo.Cfg.TrustedCAs()))))
	}

	result.Lockout = l
	result.Gaps, result.Warnings = lo.lockoutLimits(l, targets, cluster, tlsSetting)
	if l.Node != name && !lo.Cfg.OwnCA && lo.Cfg.MayVote != nil {
		result.Gaps = append(result.Gaps, fmt.Sprintf("The host's certificate names %s and stays valid. Run 'holdfast operator lockout add --site %s --node %[1]s --force', which also locks out any replacement.",
			name, l.Site))
	} else if l.Node != name {
		result.Warnings = append(result.Warnings,
			fmt.Sprintf("A host that has replaced %s can still connect. If there is none, run 'holdfast operator lockout add --site %s --node %[1]s --force'.",
				name, l.Site))
	}
	for _, m := range nodes {
		if (m.Name == l.Node || m.ID == l.Node) && m.Site != l.Site {
			result.Warnings = append(result.Warnings, fmt.Sprintf("%s at site %s is not locked out. If you meant that node, repeat the lockout with its site.",
				m.Name, m.Site))
		}
	}

	sessions, err := lo.sessionsWarning(targets)
	if err != nil {
		return result, err
	}
	if sessions != "" {
		result.Warnings = append(result.Warnings, sessions)
	}

	targets = slices.DeleteFunc(targets, func(m command.Member) bool { return m.Role == command.RoleEdge })
	for _, m := range targets {
		if err := lo.roster.checkQuorumWithout(ctx, m.ID); err != nil {
			return result, err
		}
		if m.ID == lo.ID {
			return result, cmp.Or(lo.handover.TransferLeadership(ctx, ""), error(command.ErrNotLeader)) // the request is retried on the next leader
		}
	}

	changes := []command.SettingChange{{Name: command.LockoutSetting(l.Name()), Value: bytesutil.MustJSON(l)}}
	for _, e := range edges {
		if slices.Contains(l.Removed, e.ID) {
			changes = append(changes, e.Removal())
		}
	}
	if replaced >= 0 {
		e := edges[replaced]
		e.Replaced, e.Barred = slices.DeleteFunc(slices.Clone(e.Replaced), func(id string) bool { return id == l.Node }), append(e.Barred, l.Node)
		changes = append(changes, e.ReplaceWith(e.EdgeRecord))
		if !lo.Cfg.OwnCA && lo.Cfg.MayVote != nil {
			result.Gaps = append(result.Gaps, fmt.Sprintf("The host's certificate names %s, like that of its replacement, and stays valid. Lock out %s too, and add it again with a new certificate.",
				e.Name, e.ID))
		}
	}

	if err := request.CommitIfUnchanged(ctx, lo.writes, changes...); err != nil {
		return result, err
	}
	lo.Log.Warn("locked out a node or site", "name", l.Name(), "members", l.Removed)

	for _, m := range targets {
		if _, err := lo.writes.Propose(ctx, &command.MemberRemove{ID: m.ID, Permanent: true}); err != nil {
			return result, err
		}
	}
	return result, lo.roster.removeFormerMembers(ctx)
}

// spareReplacements keeps an operator's repeat of a lost lockout from erasing a replacement, which the cluster
// may not know yet. It rejects a repeat by name, and sets l.Spared in a repeat by ID. The report may be
// forged, so it does not choose the node, and spares neither join tokens nor unknown names.
func (lo *Lockouts) spareReplacements(r command.LockoutRequest, l *command.Lockout, earlier []command.Lockout) error {
	v, err := lo.state.View()
	if err != nil {
		return err
	}
	defer v.Close()
	lost, err := lossreport.ReadLostSecurity(v)
	removed := lost.Removed[command.LockoutSetting(l.Name())]
	lockedOut := func(id string) bool {
		return slices.ContainsFunc(earlier, func(e command.Lockout) bool { return e.Site == l.Site && slices.Contains(e.Removed, id) })
	}
	if slices.Contains(l.Removed, r.Node) {
		if _, repeats := lost.RemovedAt[r.Node]; repeats {
			l.Node, l.Spared = r.Node, map[string]time.Time{}
			for id, at := range lost.RemovedAt {
				if name := command.NameOfID(id); at.After(l.Spared[name]) && (id == r.Node || slices.Contains(l.Kept, id) || lockedOut(id)) {
					l.Spared[name] = at
				}
			}
		}
		return err
	}
	if len(removed) == 0 || r.Force {
		return err
	}
	advice := "Those nodes are locked out again already"
	for _, id := range removed {
		if !lockedOut(id) {
			advice = "Lock out each of those as in 'holdfast operator lockout add --site " + l.Site + " --node " + id + " --force'"
		}
	}
	return command.ErrNoTarget.With("nothing was changed, because this would also erase any replacement: the lockout that a recovery has lost is reported to have removed only %s. "+
		"%s. To lock out replacements too, add --force", strings.Join(removed, ", "), advice)
}

// backdate gives l the time of the lost lockout that it repeats, so that the credentials of a replacement stay
// valid. It never weakens an earlier lockout of the same name.
func backdate(l *command.Lockout, lost command.Lockout, earlier []command.Lockout) {
	if !slices.ContainsFunc(earlier, func(e command.Lockout) bool { return e.Name() == l.Name() && e.Time.After(lost.Time) }) {
		l.Time, l.Kept = lost.Time, slices.Compact(slices.Sorted(slices.Values(slices.Concat(l.Kept, lost.Kept))))
	}
}

// maxNamedSessions is the number of sessions that a lockout's warning names.
const maxNamedSessions = 10

// sessionsWarning describes the sessions that were created at the given nodes, or returns "" if there are
// none. A lockout does not destroy them. Their clients may run on other hosts and renew them at another
// node, and a client that is cut off relies on its locks until its session's TTL has passed.
func (lo *Lockouts) sessionsWarning(nodes []command.Member) (string, error) {
	view, err := lo.state.View()
	if err != nil {
		return "", err
	}
	defer view.Close()
	var ids []string
	lasting := 0
	err = view.Sessions(func(s command.Session) bool {
		if slices.ContainsFunc(nodes, func(m command.Member) bool { return m.Name == s.Node }) {
			ids = append(ids, s.ID)
			if s.Lifetime() == 0 {
				lasting++
			}
		}
		return true
	})
	if err != nil || len(ids) == 0 {
		return "", err
	}
	named := strings.Join(ids[:min(len(ids), maxNamedSessions)], ", ")
	if len(ids) > maxNamedSessions {
		named += " and others that 'holdfast session list' shows"
	}
	return fmt.Sprintf("The lockout does not end the sessions of the removed nodes, or release their locks (%d in all, and %d without a TTL, which never expire). "+
		"Once their clients have stopped, end each with 'holdfast session destroy ID': %s.", len(ids), lasting, named), nil
}

// WithEdges returns the members followed by the edges, which it describes as members with the role
// command.RoleEdge. Lockouts and revocations treat both alike.
func WithEdges(members []command.Member, edges []core.StoredEdge) []command.Member {
	nodes := slices.Clone(members)
	for _, e := range edges {
		nodes = append(nodes, command.Member{ID: e.ID, Name: e.Name, Site: e.Site, Role: command.RoleEdge})
	}
	return nodes
}

// planLockout returns the lockout for a request, and the members and edges to remove.
func planLockout(
	r command.LockoutRequest, home string, nodes []command.Member, earlier []command.Lockout, now time.Time,
) (l command.Lockout, targets []command.Member, err error) {
	l = command.Lockout{Site: r.Site, Node: r.Node, Time: now.UTC()}
	for _, m := range nodes {
		named := r.Node != "" && (m.Name == r.Node || m.ID == r.Node)
		if named && (r.Site == "" || r.Site == m.Site) {
			l.Site, l.Node = m.Site, m.Name
		}
	}
	for _, e := range earlier {
		if l.Site == "" && (e.Node == r.Node || slices.Contains(e.Removed, r.Node)) { // the request repeats an earlier lockout
			l.Site, l.Node = e.Site, e.Node
		}
		if !l.Time.After(e.Time) {
			l.Time = e.Time.Add(time.Nanosecond)
		}
	}

	repeated := slices.IndexFunc(earlier, func(e command.Lockout) bool { return e.Name() == l.Name() })
	if repeated >= 0 {
		l.Removed = slices.Clone(earlier[repeated].Removed)
		l.ExposedCAs = earlier[repeated].ExposedCAs
	}
	for _, m := range nodes {
		switch {
		case m.Site != l.Site:
		case l.Node != "" && m.Name != l.Node:
			l.Kept = append(l.Kept, m.ID)
		default:
			targets = append(targets, m)
			if !slices.Contains(l.Removed, m.ID) {
				l.Removed = append(l.Removed, m.ID)
			}
		}
	}

	switch {
	case len(targets) > 0 && r.Node != l.Node && !slices.ContainsFunc(targets, func(m command.Member) bool { return m.ID == r.Node }):
		err = command.ErrNoTarget.With("%s is locked out already, and %s has joined since: to lock out that node too, give its ID", r.Node, targets[0].ID)
	case l.Node == "" && l.Site == home:
		err = command.ErrNoTarget.With("%s is the home site: lock out single nodes, or promote another site first", home)
	case l.Site == "" || (len(targets) == 0 && repeated < 0 && !r.Force):
		err = command.ErrNoTarget.With("no member or edge matches %q: to lock out a former node, name its site and force the lockout", cmp.Or(r.Node, r.Site))
	}
	return l, targets, err
}

// holdsSecret reports whether a member probably has the current cluster secret.
func (lo *Lockouts) holdsSecret(m command.Member) bool {
	onlyLearns, _ := lo.peers.certificateOf(m.ID)
	return onlyLearns != (oldSecret{}) && (m.Role.MayVote() || onlyLearns == false)
}

// lockoutLimits returns messages for the operator about how the host could regain access despite
// the lockout. The gaps result describes the ways that are known or likely to work. The warnings
// result describes the ways that might work.
func (lo *Lockouts) lockoutLimits(l command.Lockout, targets []command.Member, cluster command.Cluster, tlsSetting string) (gaps, warnings []string) {
	tlsRequired := tlsSetting == command.TLSRequired
	switch {
	case tlsRequired:
	case lo.Cfg.MayVote != nil && tlsSetting != command.TLSOptional: // MayVote is set if this node has TLS
		gaps = append(gaps, "TLS between nodes is not required yet. It becomes required a few seconds after all members have connected with TLS. "+
			"Repeat the lockout when 'holdfast operator tls' shows that it is. Until then, block the host's address with --allow-nodes or a firewall.")
	default:
		gaps = append(gaps, "The cluster does not require TLS between nodes, so the host can join again under any name. "+
			"Block its address with --allow-nodes or a firewall, and enable TLS on all nodes.")
	}

	if !lo.Cfg.OwnCA {
		if tlsRequired {
			warnings = append(warnings, "Certificates that become valid after the lockout are accepted. Revoke the host's access to your CA.")
		}
		return gaps, warnings
	}

	const replaceSecret = "Replace the secret on all other nodes, without keeping the old one."
	unknown, edges := len(targets) == 0 && len(l.ExposedCAs) == 0, false
	if slices.ContainsFunc(lo.Cfg.TrustedCAs(), l.Exposes) && !slices.ContainsFunc(targets, lo.holdsSecret) {
		gaps = append(gaps, fmt.Sprintf("%s held a cluster secret that is still trusted, so it can issue itself new certificates. %s", l.Name(), replaceSecret))
	}
	// A host that is no longer a member may have been a voter. The cluster cannot tell, because it
	// keeps no record of the roles of former members, or of which site was its first home.
	if len(l.Removed) == 0 && (l.Site == cluster.HomeSite || cluster.Epoch > 1) {
		unknown = false
		gaps = append(gaps, fmt.Sprintf("%s is not a member and may have been a voter, so it may hold the cluster secret and issue itself new certificates. %s "+
			"If you have done so since the host was lost, or it never had the secret, no further action is needed.", l.Name(), replaceSecret))
	}

	for _, m := range targets {
		switch onlyLearns, seen := lo.peers.certificateOf(m.ID); {
		case onlyLearns == (oldSecret{}):
			warnings = append(warnings, fmt.Sprintf("%s has not connected since the cluster secret was replaced. If the host was given the new secret, replace it again.",
				m.Name))
		case lo.holdsSecret(m):
			gaps = append(gaps, fmt.Sprintf("%s had a voter's certificate, so it probably holds the cluster secret and can issue itself new certificates. %s",
				m.Name, replaceSecret))
		case m.Role == command.RoleEdge:
			edges = true
		case !seen:
			unknown = true
		}
	}

	if unknown {
		warnings = append(warnings,
			"The leader cannot tell whether the host held the cluster secret. If it did, it can issue itself new certificates. "+replaceSecret)
	}
	if edges && !unknown {
		warnings = append(warnings, "An edge that enrolled with a join token does not have the cluster secret. If the host was given the secret, replace it on all other nodes, without keeping the old one.")
	}
	if len(l.Kept) > 0 && l.Site != lo.Cfg.Self.Site { // the home site cannot be locked out
		warnings = append(warnings, "If the host's join token was reusable and still valid after the theft, it may have been used to impersonate "+
			"the site's other nodes. In that case, lock out the whole site.")
	}
	return gaps, warnings
}

// expiredTokenRetention is how long the record of an expired join token is kept. It covers clock differences between
// the nodes that accept tokens.
const expiredTokenRetention = 24 * time.Hour

// revokedTokenRetention is how long the record of a revoked join token is kept after the token has
// expired. It outlasts the certificates issued for the token, whatever their lifetime is.
const revokedTokenRetention = command.MaxCertificateLifetime + expiredTokenRetention

// storeJoinToken merges t into the token's record, and deletes the records of tokens that have long expired.
func (lo *Lockouts) storeJoinToken(ctx context.Context, t command.JoinTokenRecord, tokens []command.JoinTokenRecord, edges []core.StoredEdge) error {
	var changes []command.SettingChange
	record := t
	record.Revoked, record.Kept = false, nil // set below
	for _, old := range tokens {
		retention := expiredTokenRetention
		if old.Revoked {
			retention = revokedTokenRetention
		}
		if old.ID == t.ID {
			record = old
		} else if lo.Cfg.Clock.Wall().Sub(old.Expires) > retention {
			changes = append(changes, command.SettingChange{Name: command.SettingsOfJoinTokens + old.ID, Delete: true})
		}
	}

	if t.UsedBy != "" {
		switch {
		case record.Revoked || t.Revoked:
			return command.ErrWrongCertificate.With("join token %s was revoked", t.ID)
		case record.UsedBy != "" && (record.UsedBy != t.UsedBy || record.UsedKey != t.UsedKey):
			return command.ErrWrongCertificate.With("join token %s is single-use and was already used by %s", t.ID, record.UsedBy)
		}
		record.UsedBy, record.UsedKey = t.UsedBy, t.UsedKey
	}

	if t.Revoked && !record.Revoked {
		record.Revoked = true
		for _, m := range WithEdges(lo.state.Members(), edges) {
			if m.Site == record.Site {
				record.Kept = append(record.Kept, m.ID)
			}
		}
	}
	if t.Expires.After(record.Expires) {
		record.Expires = t.Expires
	}

	value, err := json.Marshal(record)
	if err != nil {
		return err
	}
	if err := lo.changeSettings(ctx, append(changes, command.SettingChange{Name: command.SettingsOfJoinTokens + t.ID, Value: value})...); err != nil {
		return err
	}

	switch {
	case t.Revoked:
		lo.Log.Info("revoked a join token", "id", t.ID, "site", record.Site)
	case t.UsedBy != "":
		lo.Log.Info("a node has used a join token", "id", t.ID, "site", record.Site, "node", t.UsedBy)
	default:
		lo.Log.Info("recorded a join token", "id", t.ID, "site", record.Site, "expires", record.Expires.Format(time.RFC3339))
	}
	return nil
}
