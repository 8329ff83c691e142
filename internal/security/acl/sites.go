package acl

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// BySite returns the ACL settings that edges need. An edge needs those in everywhere, and those
// that bySite lists for its site. No setting is in both. Each list is ordered by name, and stays
// valid after r is closed.
//
// An edge needs the record of the bootstrap, and the tokens that are valid at its site. Each token
// comes with its index entries, and with the roles and policies that it refers to and their index
// entries.
func BySite(r Records) (everywhere []command.Setting, bySite map[string][]command.Setting, err error) {
	all, err := readGraph(r)
	if err != nil {
		return nil, nil, err
	}
	shared, bound := map[string]bool{}, map[string][]string{}
	all.collect(bootstrapped, shared, nil)
	for name, t := range all.tokens {
		switch {
		case len(t.Sites) == 0:
			all.collect(name, shared, nil)
		case t.Accessor == Anonymous:
			// Without its record, the other sites would take the anonymous token to be valid there.
			shared[name] = true
		}
		for _, site := range t.Sites {
			bound[site] = append(bound[site], name)
		}
	}
	bySite = make(map[string][]command.Setting, len(bound))
	for site, tokens := range bound {
		own := map[string]bool{}
		for _, name := range tokens {
			all.collect(name, own, shared)
			for _, needed := range all.needs[name] { // the anonymous token is shared, but what it needs is not
				all.collect(needed, own, shared)
			}
		}
		bySite[site] = all.list(own)
	}
	return all.list(shared), bySite, nil
}

// graph holds the ACL settings, and the references between them. All of its maps are keyed by the
// name of a setting.
type graph struct {
	settings map[string]command.Setting
	needs    map[string][]string // the names of the settings that a token, a role or a policy depends on
	tokens   map[string]*Token
}

// readGraph reads all ACL settings except the tokens' last uses and the index of their expiry times.
func readGraph(r Records) (*graph, error) {
	g := &graph{settings: map[string]command.Setting{}, needs: map[string][]string{}, tokens: map[string]*Token{}}
	var invalid error
	err := r.Settings(command.SettingsOfTokens, "", func(s command.Setting) bool {
		if !strings.HasPrefix(s.Name, spaceUses) && !strings.HasPrefix(s.Name, spaceExpiries) {
			s.Name, s.Value = strings.Clone(s.Name), bytes.Clone(s.Value)
			if err := g.add(s); err != nil {
				invalid = command.ErrDamaged.With("setting %q: %v", s.Name, err)
			}
		}
		return invalid == nil
	})
	return g, errors.Join(err, invalid)
}

func (g *graph) add(s command.Setting) (err error) {
	need := func(space string, names ...string) {
		for _, name := range names {
			g.needs[s.Name] = append(g.needs[s.Name], space+name)
		}
	}
	g.settings[s.Name] = s
	switch {
	case strings.HasPrefix(s.Name, spaceTokens):
		t := &Token{}
		err, g.tokens[s.Name] = json.Unmarshal(s.Value, t), t
		need(spaceAccessors, t.Accessor)
		need(spaceNames, t.Certificates...)
		need(spaceRoles, t.Roles...)
		need(spacePolicies, t.Policies...)
	case strings.HasPrefix(s.Name, spaceRoles):
		var role Role
		err = json.Unmarshal(s.Value, &role)
		need(nameOf(spaceRoles, ""), role.Name)
		need(spacePolicies, role.Policies...)
	case strings.HasPrefix(s.Name, spacePolicies):
		var p Policy
		err = json.Unmarshal(s.Value, &p)
		need(nameOf(spacePolicies, ""), p.Name)
	}
	return err
}

// collect adds a setting and all that it depends on to the set found. It skips the settings in the
// set except, and those that do not exist, such as a policy that was deleted or is built in.
func (g *graph) collect(name string, found, except map[string]bool) {
	if _, exists := g.settings[name]; !exists || found[name] || except[name] {
		return
	}
	found[name] = true
	for _, needed := range g.needs[name] {
		g.collect(needed, found, except)
	}
}

// list returns the settings with the given names, ordered by name.
func (g *graph) list(names map[string]bool) (settings []command.Setting) {
	for _, name := range slices.Sorted(maps.Keys(names)) {
		settings = append(settings, g.settings[name])
	}
	return settings
}
