package acl

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// Everywhere stands for all sites in a Placement.
const Everywhere = ""

// Placement says that the edges of a site need a setting, or that they no longer do. A setting that
// is placed Everywhere is placed at no single site.
type Placement struct {
	Site string
	// Setting has only its Name if Withdrawn is set.
	command.Setting
	Withdrawn bool
}

// Distribution tracks which ACL settings the edges of each site need. An edge needs the mode, the record of the
// bootstrap, and the tokens that are valid at its site. Each token comes with its index entries, and
// with the roles and policies that it refers to and their index entries.
//
// It counts each site's references to each setting, so the cost of a change depends on the
// placements that it alters, and not on the number of tokens. It is not safe for concurrent use.
type Distribution struct {
	sites   map[string]command.Labels
	records map[string]*record // by the name of the setting
	// byName and byPattern hold the tokens that have a selector among their sites. The former has
	// the selectors that are the name of a site, and the latter all others.
	byName, byPattern map[string]map[*record]bool
	// perSite holds the records that each site gets in its own version; see SettingAt.
	perSite map[*record]bool
	// changed holds the placements that may have changed since the last call of Changes.
	changed map[placed]bool
}

type placed struct {
	site string
	*record
}

// record is a setting that exists, or that another one refers to.
type record struct {
	command.Setting
	exists, perSite bool
	// needs lists the settings that go wherever this one goes.
	needs []string
	// token is set if the setting is a token.
	token *tokenRecord
	// holders lists the sites that refer to the setting, ordered by name.
	holders []holder
}

// tokenRecord lists the settings that a token brings to the sites at which it is valid, including
// itself.
type tokenRecord struct {
	sites, brings []string
	anonymous     bool
}

type holder struct {
	site       string
	references int
}

// NewDistribution returns a Distribution without settings and sites.
func NewDistribution() *Distribution {
	d := &Distribution{
		sites: map[string]command.Labels{}, records: map[string]*record{}, changed: map[placed]bool{}, perSite: map[*record]bool{},
		byName: map[string]map[*record]bool{}, byPattern: map[string]map[*record]bool{},
	}
	d.refer(Everywhere, 1, bootstrapped, command.SettingACLMode)
	return d
}

// IsDistributed reports whether an edge may need the ACL setting with the given name.
func IsDistributed(name string) bool {
	return command.RulesOfSetting(name).Edges == command.ToEdgesWithTokens
}

// Put adds or replaces a setting for which IsDistributed is true. It keeps a copy of s.
func (d *Distribution) Put(s command.Setting) error {
	s.Name, s.Value = strings.Clone(s.Name), bytes.Clone(s.Value)
	_, bySelector := selectorToken(s)
	next := record{Setting: s, exists: true, perSite: IsPerSite(s) || bySelector}
	if err := next.decode(); err != nil {
		return command.ErrCorrupt.With("setting %q: %v", s.Name, err)
	}
	d.replace(next)
	return nil
}

// Delete removes a setting, if it exists.
func (d *Distribution) Delete(name string) {
	d.replace(record{Name: name})
}

// decode finds the references in the value of a setting.
func (r *record) decode() (err error) {
	switch {
	case strings.HasPrefix(r.Name, spaceTokens):
		var t Token
		err = json.Unmarshal(r.Value, &t)
		if r.perSite && t.AuthMethod != "" && len(t.Sites) == 0 {
			// Logins create too many tokens to copy each for all sites. An edge expands {site} by itself,
			// unless it is so old that it does not match patterns either, and so rejects this version.
			shared := t
			shared.Sites = []string{"*"}
			r.Value, r.perSite = bytesutil.MustJSON(&shared), false
		}
		r.token = &tokenRecord{sites: t.Sites, anonymous: t.Accessor == Anonymous, brings: slices.Concat(
			[]string{r.Name, spaceAccessors + t.Accessor}, under(spaceNames, t.Certificates), under(spaceRoles, t.Roles), under(spacePolicies, t.Policies),
		)}
	case strings.HasPrefix(r.Name, spaceRoles):
		var role Role
		err = json.Unmarshal(r.Value, &role)
		r.needs = append(under(spacePolicies, role.Policies), nameOf(spaceRoles, role.Name))
	case strings.HasPrefix(r.Name, spacePolicies):
		var p Policy
		err = json.Unmarshal(r.Value, &p)
		r.needs = []string{nameOf(spacePolicies, p.Name)}
	}
	return err
}

// under returns the names with a prefix.
func under(prefix string, names []string) (all []string) {
	for _, name := range names {
		all = append(all, prefix+name)
	}
	return all
}

// replace gives a record new contents, and moves its references.
func (d *Distribution) replace(next record) {
	r := d.record(next.Name)
	delete(d.perSite, r)
	if next.perSite {
		d.perSite[r] = true
	}
	if _, everywhere := r.find(Everywhere); everywhere && (r.perSite || next.perSite) {
		d.changeAtAllSites(r)
	}
	if r.token != nil {
		d.countToken(r, -1)
	}
	for _, h := range r.holders {
		d.refer(h.site, 1, next.needs...)
		d.refer(h.site, -1, r.needs...)
		d.changed[placed{h.site, r}] = true
	}
	next.holders = r.holders
	*r = next
	if r.token != nil {
		d.countToken(r, 1)
	}
	if !r.exists {
		d.changed[placed{Everywhere, r}] = true // makes Changes drop the record once nothing refers to it
	}
}

// countToken adds a token's references if by is 1, and removes them if it is -1.
func (d *Distribution) countToken(r *record, by int) {
	t := r.token
	if len(t.sites) == 0 {
		d.refer(Everywhere, by, t.brings...)
		return
	}
	if t.anonymous {
		// Without its record, the other sites would take the anonymous token to be valid there.
		d.refer(Everywhere, by, r.Name)
	}
	// A token refers to its settings once for each of its selectors that matches a site.
	for _, selector := range slices.Compact(slices.Sorted(slices.Values(t.sites))) {
		if siterules.IsSiteName(selector) {
			setMember(d.byName, selector, r, by > 0)
			if _, known := d.sites[selector]; known {
				d.refer(selector, by, t.brings...)
			}
			continue
		}
		setMember(d.byPattern, selector, r, by > 0)
		for site, labels := range d.sites {
			if siterules.SelectsSite(selector, site, labels) {
				d.refer(site, by, t.brings...)
			}
		}
	}
}

// setMember adds a token to the set for a selector, or removes it.
func setMember(sets map[string]map[*record]bool, selector string, r *record, member bool) {
	switch {
	case !member:
		delete(sets[selector], r)
		if len(sets[selector]) == 0 {
			delete(sets, selector)
		}
	case sets[selector] == nil:
		sets[selector] = map[*record]bool{r: true}
	default:
		sets[selector][r] = true
	}
}

// PutSite adds a site, or changes its labels.
func (d *Distribution) PutSite(site string, labels command.Labels) {
	old, known := d.sites[site]
	if known && maps.Equal(old, labels) {
		return
	}
	d.sites[site] = labels
	if !known {
		d.referToAll(site, 1, d.byName[site])
		for r := range d.perSite {
			if _, everywhere := r.find(Everywhere); everywhere {
				d.changed[placed{site, r}] = true
			}
		}
	}
	for selector, tokens := range d.byPattern {
		switch was, is := known && siterules.SelectsSite(selector, site, old), siterules.SelectsSite(selector, site, labels); {
		case is && !was:
			d.referToAll(site, 1, tokens)
		case was && !is:
			d.referToAll(site, -1, tokens)
		}
	}
}

// DeleteSite removes a site that PutSite has added.
func (d *Distribution) DeleteSite(site string) {
	d.referToAll(site, -1, d.byName[site])
	for selector, tokens := range d.byPattern {
		if siterules.SelectsSite(selector, site, d.sites[site]) {
			d.referToAll(site, -1, tokens)
		}
	}
	delete(d.sites, site)
}

func (d *Distribution) referToAll(site string, by int, tokens map[*record]bool) {
	for r := range tokens {
		d.refer(site, by, r.token.brings...)
	}
}

// refer changes the number of a site's references to each of the named settings by 1 or -1.
func (d *Distribution) refer(site string, by int, names ...string) {
	for _, name := range names {
		r := d.record(name)
		switch i, held := r.find(site); {
		case !held:
			r.holders = slices.Insert(r.holders, i, holder{site, by})
		case r.holders[i].references+by == 0:
			r.holders = slices.Delete(r.holders, i, i+1)
		default:
			r.holders[i].references += by
			continue
		}
		d.changed[placed{site, r}] = true
		if site == Everywhere && r.perSite {
			d.changeAtAllSites(r)
		} else if site == Everywhere { // the setting moves from single sites to all, or back
			for _, h := range r.holders {
				d.changed[placed{h.site, r}] = true
			}
		}
		d.refer(site, by, r.needs...)
	}
}

func (d *Distribution) changeAtAllSites(r *record) {
	for site := range d.sites {
		d.changed[placed{site, r}] = true
	}
}

// isPlacedAt reports whether the setting belongs to a single site, or to Everywhere.
func (r *record) isPlacedAt(site string) bool {
	_, held := r.find(site)
	_, everywhere := r.find(Everywhere)
	switch {
	case !r.exists:
		return false
	case site == Everywhere:
		return everywhere && !r.perSite
	case r.perSite:
		return held || everywhere
	}
	return held && !everywhere
}

// find returns the position of a site among the record's holders, and whether it is one.
func (r *record) find(site string) (i int, held bool) {
	return slices.BinarySearchFunc(r.holders, site, func(h holder, site string) int { return strings.Compare(h.site, site) })
}

// record returns the record with the given name, which it creates if necessary.
func (d *Distribution) record(name string) *record {
	r := d.records[name]
	if r == nil {
		r = &record{Name: name}
		d.records[name] = r
	}
	return r
}

// Changes calls fn, in no particular order, for each placement that may have changed since the last
// call.
func (d *Distribution) Changes(fn func(Placement)) {
	for p := range d.changed {
		switch placed := p.isPlacedAt(p.site); {
		case placed && p.perSite:
			fn(Placement{Site: p.site, Setting: SettingAt(p.Setting, p.site)})
		case placed:
			fn(Placement{Site: p.site, Setting: p.Setting})
		default:
			fn(Placement{Site: p.site, Name: p.Name, Withdrawn: true})
		}
		if !p.exists && len(p.holders) == 0 {
			delete(d.records, p.Name)
		}
	}
	d.changed = map[placed]bool{} // a cleared map would keep its size, which iterating over it costs
}

// MayHaveCertificates reports whether the value of a setting may be a token for client certificates.
// It is much faster than decoding the value.
func MayHaveCertificates(value []byte) bool { return bytes.Contains(value, []byte(`"Certificates":`)) }
