package security

import (
	"cmp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// This file finds the nodes that an operator's change cuts off.

// listEdges returns the edges of the selected sites.
func (s *Service) listEdges(x *http.Exchange, sites string) ([]command.Edge, error) {
	all, err := s.cfg.Edges(x.Context(), sites)
	return all.Edges, err
}

// noteUnlistedNodes records a failure to list nodes, which must not stop an urgent change.
func noteUnlistedNodes(p *command.Plan, err error) {
	if err != nil {
		p.Unchecked = "cannot list all nodes: " + err.Error()
	}
}

// eachNode calls visit for every member and edge.
func (s *Service) eachNode(x *http.Exchange, p *command.Plan, visit func(site, name, id string, usesTLS bool)) {
	sites, _, err := s.cfg.Node.Sites(x.Context())
	for _, site := range sites {
		for _, m := range site.Servers {
			visit(site.Name, m.Name, m.ID, m.TLS == command.TLSUsed)
		}
	}
	edges, edgesErr := s.listEdges(x, http.AllSites)
	for _, e := range edges {
		visit(e.Site, e.Name, e.ID, e.TLS)
	}
	noteUnlistedNodes(p, cmp.Or(err, edgesErr))
}

// tlsEffects finds the nodes that a new requirement of TLS may cut off.
func (s *Service) tlsEffects(x *http.Exchange, p *command.Plan, wanted tlsSetting) error {
	if wanted.Nodes != command.TLSRequired {
		return nil
	}
	now, _, err := http.ReadFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, readTLS)
	if err != nil || now == wanted {
		return err
	}
	s.eachNode(x, p, func(site, name, _ string, usesTLS bool) {
		if !usesTLS {
			p.Note(command.EffectLockOut, "nodes that have not been seen with TLS are cut off", site+"/"+name)
		}
	})
	return nil
}

// lockoutEffects finds the replacements that a repeated lockout removes.
func (s *Service) lockoutEffects(x *http.Exchange, p *command.Plan, r command.LockoutRequest) error {
	earlier, _, err := http.ReadFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, listLockouts)
	for _, l := range earlier {
		if l.Node != r.Node || l.Site != cmp.Or(r.Site, l.Site) {
			continue
		}
		s.eachNode(x, p, func(site, name, id string, _ bool) {
			if site == l.Site && name == cmp.Or(l.Node, name) && !slices.Contains(l.Removed, id) {
				p.Note(command.EffectLockOut, "nodes that have joined since the earlier lockout of "+l.Name()+" are removed too", id)
			}
		})
	}
	return err
}
