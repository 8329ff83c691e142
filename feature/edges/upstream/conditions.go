package upstream

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// conditions serves protocol.QueryConditions, if the Member has a list.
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
