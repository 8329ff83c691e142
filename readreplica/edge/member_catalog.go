package edge

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/subset"
)

// This file decides which settings and sessions a site gets. Whatever it does not name never leaves
// the members.

// concernsEdges reports whether a change of a setting may change the catalog of any site.
func concernsEdges(name string) bool {
	ofTokens := strings.HasPrefix(name, command.SettingsOfTokens) && !strings.HasPrefix(name, command.SettingsOfUses)
	return ofTokens || strings.HasPrefix(name, command.SettingsOfSites) || name == command.SettingTLS
}

// rebuild computes the subset and the catalog of every site that has edges, and wakes those for
// which either has changed. since is passed to trackPrefixes.
func (x *index) rebuild(v MemberView, since uint64) (err error) {
	if x.policies, err = command.ReadSitePolicies(v); err != nil {
		return err
	}
	if x.members, err = v.Members(); err != nil {
		return err
	}
	x.home = v.Cluster().HomeSite
	common, own, siteOfEdge, err := readEntries(v, x.members)
	if err != nil {
		return err
	}
	base := (*subset.Catalog)(nil).With(subset.CatalogDiff{Put: common})
	old := x.sites
	x.sites, x.siteOfEdge, x.siteOfSession = map[string]*site{}, map[string]*site{}, map[string]*site{}
	for edge, name := range siteOfEdge {
		s := x.sites[name]
		if s == nil {
			if s = old[name]; s == nil {
				s = &site{}
			}
			x.sites[name] = s
			x.fill(s, name, base, own[name])
		}
		x.siteOfEdge[edge] = s
	}
	for name, s := range old {
		if x.sites[name] == nil {
			s.changed.Notify()
		}
	}
	x.trackPrefixes(since)
	return nil
}

// policyOf returns the policy that applies to a site, or nil. The home site has none.
func (x *index) policyOf(site string) *command.SitePolicy {
	if site == x.home {
		return nil
	}
	return x.policies.For(site)
}

// fill sets a site's subset and catalog from its policy, the entries for all sites, and its own.
func (x *index) fill(s *site, name string, base *subset.Catalog, own []subset.Entry) {
	policy := x.policyOf(name)
	s.subset = policy.Subset(name)
	own = append(own, subset.Entry{Name: subset.EntrySubset, Value: bytesutil.MustJSON(s.subset)})
	if policy != nil {
		own = append(own, subset.Entry{Name: subset.EntryOfSetting + command.SettingsOfSitePolicies + policy.Site, Value: bytesutil.MustJSON(policy), ModifyRevision: 1})
	}
	if catalog := base.With(subset.CatalogDiff{Put: own}); catalog.Digest() != s.catalog.Digest() {
		s.catalog = catalog
		s.changed.Notify()
	}
	for _, e := range own {
		if id, ok := strings.CutPrefix(e.Name, subset.EntryOfSession); ok {
			x.siteOfSession[id] = s
		}
	}
}

// readEntries returns the catalog entries that all sites get, those that each site gets, and the
// site of each edge. Removed edges are included, so that they can be told of their removal.
func readEntries(v MemberView, members []command.Member) (common []subset.Entry, own map[string][]subset.Entry, siteOfEdge map[string]string, err error) {
	everywhere, bySite, err := acl.BySite(v)
	if err != nil {
		return nil, nil, nil, err
	}
	if bySite == nil {
		bySite = map[string][]command.Setting{}
	}
	siteOfEdge = map[string]string{}
	err = v.Settings(command.SettingsOfSites, "", func(s command.Setting) bool {
		var of struct{ Site string }
		switch edge, isEdge := strings.CutPrefix(s.Name, command.SettingsOfEdges); {
		case strings.HasPrefix(s.Name, command.SettingsOfLockouts):
			everywhere = append(everywhere, s) // an edge checks its upstreams against them, too
		case !isEdge && !strings.HasPrefix(s.Name, command.SettingsOfJoinTokens), json.Unmarshal(s.Value, &of) != nil:
		default:
			if bySite[of.Site] = append(bySite[of.Site], s); isEdge {
				siteOfEdge[edge] = of.Site
			}
		}
		return true
	})
	tls, at, failed := v.Setting(command.SettingTLS)
	if at > 0 {
		everywhere = append(everywhere, command.Setting{Name: command.SettingTLS, Value: tls, ModifyRevision: at})
	}
	info := subset.ClusterInfo{Cluster: v.Cluster(), Members: members, Forks: v.Forks()}
	common = append(settingEntries(everywhere), subset.Entry{Name: subset.EntryCluster, Value: bytesutil.MustJSON(info)})
	own = map[string][]subset.Entry{}
	for name, settings := range bySite {
		own[name] = settingEntries(settings)
	}
	return common, own, siteOfEdge, errors.Join(err, failed, v.Sessions(func(s command.Session) bool {
		if name, ok := siteOfEdge[s.Node]; ok {
			own[name] = append(own[name], sessionEntry(&s))
		}
		return true
	}))
}

// settingEntries converts settings to entries. It copies the values, so that a catalog does not
// keep the store's buffers in memory.
func settingEntries(settings []command.Setting) []subset.Entry {
	entries := make([]subset.Entry, len(settings))
	for i, s := range settings {
		s.Name, s.Value = subset.EntryOfSetting+s.Name, slices.Clone(s.Value)
		entries[i] = s
	}
	return entries
}

func sessionEntry(s *command.Session) subset.Entry {
	return subset.Entry{Name: subset.EntryOfSession + s.ID, Value: bytesutil.MustJSON(s), CreateRevision: s.CreateRevision, ModifyRevision: s.CreateRevision}
}

// updateSessions updates the catalogs for the sessions with the given IDs, which have been created
// or destroyed.
func (x *index) updateSessions(v MemberView, ids map[string]bool) error {
	for id := range ids {
		session, err := v.Session(id)
		switch s := x.siteOfEdge[session.Node]; {
		case errors.Is(err, command.ErrSessionNotFound):
			if s := x.siteOfSession[id]; s != nil {
				delete(x.siteOfSession, id)
				s.change(subset.CatalogDiff{Delete: []string{subset.EntryOfSession + id}})
			}
		case err != nil:
			return err
		case s != nil:
			x.siteOfSession[id] = s
			s.change(subset.CatalogDiff{Put: []subset.Entry{sessionEntry(&session)}})
		}
	}
	return nil
}

func (s *site) change(d subset.CatalogDiff) {
	s.catalog = s.catalog.With(d)
	s.changed.Notify()
}

// recordIn returns the record of an edge in a catalog, or the zero value.
func recordIn(c *subset.Catalog, name string) (r command.EdgeRecord) {
	e, _ := c.Get(subset.EntryOfSetting + command.SettingsOfEdges + name)
	_ = json.Unmarshal(e.Value, &r) // an invalid record describes no edge
	return r
}

// edgesIn returns the records of the edges in a catalog that have not been removed.
func edgesIn(c *subset.Catalog) (records []command.EdgeRecord) {
	c.Scan(subset.EntryOfSetting+command.SettingsOfEdges, "", func(e subset.Entry) bool {
		if r, err := fromJSON[command.EdgeRecord](e.Value, nil); err == nil && r.ID != "" {
			records = append(records, r)
		}
		return true
	})
	return records
}
