package http_test

import (
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/copying"
	"github.com/holdfast-db/holdfast/feature/edges"
	"github.com/holdfast-db/holdfast/feature/recovery"
	"github.com/holdfast-db/holdfast/feature/rollouts"
	"github.com/holdfast-db/holdfast/feature/schemas"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/feature/teams"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/testutil/openapitest"
)

func TestMain(m *testing.M) { os.Exit(openapitest.Checked(m).Run()) }

// The tests of this package cover the whole API, so their servers have all features.
func init() {
	http.AddFeatures = func(s *http.Server, n http.Node) {
		// Teams.
		if fake, ok := n.(http.TeamsNode); ok {
			fake.SetMeter(teams.AddLocal(s, fake.Quotas))
		} else {
			teams.AddLocal(s, nil)
		}

		// Security.
		link := http.SecurityLink{Server: s}
		link.Attach(security.AddToAPI(s, security.Config{
			Node: n, Edges: link.Edges, Login: link.Login, Lockouts: http.WillingLockouts{}, Log: link.Log(),
		}))

		// Edges.
		edges.AddRoutes(s, http.EdgesOf(s), http.EdgesOf(s).(edges.Registry))

		// Schemas.
		upstream, _ := n.(schemas.Upstream)
		schemas.AddRoutes(s, upstream)

		// Backup.
		backup.AddRoutes(s, emptyBackup{})

		// Copying.
		copying.AddRoutes(s, fakeJobs{FakeJobs: http.JobsOf(n)}, copyingConfig)

		// Rollouts.
		leader, _ := n.(rollouts.Leader)
		reports, _ := n.(rollouts.Reporter)
		rollouts.AddRoutes(s, leader, reports)

		// Recovery.
		recovery.AddSurveyRoutes(s, &recovery.Member{View: func() (command.View, error) { return nil, command.ErrNotReady }})
		recovery.AddRoutes(s, n.(recovery.Promoter))
	}
}
