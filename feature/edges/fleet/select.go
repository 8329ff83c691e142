package fleet

import (
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// Selected returns the status and the labels of the edges whose site matches a selector. The members
// are asked only by the selector's pattern, so that they need not agree on the labels.
func (es *Survey) Selected(ctx context.Context, selector string) (command.Edges, error) {
	pattern, _ := siterules.SplitSiteSelector(selector)
	all, err := es.Edges(ctx, pattern)
	if err != nil || len(all.Edges) == 0 {
		return all, err
	}
	rules, err := es.host.Authorizer.CurrentSiteRules()
	if err != nil {
		return command.Edges{}, err
	}
	for i := range all.Edges {
		all.Edges[i].Labels = rules.Labels[all.Edges[i].Site]
	}
	all.Edges = slices.DeleteFunc(all.Edges, func(e command.Edge) bool { return !siterules.SelectsSite(selector, e.Site, e.Labels) })
	return all, nil
}
