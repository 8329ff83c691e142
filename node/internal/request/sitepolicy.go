package request

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// applySitePolicy returns command.ErrForbidden if a site's policy forbids a request.
func (az *Authorizer) applySitePolicy(p *command.SitePolicy, f *provenance.Forwarded) error {
	var what string
	switch {
	case f.Action == provenance.ActionJournal, f.Action == provenance.ActionRenew && !p.ReadOnly:
		return nil // neither changes data
	case f.Action == provenance.ActionOperate:
		what = "change the cluster's members"
	case az.givesUpOwnLock(f.Site, f.Command):
		return nil // otherwise a lock from before the policy would block the other sites
	case p.ReadOnly:
		what = "change anything"
	default:
		v, err := az.guard.View()
		if err != nil {
			return err
		}
		defer v.Close()
		if what, err = (&sitePolicyCheck{p, f.Site, v}).forbids(f.Command); what == "" || err != nil {
			return err
		}
	}
	if p.Site == "" { // see forWrites
		return command.ErrForbidden.With("site %s may not %s, because its writes were limited before a recovery lost security changes; %s",
			f.Site, what, command.LostSecurityRemedy)
	}
	az.Log.Warn("a site policy has rejected a request", "policy", p.Site, "site", f.Site, "node", f.Node)
	return command.ErrForbidden.With("site %s may not %s, because of the site policy %q (%s); send the request to the home site",
		f.Site, what, p.Site, p.Describe(f.Site))
}

// givesUpOwnLock reports whether c only releases a queued lock or leaves its queue, for a session of the site.
func (az *Authorizer) givesUpOwnLock(site string, c command.Command) bool {
	var key, id string
	switch c := c.(type) {
	case *command.Unlock:
		key, id = c.Key, c.Session
	case *command.Withdraw:
		key, id = c.Key, c.Session
	default:
		return false
	}
	v, err := az.guard.View()
	if err != nil {
		return false
	}
	defer v.Close()
	session, err := v.Session(id)
	if err != nil {
		return false
	}
	what, err := (&sitePolicyCheck{site: site, state: v}).forbidsNode(session.Node, "use")
	only := what == "" && err == nil
	if only && c.Kind() == command.KindUnlock { // it also ends the session's other locks
		err = v.Locks("", func(held, holder string) bool {
			only = holder != id || held == key
			return only && holder <= id // locks are sorted by session ID
		})
	}
	return only && err == nil
}

// sitePolicyCheck applies a policy with write prefixes to the commands of one site.
type sitePolicyCheck struct {
	policy *command.SitePolicy
	site   string
	state  command.View
}

// forbids describes the action of c that violates the policy, or returns "" if the policy allows c.
func (s *sitePolicyCheck) forbids(c command.Command) (what string, err error) {
	for key, writes := range command.NamedKeys(c) {
		if writes && !s.policy.AllowsPrefix(s.site, key) {
			return fmt.Sprintf("change %q", key), nil
		}
	}
	switch t := command.TraitsOf(c); t.Right {
	case command.RightKeys:
		return s.forbidsMirror(t.Mirror)
	case command.RightCreateSession:
		return s.forbidsNode(t.CreatesSession.Node, "create")
	case command.RightEndSession:
		return s.forbidsDestroy(t.EndsSession)
	case command.RightMirror:
		m := &t.SetsMirror.Mirror
		if m.Forward || (!t.SetsMirror.Release && !s.policy.AllowsPrefix(s.site, m.Prefix)) {
			return fmt.Sprintf("set up this mirror of %q", m.Prefix), nil
		}
		return s.forbidsMirror(m.ID)
	}
	return "change the cluster's settings, tokens or jobs, or restore it", nil
}

// forbidsNode restricts a site to the sessions of its own members and edges. Its result is like
// that of forbids.
func (s *sitePolicyCheck) forbidsNode(node, verb string) (string, error) {
	members, err := s.state.Members()
	if err != nil || slices.ContainsFunc(members, func(m command.Member) bool { return m.Name == node && m.Site == s.site }) {
		return "", err
	}
	if own, err := isEdgeOf(s.state, node, s.site); own || err != nil {
		return "", err
	}
	return fmt.Sprintf("%s a session of %q, which is not one of its nodes", verb, node), nil
}

// forbidsDestroy checks the destruction of a session. It also checks the session's locks, because
// destroying the session releases or deletes those keys.
func (s *sitePolicyCheck) forbidsDestroy(id string) (what string, err error) {
	session, err := s.state.Session(id)
	if errors.Is(err, command.ErrSessionNotFound) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	if what, err = s.forbidsNode(session.Node, "destroy"); what != "" || err != nil {
		return what, err
	}
	err = s.state.Locks("", func(key, holder string) bool {
		if holder == id && !s.policy.AllowsPrefix(s.site, key) {
			what = "destroy a session that holds a lock outside its prefixes"
		}
		return what == "" && holder <= id // locks are sorted by session ID
	})
	return what, err
}

// forbidsMirror restricts a site to the mirrors within its prefixes. An empty or unknown ID is allowed.
func (s *sitePolicyCheck) forbidsMirror(id string) (string, error) {
	if id == "" {
		return "", nil
	}
	setting, _, err := s.state.Setting(command.SettingMirrors)
	mirrors, invalid := command.DecodeMirrors(setting)
	if slices.ContainsFunc(mirrors, func(m command.Mirror) bool { return m.ID == id && !s.policy.AllowsPrefix(s.site, m.Prefix) }) {
		return "change the mirror " + id, nil
	}
	return "", cmp.Or(err, invalid)
}
