package membership

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// readmissionChange is the request of MethodReadmission. Exactly one field is set.
type readmissionChange struct {
	Readmit *command.ReadmissionRequest `json:"readmit,omitempty"`
	Cancel  string                      `json:"cancel,omitempty"`
	Expired *command.ExpiredNode        `json:"expired,omitempty"`
	Renewed string                      `json:"renewed,omitempty"`
}

// Readmit lets a learner or an edge, or all those of a site, renew an expired certificate for a
// limited time. It returns command.ErrNoTarget if the request matches no such node.
func (lo *Lockouts) Readmit(ctx context.Context, r command.ReadmissionRequest) (command.Readmission, error) {
	return lo.askReadmission(ctx, readmissionChange{Readmit: &r})
}

// CancelReadmission deletes the readmission of a node, or all those at a site. Certificates that were
// renewed meanwhile stay valid.
func (lo *Lockouts) CancelReadmission(ctx context.Context, name string) error {
	_, err := lo.askReadmission(ctx, readmissionChange{Cancel: name})
	return err
}

// CheckReadmitted reports whether a node may renew its expired certificate. If it may not, the leader
// records that it is waiting. The error is command.ErrWrongCertificate if the node cannot be readmitted.
func (lo *Lockouts) CheckReadmitted(ctx context.Context, e command.ExpiredNode) (bool, error) {
	r, err := lo.askReadmission(ctx, readmissionChange{Expired: &e})
	return err == nil && r.Site != "", err
}

// ForgetExpired deletes the record that the node with the given name is waiting for a readmission.
func (lo *Lockouts) ForgetExpired(ctx context.Context, name string) error {
	_, err := lo.askReadmission(ctx, readmissionChange{Renewed: name})
	return err
}

func (lo *Lockouts) askReadmission(ctx context.Context, c readmissionChange) (command.Readmission, error) {
	return lo.router.AskLeader(ctx, peerproto.MethodReadmission, c, lo.changeReadmission)
}

// AnswerReadmission serves MethodReadmission, which only voters and spares may send.
func (lo *Lockouts) AnswerReadmission(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	if !lo.mayVote(from) {
		return nil, command.ErrNoTarget.With("%s is a learner: send requests about readmissions to a voter", from.Name)
	}
	return core.AnswerWith(ctx, req, lo.changeReadmission)
}

// changeReadmission applies a readmissionChange on the leader. It holds the membership lock, so that it
// sees every lockout and removal that has been acknowledged.
func (lo *Lockouts) changeReadmission(ctx context.Context, c readmissionChange) (result command.Readmission, err error) {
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
	stored, storedErr := command.StoredReadmissions(view)
	expired := stored.Waiting
	if c.Expired != nil {
		expired = []command.ExpiredNode{*c.Expired}
	}
	nodes, nodesErr := readmissibleNodes(view, expired)
	members, membersErr := view.Members()
	locked, _ := command.Lockouts(view) // they only explain a rejection
	view.Close()
	if err := cmp.Or(storedErr, nodesErr, membersErr); err != nil {
		return result, err
	}
	switch {
	case c.Readmit != nil:
		return lo.readmit(ctx, *c.Readmit, stored, nodes, members, locked)
	case c.Expired != nil:
		return lo.checkReadmitted(ctx, *c.Expired, stored, nodes)
	case c.Renewed != "":
		return result, lo.changeSettings(ctx, command.SettingChange{Name: command.SettingsOfExpiredNodes + c.Renewed, Delete: true})
	}
	return result, lo.cancelReadmissions(ctx, c.Cancel, stored.Readmitted)
}

// cancelReadmissions deletes the readmission of a node, or all those at a site.
func (lo *Lockouts) cancelReadmissions(ctx context.Context, name string, stored []command.Readmission) error {
	var changes []command.SettingChange
	for _, r := range stored {
		if r.Name() == name || r.Site == name {
			changes = append(changes, command.SettingChange{Name: command.ReadmissionSetting(r.Name()), Delete: true})
		}
	}
	if len(changes) == 0 {
		return command.ErrNoTarget.With("there is no readmission named %q", name)
	}
	for some := range slices.Chunk(changes, maxReadmissionChanges) {
		if err := lo.changeSettings(ctx, some...); err != nil {
			return err
		}
	}
	return nil
}

// readmissibleNodes returns the cluster's learners and edges, and those of the expired nodes that are
// no longer members but may join again.
func readmissibleNodes(v command.View, expired []command.ExpiredNode) ([]command.Member, error) {
	members, membersErr := v.Members()
	edges, edgesErr := core.ReadStoredEdges(v)
	if err := cmp.Or(membersErr, edgesErr); err != nil {
		return nil, err
	}
	nodes := WithEdges(members, edges)
	for _, e := range expired {
		if slices.ContainsFunc(nodes, func(m command.Member) bool { return m.ID == e.ID }) {
			continue
		}
		if ok, err := e.Readmissible(v); err != nil {
			return nil, err
		} else if ok {
			nodes = append(nodes, command.Member{ID: e.ID, Name: command.NameOfID(e.ID), Site: e.Site, Role: command.RoleLearner})
		}
	}
	return slices.DeleteFunc(nodes, func(m command.Member) bool { return m.Role.MayVote() }), nil
}

// readmit records a readmission, and deletes the records that have become obsolete. nodes is the
// result of readmissibleNodes.
func (lo *Lockouts) readmit(
	ctx context.Context, request command.ReadmissionRequest, stored command.Readmissions, nodes, members []command.Member, locked []command.Lockout,
) (r command.Readmission, err error) {
	i := slices.IndexFunc(nodes, func(m command.Member) bool {
		atSite := request.Site == "" || request.Site == m.Site
		return atSite && (request.Node == "" || request.Node == m.Name || request.Node == m.ID)
	})
	ttl, _ := request.Lifetime() // the API has validated it
	switch {
	case !lo.Cfg.OwnCA:
		return r, command.ErrNoTarget.With(
			"the cluster does not issue certificates, because it does not run with --tls auto: with --tls files, replace the node's certificate files").
			Because(command.ReasonNoCA)
	case i < 0:
		return r, explainNoReadmission(request, slices.Concat(nodes, members), locked)
	}
	now := time.Now() // the clock by which certificates expire
	r = command.Readmission{Site: nodes[i].Site, Until: now.Add(ttl).UTC().Truncate(time.Second)}
	if request.Node != "" {
		r.Node = nodes[i].Name
	}
	changes := []command.SettingChange{{Name: command.ReadmissionSetting(r.Name()), Value: bytesutil.MustJSON(r)}}
	for _, old := range stored.Readmitted {
		if old.Name() != r.Name() && now.After(old.Until) {
			changes = append(changes, command.SettingChange{Name: command.ReadmissionSetting(old.Name()), Delete: true})
		}
	}
	for _, e := range stored.Waiting {
		if !slices.ContainsFunc(nodes, func(m command.Member) bool { return m.ID == e.ID }) {
			changes = append(changes, command.SettingChange{Name: command.SettingsOfExpiredNodes + e.Name, Delete: true})
		}
	}
	if err := lo.changeSettings(ctx, changes[:min(len(changes), maxReadmissionChanges)]...); err != nil {
		return r, err
	}
	lo.Log.Info("readmitted a node or site", "name", r.Name(), "until", r.Until.Format(time.RFC3339))
	return r, nil
}

// explainNoReadmission returns the error for a request that matches no learner or edge among the known nodes.
func explainNoReadmission(r command.ReadmissionRequest, known []command.Member, locked []command.Lockout) error {
	i := slices.IndexFunc(known, func(m command.Member) bool {
		return r.Node == m.Name || r.Node == m.ID || (r.Node == "" && r.Site == m.Site)
	})
	j := slices.IndexFunc(locked, func(l command.Lockout) bool {
		named := slices.ContainsFunc(l.Removed, func(id string) bool { return r.Node == id || r.Node == command.NameOfID(id) })
		atSite := r.Site == "" || r.Site == l.Site
		return atSite && (r.Node == "" || r.Node == l.Node || named)
	})
	switch {
	case i < 0 && j >= 0:
		return command.ErrNoTarget.With("%s was locked out at %s, so it cannot be readmitted: if you control the host, start it with an empty data directory and a new join token",
			locked[j].Name(), locked[j].Time.Format(time.RFC3339))
	case i < 0:
		return command.ErrNoTarget.With("no learner or edge matches %q: check the name with 'holdfast nodes'; a node that is no longer listed needs a new join token",
			cmp.Or(r.Node, r.Site))
	case known[i].Role.MayVote():
		return command.ErrNoTarget.With("%s at site %s is a voter or a spare, which cannot be readmitted: it renews its own certificate if it has the cluster secret, and otherwise needs a new join token",
			known[i].Name, known[i].Site)
	}
	return command.ErrNoTarget.With("%s is at site %s, not at %s", known[i].Name, known[i].Site, r.Site)
}

// maxReadmissionChanges limits the settings that one readmission changes. The next one deletes the
// remaining obsolete records.
const maxReadmissionChanges = 32

// checkReadmitted returns the readmission that covers e. If there is none, it records that e is waiting,
// and returns the zero value.
func (lo *Lockouts) checkReadmitted(
	ctx context.Context, e command.ExpiredNode, stored command.Readmissions, nodes []command.Member,
) (r command.Readmission, err error) {
	i := slices.IndexFunc(nodes, func(m command.Member) bool { return m.ID == e.ID && m.Site == e.Site })
	if i < 0 {
		return r, command.ErrWrongCertificate.With("the certificate of %s has expired, and the cluster has no such learner or edge: start the node with a new --join-token",
			e.ID)
	}
	e.Name, e.Since = nodes[i].Name, time.Now().UTC().Truncate(time.Second)
	setting := command.SettingsOfExpiredNodes + e.Name
	for _, r := range stored.Readmitted {
		if r.Covers(e, time.Now()) {
			// The write also confirms that this node still leads, and so knows of any cancellation.
			if err = lo.changeSettings(ctx, command.SettingChange{Name: setting, Delete: true}); err == nil {
				lo.Log.Info("a readmitted node is renewing its expired certificate", "node", e.Name, "site", e.Site, "address", e.Address)
			}
			return r, err
		}
	}
	if slices.ContainsFunc(stored.Waiting, func(w command.ExpiredNode) bool { return w.ID == e.ID }) {
		return r, nil
	}
	if err = lo.changeSettings(ctx, command.SettingChange{Name: setting, Value: bytesutil.MustJSON(e)}); err == nil {
		lo.Log.Warn("a node's certificate has expired; readmit it with holdfast operator readmit", "node", e.Name, "site", e.Site, "address", e.Address)
	}
	return r, err
}
