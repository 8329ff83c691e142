// Package backup implements a node's side of backups and journals. It serves changes and snapshots
// to journal writers, writes the cluster's own backup while the node holds that task lease, checks
// the backup with a nightly trial restore, and reads from the backup when an undo needs changes
// that history no longer has.
//
// The file format, writer and reader are in package journal.
package backup

import (
	"cmp"
	"context"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
)

// Add adds the feature to the member n, whose reads go through front. The caller runs the resulting tasks.
func Add(n *node.Node, front Node, state *store.State, s *http.Server, monitor *health.Monitor, log hclog.Logger) []func(context.Context) {
	service, self := New(front, state, n.Clock().Wall, log), n.AsCaller().ID
	service.self = n.AsCaller()
	n.OnJournalAck(service.Acknowledged)
	s.SetBackup(service)
	AddRoutes(s, service)
	http.AddMetrics(s, func() *scrape { return service.scrape(s.Status().State == "Leader") }, Metrics)
	monitor.Checks = append(monitor.Checks, health.Check{Name: "backups", Run: func(ctx context.Context, _ health.Facts) ([]command.Condition, error) {
		status, err := service.Backup(ctx)
		journals, journalsErr := service.Journals(ctx)
		if err = cmp.Or(err, journalsErr); err != nil {
			return nil, err
		}
		b := Overview{Backup: status, Journals: journals, Now: n.Clock().Wall(), Leading: n.Leading()}
		return b.Conditions(), nil
	}})
	return []func(context.Context){
		func(ctx context.Context) { service.Run(ctx, self) },
		func(ctx context.Context) { service.TendLocations(ctx, self) },
	}
}
