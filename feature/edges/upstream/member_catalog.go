package upstream

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// This file decides which settings and sessions a site gets. Whatever it does not name never leaves
// the members.

// catalogs holds the subset and the catalog of every site that has edges. It is updated from the
// names of the settings and sessions that have changed, and reads only those.
type catalogs struct {
	home     string
	members  []command.Member
	outages  command.Outages
	policies command.SitePolicies
	labels   command.SiteLabels
	tokens   *acl.Distribution

	// shared holds the entries that all sites get.
	shared *edgedb.Catalog
	sites  map[string]*site
	// siteOfSetting holds the site of each edge's record and join token, by the name of the setting.
	// It includes removed edges, so that they can be told of their removal.
	siteOfSetting map[string]string
	// sessions holds the IDs of each node's sessions, and nodeOfSession is its inverse. They cover
	// all nodes, because a session may be older than the edge that it names.
	sessions      map[string]map[string]bool
	nodeOfSession map[string]string

	// pending holds the changes of entries during an update, by site or acl.Everywhere, and by name.
	// A nil entry is a delete.
	pending map[string]map[string]*edgedb.Entry
}

// site is a member's record of a site that has edges.
type site struct {
	subset command.Subset
	// catalog consists of the site's own entries and catalogs.shared.
	catalog, own *edgedb.Catalog
	edges        int
	changed      wake.Signal
}

// touched names the records that have changed since the last update of the catalogs.
type touched struct {
	settings, sessions map[string]bool
	members            bool
}

// add notes a change, if it may concern any catalog.
func (t *touched) add(c edgedb.Touched) {
	switch {
	case c.Kind == edgedb.TouchedMember:
		t.members = true
	case c.Kind == edgedb.TouchedSession:
		t.sessions = withName(t.sessions, c.Name)
	case c.Kind == edgedb.TouchedSetting && command.RulesOfSetting(c.Name).Edges != command.ToNoEdges:
		t.settings = withName(t.settings, c.Name)
	}
}

// withName adds a copy of name to a set, which may be nil.
func withName(set map[string]bool, name string) map[string]bool {
	if set == nil {
		set = map[string]bool{}
	}
	set[strings.Clone(name)] = true
	return set
}

// pauseForEdges reduces a command.SettingLockPause to the part that an edge reports as a witness, or to nil if
// that is empty. The rest names the keys of other sites.
func pauseForEdges(s *command.Setting) *command.Setting {
	if s == nil {
		return nil
	}
	p := command.DecodeLockPause(s.Value, "")
	if !p.Unknown && p.LastEnd() < command.Never {
		return nil
	}
	part := command.LockPause{Cluster: p.Cluster, Unknown: true}
	return &command.Setting{Name: s.Name, Value: bytesutil.MustJSON(part), ModifyRevision: s.ModifyRevision}
}

// readCatalogs computes the catalogs from all settings and sessions of v.
func readCatalogs(v MemberView) (*catalogs, error) {
	c := &catalogs{
		tokens: acl.NewDistribution(), sites: map[string]*site{}, siteOfSetting: map[string]string{},
		sessions: map[string]map[string]bool{}, nodeOfSession: map[string]string{},
	}
	var invalid error
	t := touched{members: true}
	err := v.Settings("", "", func(s command.Setting) bool {
		if acl.IsDistributed(s.Name) {
			invalid = c.tokens.Put(s) // there may be too many to look each up again
		} else {
			t.add(edgedb.Touched{Kind: edgedb.TouchedSetting, Name: s.Name})
		}
		return invalid == nil
	})
	if err := errors.Join(err, invalid, v.Sessions(func(s command.Session) bool { c.putSession(&s); return true })); err != nil {
		return nil, err
	}
	_, err = c.update(v, t)
	return c, err
}

// policyOf returns the policy that applies to a site, or nil. The home site has none.
func (c *catalogs) policyOf(site string) *command.SitePolicy {
	if site == c.home {
		return nil
	}
	return c.policies.Select(site, c.labels[site])
}

// update brings the catalogs to the state v, and wakes the sites whose catalogs have changed. It
// reports whether a site has come or gone, or has another subset. After an error, c is unusable.
func (c *catalogs) update(v MemberView, t touched) (subsetsChanged bool, err error) {
	for id := range t.sessions {
		if err := c.updateSession(v, id); err != nil {
			return false, err
		}
	}
	if t.members || !slices.Equal(c.outages, v.Outages()) {
		if err := c.updateCluster(v); err != nil {
			return false, err
		}
	}

	allSites := t.members // the home site may have changed
	sites := map[string]bool{}
	for name := range t.settings {
		s, err := readSetting(v, name)
		if err != nil {
			return false, err
		}
		edges := command.RulesOfSetting(name).Edges
		switch labeled, isLabels := strings.CutPrefix(name, command.SettingsOfSiteLabels); {
		case edges == command.ToEdgesWithTokens && s == nil:
			c.tokens.Delete(name)
		case edges == command.ToEdgesWithTokens:
			err = c.tokens.Put(*s)
		case edges == command.ToAllEdges:
			c.placeSetting(acl.Everywhere, name, s)
		case name == command.SettingLockPause:
			c.placeSetting(acl.Everywhere, name, pauseForEdges(s))
		case edges == command.ToEdgesOfSite:
			err = c.updateSettingOfSite(v, name, s, sites)
		case strings.HasPrefix(name, command.SettingsOfSitePolicies), strings.HasPrefix(name, command.SettingsOfKept), name == command.SettingMirrors:
			allSites = true
		case strings.HasPrefix(name, command.SettingsOfSiteChoices):
			sites[name[len(command.SettingsOfSiteChoices):]] = true
		case strings.HasPrefix(name, command.SettingsOfKeyChoices):
			allSites = true
		case isLabels:
			sites[labeled], err = true, c.updateLabels(labeled, s)
		}
		if err != nil {
			return false, err
		}
	}

	if allSites {
		if c.policies, err = command.ReadSitePolicies(v); err != nil {
			return false, err
		}
		for name := range c.sites {
			sites[name] = true
		}
	}
	for name := range sites {
		changed, err := c.updateSite(v, name)
		if err != nil {
			return false, err
		}
		subsetsChanged = subsetsChanged || changed
	}

	c.tokens.Changes(func(p acl.Placement) {
		if p.Withdrawn {
			c.place(p.Site, edgedb.EntryOfSetting+p.Name, nil)
		} else {
			c.placeSetting(p.Site, p.Name, &p.Setting)
		}
	})
	c.commit()
	return subsetsChanged, nil
}

// readSetting returns a setting, or nil if it does not exist. The result is a copy, so that a catalog
// does not keep the store's buffers in memory.
func readSetting(v MemberView, name string) (found *command.Setting, err error) {
	// An exact match can only be the first setting with the name as its prefix.
	err = v.Settings(name, "", func(s command.Setting) bool {
		if s.Name == name {
			s.Name, s.Value = name, slices.Clone(s.Value)
			found = &s
		}
		return false
	})
	return found, err
}

func (c *catalogs) updateCluster(v MemberView) (err error) {
	c.home, c.outages = v.Cluster().HomeSite, v.Outages()
	c.members, err = v.Members()
	info := edgedb.ClusterInfo{Cluster: v.Cluster(), Members: c.members, Forks: v.Forks(), Outages: c.outages}
	c.place(acl.Everywhere, edgedb.EntryCluster, &edgedb.Entry{Value: bytesutil.MustJSON(info)})
	return err
}

// updateLabels records the labels of a site from their setting, which may be nil.
func (c *catalogs) updateLabels(site string, s *command.Setting) (err error) {
	if s == nil {
		delete(c.labels, site)
		return nil
	}
	if c.labels == nil {
		c.labels = command.SiteLabels{}
	}
	c.labels[site], err = siterules.DecodeLabels(site, s.Value)
	return err
}

// updateSettingOfSite places the record of an edge or a join token, which is nil if it was deleted,
// at the site that it names. It adds the sites that have gained or lost an edge to regrouped.
func (c *catalogs) updateSettingOfSite(v MemberView, name string, s *command.Setting, regrouped map[string]bool) error {
	var of struct{ Site string }
	if s != nil && json.Unmarshal(s.Value, &of) != nil {
		of.Site = "" // an invalid record belongs to no site
	}
	from, to := c.siteOfSetting[name], of.Site
	if from != "" {
		c.placeSetting(from, name, nil)
		delete(c.siteOfSetting, name)
	}
	if to != "" {
		c.placeSetting(to, name, s)
		c.siteOfSetting[name] = to
	}
	edge, isEdge := strings.CutPrefix(name, command.SettingsOfEdges)
	if !isEdge || from == to {
		return nil
	}
	if from != "" {
		c.sites[from].edges--
		regrouped[from] = true
		for id := range c.sessions[edge] {
			c.place(from, edgedb.EntryOfSession+id, nil)
		}
	}
	if to == "" {
		return nil
	}
	if c.sites[to] == nil {
		c.sites[to] = &site{}
	}
	c.sites[to].edges++
	regrouped[to] = true
	for id := range c.sessions[edge] {
		if err := c.updateSession(v, id); err != nil {
			return err
		}
	}
	return nil
}

// updateSite derives a site's subset and tokens from the policies and its labels, or drops the site if
// it has no edges. It reports whether the subset has changed.
func (c *catalogs) updateSite(v MemberView, name string) (changed bool, err error) {
	s := c.sites[name]
	switch {
	case s == nil:
		return false, nil
	case s.edges == 0:
		c.tokens.DeleteSite(name)
		delete(c.sites, name)
		s.changed.Notify()
		return true, nil
	case s.own == nil: // a new site, whose join tokens are older than its first edge
		for setting, site := range c.siteOfSetting {
			if site == name {
				if err := c.copySetting(v, name, setting); err != nil {
					return false, err
				}
			}
		}
	}

	const policies = edgedb.EntryOfSetting + command.SettingsOfSitePolicies
	s.own.Scan(policies, "", func(e edgedb.Entry) bool { c.place(name, e.Name, nil); return true })
	policy := c.policyOf(name)
	if policy != nil {
		c.place(name, policies+policy.Site, &edgedb.Entry{Value: bytesutil.MustJSON(policy), ModifyRevision: 1})
	}

	old := s.subset
	if s.subset, err = command.WithKeptSubset(v, name, policy.Subset(name)); err != nil {
		return false, err
	}
	if err := c.copySetting(v, name, keptrules.KeptModeOfEdges(name)); err != nil {
		return false, err
	}
	if err := c.placeMirrors(v, name, s.subset); err != nil {
		return false, err
	}

	chosen, err := keptrules.KeysChosenAt(v, name, c.labels[name], policy)
	if err != nil {
		return false, err
	}
	c.place(name, edgedb.EntrySubset, &edgedb.Entry{Value: bytesutil.MustJSON(s.subset), ModifyRevision: chosen})
	c.tokens.PutSite(name, c.labels[name])
	return !slices.Equal(old, s.subset), c.copySetting(v, name, command.SettingsOfSiteLabels+name)
}

// placeMirrors gives a site the mirrors that its readers must know of, cut down to the keys that it holds.
func (c *catalogs) placeMirrors(v MemberView, site string, held command.Subset) error {
	all, err := mirrorscope.ReadMirroredScopes(v)
	var own mirrorscope.MirroredScopes
	for _, m := range all {
		for _, prefix := range held {
			if both, ok := m.Intersect(command.Scope{Prefix: prefix}); ok && m.Copy != (command.MirrorCopy{}) {
				own = append(own, mirrorscope.MirroredScope{Scope: both, Copy: m.Copy})
			}
		}
	}
	var entry *edgedb.Entry
	if len(own) > 0 {
		entry = &edgedb.Entry{Value: bytesutil.MustJSON(own), ModifyRevision: 1}
	}
	c.place(site, edgedb.EntryOfSetting+command.SettingMirrors, entry)
	return err
}

// updateSession reads a session that may have been created or destroyed.
func (c *catalogs) updateSession(v MemberView, id string) error {
	s, err := v.Session(id)
	if err != nil && !errors.Is(err, command.ErrSessionNotFound) {
		return err
	}
	if node, known := c.nodeOfSession[id]; known && (err != nil || node != s.Node) {
		delete(c.nodeOfSession, id)
		delete(c.sessions[node], id)
		if len(c.sessions[node]) == 0 {
			delete(c.sessions, node)
		}
		if site := c.siteOfSetting[command.SettingsOfEdges+node]; site != "" {
			c.place(site, edgedb.EntryOfSession+id, nil)
		}
	}
	if err == nil {
		c.putSession(&s)
	}
	return nil
}

func (c *catalogs) putSession(s *command.Session) {
	c.nodeOfSession[s.ID], c.sessions[s.Node] = s.Node, withName(c.sessions[s.Node], s.ID)
	if site := c.siteOfSetting[command.SettingsOfEdges+s.Node]; site != "" {
		c.place(site, edgedb.EntryOfSession+s.ID, &edgedb.Entry{
			Value: bytesutil.MustJSON(s), CreateRevision: s.CreateRevision, ModifyRevision: s.CreateRevision,
		})
	}
}

// copySetting gives a site the current state of a setting.
func (c *catalogs) copySetting(v MemberView, site, name string) error {
	s, err := readSetting(v, name)
	c.placeSetting(site, name, s)
	return err
}

// placeSetting is like place, for the entry of a setting.
func (c *catalogs) placeSetting(site, name string, s *command.Setting) {
	c.place(site, edgedb.EntryOfSetting+name, s)
}

// place notes that a site gets the entry e under a name, or loses that entry if e is nil.
func (c *catalogs) place(site, name string, e *edgedb.Entry) {
	if c.pending == nil {
		c.pending = map[string]map[string]*edgedb.Entry{}
	}
	if c.pending[site] == nil {
		c.pending[site] = map[string]*edgedb.Entry{}
	}
	c.pending[site][name] = e
}

// commit applies the pending changes, and wakes the sites that they concern.
func (c *catalogs) commit() {
	changed := map[string]*site{}
	for name, entries := range c.pending {
		if s := c.sites[name]; s != nil && applyEntries(&s.own, entries) {
			changed[name] = s
		}
	}
	if applyEntries(&c.shared, c.pending[acl.Everywhere]) {
		changed = c.sites
	}
	for _, s := range changed {
		s.catalog = s.own.Over(c.shared)
		s.changed.Notify()
	}
	c.pending = nil
}

// applyEntries puts the entries into a catalog, and deletes those that are nil. It reports whether
// the catalog has changed.
func applyEntries(catalog **edgedb.Catalog, entries map[string]*edgedb.Entry) bool {
	if len(entries) == 0 {
		return false
	}
	var d edgedb.CatalogDiff
	for name, e := range entries {
		if e == nil {
			d.Delete = append(d.Delete, name)
		} else {
			d.Put = append(d.Put, edgedb.Entry{Name: name, Value: e.Value, CreateRevision: e.CreateRevision, ModifyRevision: e.ModifyRevision})
		}
	}
	old := *catalog
	*catalog = old.With(d)
	return (*catalog).Digest() != old.Digest()
}
