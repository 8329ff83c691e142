package security

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// authorization is one permission check in POST /v1/internal/acl/authorize. The client sets
// Resource, Access and Segment, and the server fills in the result.
type authorization struct {
	Resource, Access, Segment string
	Allow                     bool
	// Why is the ACL rule that decided the result.
	Why string `json:",omitempty"`
	// Partly is set if a prefix is denied as a whole, but some names under it are allowed.
	Partly bool `json:",omitempty"`
	// CopyTo, in the first check, is the prefix to which Segment is about to be copied. ExposedTo then names
	// a reader that is denied a key, but may read its copy. In the first check, it means that this is possible.
	CopyTo    *string `json:",omitempty"`
	ExposedTo string  `json:",omitempty"`
	// Examples has a key for each rule that could affect a copy. It needs acl:read, and a request without keys.
	Examples []string `json:",omitempty"`
	// Mirror is the ID of a mirror that blocks the write although the token allows it.
	Mirror string `json:",omitempty"`
	// Site is the site at which the result holds, if the token uses {site} or the request has named one.
	Site string `json:",omitempty"`
}

// identityAtAskedSite returns the identity that a token has at the site in the site parameter, and
// whether it is valid there. site is this node's if there is no such parameter and the token uses {site}.
func (s *Service) identityAtAskedSite(x *http.Exchange, who *acl.Identity) (at *acl.Identity, site string, valid bool, err error) {
	site, here := x.Query.Get(http.ParamSite), s.api.Status().Site
	switch {
	case !x.Query.Has(http.ParamSite) && who.DependsOnSite():
		return who, here, true, nil
	case !x.Query.Has(http.ParamSite):
		return who, "", true, nil
	case !siterules.NamePattern.MatchString(site):
		return nil, "", false, http.BadRequest(fmt.Sprintf("Invalid site: %.80q is not the name of a site", site))
	case site != here: // an edge has its policies with its own site filled in
		if err := s.api.NotOnEdge("checking a token at another site"); err != nil {
			return nil, "", false, err
		}
	}
	if at, err = who.At(site); err == nil {
		valid, err = s.api.IsValidAt(x.Context(), who.Token, site)
	}
	return at, site, valid, err
}

// authorizeAll serves POST /v1/internal/acl/authorize. It checks a list of permissions against the
// request's token, or against the token named by the accessor parameter.
func (s *Service) authorizeAll(x *http.Exchange) error {
	var asked []authorization
	if err := decodeACLBody(x, "Authorization request", &asked); err != nil {
		return err
	}
	if err := s.findExposures(x, asked); err != nil {
		return err
	}

	who, callerRoot := x.Identity(), ""
	if accessor := strings.ToLower(x.Query.Get(http.ParamAccessor)); accessor != "" && accessor != who.Accessor {
		var err error
		if accessor == acl.Anonymous { // Any client could ask the same by omitting its token.
			callerRoot = who.Root
		} else {
			err = cmp.Or(x.Need(acl.Read, acl.ACL, ""), s.api.NotOnEdge("checking another token"))
		}
		if err == nil {
			_, err = x.Store.Read(x.Context(), command.ReadOptions{}, func(v command.View) (err error) {
				who, err = s.api.Tokens().ByAccessor(v, accessor)
				return notFound("token", err)
			})
		}
		if err != nil {
			return err
		}
	}

	own := who == x.Identity()
	who, site, valid, err := s.identityAtAskedSite(x, who)
	if err != nil {
		return err
	}

	// The mirrors are optional information, so a failure to read them is ignored.
	mirrors, _ := command.ReadWith(x.Context(), s.api.Unguarded(), command.ReadStale, remotecopy.Mirrors)

	for i := range asked {
		a := &asked[i]
		r, prefix, known := acl.ResourceNamed(a.Resource)
		access, ok := acl.AccessNamed(a.Access)
		if !ok {
			return http.BadRequest(fmt.Sprintf("Invalid access %q: must be read, list or write", a.Access))
		}
		if !known && !acl.IsConsulOnly(a.Resource) {
			return http.BadRequest(fmt.Sprintf("Invalid resource %q: must be key, key_prefix, session, agent, operator or acl", a.Resource))
		}

		a.Site = site
		if !valid {
			a.Allow, a.Why = false, "the token is not valid at site "+site
			continue
		}
		if !known {
			// The resource exists only in Consul, so access is denied.
			continue
		}

		if r == acl.Key {
			// Leading slashes are ignored, as in all other requests.
			a.Segment = callerRoot + strings.TrimLeft(a.Segment, "/")
		}
		if root := who.Root; root != "" {
			switch {
			case r == acl.Key && own:
				// The token's keys are relative to its root, as in its other requests.
				a.Segment = root + a.Segment
			case r == acl.Key && !strings.HasPrefix(a.Segment, root), !acl.AllowedWithRoot(access, r):
				a.Why = "the token is restricted to the prefix " + root
				continue
			}
		}

		d := who.Decide(access, r, a.Segment)
		if prefix {
			d = who.DecideTree(access, r, a.Segment)
			_, uniform := who.Uniform(access, r, a.Segment)
			a.Partly = !uniform
		}
		a.Allow = d.Allowed
		if d.Rule != nil {
			a.Why = d.Rule.String()
		}
		if a.Allow && r == acl.Key && access == acl.Write {
			a.Mirror = mirrorOver(mirrors, a.Segment, prefix)
		}
	}
	return x.ReplyValue(http.OrNone(asked))
}

// mirrorOver returns the ID of a mirror that owns the given key, or "" if there is none. If prefix
// is true, name is a key prefix, and a mirror that owns any key under it counts.
func mirrorOver(all []remotecopy.Owned, name string, prefix bool) string {
	for _, m := range all {
		if m.Contains(name) || (prefix && m.Overlaps(command.Scope{Prefix: name})) {
			return m.ID
		}
	}
	return ""
}
