package teams

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/feature/teams/share"
)

// usageSource reports who uses the shared resources.
type usageSource interface {
	Usage(ctx context.Context) (command.Usage, error)
	LocalUsage(ctx context.Context) (command.Usage, error)
}

// ownUsage is the usageSource of a node that knows only its own clients.
type ownUsage struct {
	server *http.Server
	meter  *share.Meter
}

func (u ownUsage) Usage(ctx context.Context) (command.Usage, error) { return u.LocalUsage(ctx) }

func (u ownUsage) LocalUsage(context.Context) (command.Usage, error) {
	return u.meter.Report(u.server.Status().Name), nil
}
