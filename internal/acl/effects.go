package acl

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// Effects adds the effects of c to p. They name tokens, so the caller must be allowed to read ACLs.
func (r *Resolver) Effects(v command.View, c *command.SettingsChange, p *command.Plan) (err error) {
	for _, hazard := range r.hazards(v, c) {
		p.Add(command.Effect{Kind: command.EffectExpose, Summary: hazard})
	}
	w := review{resolver: r, before: v, after: changedRecords{v, c.Changes}}
	mayDemote := false
	for _, change := range c.Changes {
		switch name := change.Name; {
		case strings.HasPrefix(name, spaceTokens):
			hash := name[len(spaceTokens):]
			mayDemote = mayDemote || managesACLs(w.grantsOf(v, hash))
			err = cmp.Or(err, w.noteLostSites(p, hash))
		case strings.HasPrefix(name, spaceMethods):
			w.noteReplacedTrust(p, name)
		case strings.HasPrefix(name, spacePolicies), strings.HasPrefix(name, spaceRoles):
			for _, t := range w.holders(name) {
				mayDemote = mayDemote || managesACLs(w.grantsOf(v, t.Secret))
				if change.Delete {
					p.Note(command.EffectLockOut, "tokens lose the permissions of the deleted policy or role", t.Accessor)
				}
			}
		}
	}
	if mayDemote {
		w.noteLastManagers(p)
	}
	return err
}

// EffectsOfDeletedMethod is like Effects for the deletion of an auth method, which takes several changes.
func (r *Resolver) EffectsOfDeletedMethod(v command.View, name string, p *command.Plan) error {
	tokens, err := r.unexpiredTokens(v)
	for _, t := range tokens {
		if t.AuthMethod == name {
			p.Note(command.EffectLockOut, "the tokens of the auth method's logins are deleted", t.Accessor)
		}
	}
	return err
}

func (r *Resolver) unexpiredTokens(records Records) ([]*Token, error) {
	all, err := Tokens(records)
	return slices.DeleteFunc(all, func(t *Token) bool { return (&Identity{Token: t}).Expired(r.Time()) }), err
}

// noteLastManagers notes the tokens that manage ACLs, if none does after the change.
func (w *review) noteLastManagers(p *command.Plan) {
	var lost command.Plan
	tokens, _ := w.resolver.unexpiredTokens(w.before) // as in hazards
	for _, t := range tokens {
		if managesACLs(w.grantsOf(w.after, t.Secret)) {
			return
		}
		if managesACLs(w.grantsOf(w.before, t.Secret)) {
			lost.Note(command.EffectLockOut, "the cluster loses its last token that can manage ACLs", t.Accessor)
		}
	}
	p.Merge(lost)
}

// noteLostSites notes the sites at which an updated token stops being valid.
func (w *review) noteLostSites(p *command.Plan, hash string) error {
	was, wasErr := TokenBySecret(w.before, hash)
	is, isErr := TokenBySecret(w.after, hash)
	if updated := wasErr == nil && isErr == nil; !updated || slices.Equal(was.Sites, is.Sites) {
		return nil
	}
	if len(was.Sites) == 0 && !managesACLs(w.grantsOf(w.before, hash)) { // Binding a token states that it stops working elsewhere.
		return nil
	}
	sites, err := edgeinfo.RemoteSites(w.before)
	labels, labelsErr := command.ReadSiteLabels(w.before)
	for _, site := range append(sites.Names(), w.before.Cluster().HomeSite) {
		if was.ValidAt(site, labels[site]) && !is.ValidAt(site, labels[site]) {
			p.Note(command.EffectLockOut, "the token stops working at sites that accept it now", site)
		}
	}
	return cmp.Or(err, labelsErr)
}

// trust holds the fields of an auth method's configuration that decide whose JWTs it accepts.
type trust struct {
	BoundIssuer, OIDCDiscoveryURL, JWKSURL string
	BoundAudiences                         []string
	AllowAnyAudience                       bool
}

// noteReplacedTrust notes that the auth method in the named setting drops or replaces its issuer or its audiences.
func (w *review) noteReplacedTrust(p *command.Plan, setting string) {
	read := func(r Records) (t trust) {
		var m AuthMethod
		_ = load(r, setting, &m, &m.Revisions) // a new method has no earlier version
		_ = json.Unmarshal(m.Config, &t)
		return t
	}
	exceeds := func(a, b []string) bool {
		return slices.ContainsFunc(a, func(s string) bool { return !slices.Contains(b, s) })
	}
	was, is := read(w.before), read(w.after)
	var field string
	switch {
	case was.BoundIssuer != "" && is.BoundIssuer != was.BoundIssuer:
		field = "BoundIssuer"
	case was.OIDCDiscoveryURL != "" && is.OIDCDiscoveryURL != was.OIDCDiscoveryURL:
		field = "OIDCDiscoveryURL"
	case was.JWKSURL != "" && is.JWKSURL != was.JWKSURL:
		field = "JWKSURL"
	case exceeds(was.BoundAudiences, is.BoundAudiences) && (is.AllowAnyAudience || exceeds(is.BoundAudiences, was.BoundAudiences)):
		field = "BoundAudiences"
	default:
		return
	}
	p.Add(command.Effect{
		Kind:    command.EffectExpose,
		Summary: field + " is removed or replaced, so other workloads may get the access that the binding rules give",
	})
}
