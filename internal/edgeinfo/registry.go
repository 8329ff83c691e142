// Package edgeinfo defines the information that members have about edges: the registry, their connections and
// their inspections.
package edgeinfo

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// ReadEdges returns the records of all edges that have not been removed, ordered by name.
func ReadEdges(v command.View) ([]command.EdgeRecord, error) {
	all, err := command.ReadJSONSettings[command.EdgeRecord](v, command.SettingsOfEdges)
	return slices.DeleteFunc(all, func(r command.EdgeRecord) bool { return r.ID == "" }), err
}

// RemoteSites returns the labels of every remote site that has members, edges or labels.
func RemoteSites(v command.View) (command.SiteLabels, error) {
	sites, err := command.ReadSiteLabels(v)
	if err != nil {
		return nil, err
	}
	edges, err := ReadEdges(v)
	if err != nil {
		return nil, err
	}
	add := func(site string) {
		if sites[site] == nil {
			sites[site] = command.Labels{}
		}
	}
	for _, e := range edges {
		add(e.Site)
	}
	members, err := v.Members()
	for _, m := range members {
		add(m.Site)
	}
	delete(sites, v.Cluster().HomeSite)
	return sites, err
}
