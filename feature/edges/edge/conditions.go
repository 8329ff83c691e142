package edge

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
)

// AskConditions returns the cluster's problems, as the member that feeds this site lists them. It does
// not wait for an upstream.
func (e *Edge) AskConditions(ctx context.Context) (command.Conditions, error) {
	if !e.route().Home {
		return command.Conditions{}, command.ErrNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, 2*surveyTimeout+2*e.RoundTrip()) // the member asks the leader in turn
	defer cancel()
	return protocol.FromJSON[command.Conditions](e.ask(ctx, protocol.Query{Kind: protocol.QueryConditions}))
}
