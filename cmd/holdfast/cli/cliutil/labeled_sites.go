package cliutil

import (
	"context"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// LabeledSites returns the names and labels of all sites. It fails if it cannot list
// them all, because a pattern would otherwise select only some of its sites.
func LabeledSites(ctx context.Context, c *client.Client) (sites []command.Site, err error) {
	labels, _, err := c.SiteLabels(ctx)
	if err != nil {
		return nil, err
	}
	ofMembers, _, err := c.Sites(ctx)
	if err != nil {
		return nil, err
	}
	edges, _, err := c.Edges(ctx, client.EdgeFilter{})
	if err != nil {
		return nil, err
	}
	names := slices.Collect(maps.Keys(labels))
	for _, site := range ofMembers {
		names = append(names, site.Name)
	}
	for _, e := range edges.Edges {
		names = append(names, e.Site)
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		sites = append(sites, command.Site{Name: name, Labels: labels[name]})
	}
	return sites, nil
}
