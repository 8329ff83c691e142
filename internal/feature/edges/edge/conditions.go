package edge

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// AskConditions returns the cluster's problems, as the member that feeds this site lists them. It does
// not wait for an upstream.
func (e *Edge) AskConditions(ctx context.Context) (command.Conditions, error) {
	if !e.route().Home {
		return command.Conditions{}, command.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, 2*surveyTimeout+2*e.RoundTrip()) // the member asks the leader in turn
	defer cancel()
	return fromJSON[command.Conditions](e.ask(ctx, query{Kind: queryConditions}))
}

// conditions serves queryConditions, if the Member has a list.
func (m *memberSource) conditions(ctx context.Context, site string) (command.Conditions, error) {
	lister, ok := m.member.(interface {
		Conditions(context.Context) command.Conditions
	})
	if !ok {
		return command.Conditions{}, command.ErrNotOnEdge.With("%s lists no conditions", m.self.Name)
	}
	list := lister.Conditions(ctx)
	list.Conditions = condition.ForSite(list.Conditions, site)
	return list, nil
}
