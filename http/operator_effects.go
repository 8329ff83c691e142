package http

import (
	"cmp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// This file finds the nodes that an operator's change cuts off.

// listEdges returns the edges of the selected sites.
func (x *Exchange) listEdges(sites string) ([]command.Edge, error) {
	if x.s.cfg.Edges == nil {
		return nil, nil
	}
	all, err := x.s.cfg.Edges.Edges(x.Context(), sites)
	return all.Edges, err
}

// noteUnlistedNodes records a failure to list nodes, which must not stop an urgent change.
func noteUnlistedNodes(p *command.Plan, err error) {
	if err != nil {
		p.Unchecked = "cannot list all nodes: " + err.Error()
	}
}

// eachNode calls visit for every member and edge.
func (x *Exchange) eachNode(p *command.Plan, visit func(site, name, id string, usesTLS bool)) {
	sites, _, err := x.s.status.Sites(x.Context())
	for _, site := range sites {
		for _, m := range site.Servers {
			visit(site.Name, m.Name, m.ID, m.TLS == command.TLSUsed)
		}
	}
	edges, edgesErr := x.listEdges(AllSites)
	for _, e := range edges {
		visit(e.Site, e.Name, e.ID, e.TLS)
	}
	noteUnlistedNodes(p, cmp.Or(err, edgesErr))
}

// tlsEffects finds the nodes that a new requirement of TLS may cut off.
func (x *Exchange) tlsEffects(p *command.Plan, wanted tlsSetting) error {
	if wanted.Nodes != command.TLSRequired {
		return nil
	}
	now, _, err := ReadFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, readTLS)
	if err != nil || now == wanted {
		return err
	}
	x.eachNode(p, func(site, name, _ string, usesTLS bool) {
		if !usesTLS {
			p.Note(command.EffectLockOut, "nodes that have not been seen with TLS are cut off", site+"/"+name)
		}
	})
	return nil
}

// lockoutEffects finds the replacements that a repeated lockout removes.
func (x *Exchange) lockoutEffects(p *command.Plan, r command.LockoutRequest) error {
	earlier, _, err := ReadFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, listLockouts)
	for _, l := range earlier {
		if l.Node != r.Node || l.Site != cmp.Or(r.Site, l.Site) {
			continue
		}
		x.eachNode(p, func(site, name, id string, _ bool) {
			if site == l.Site && name == cmp.Or(l.Node, name) && !slices.Contains(l.Removed, id) {
				p.Note(command.EffectLockOut, "nodes that have joined since the earlier lockout of "+l.Name()+" are removed too", id)
			}
		})
	}
	return err
}
