package doctor

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestJobs_ReportsMirrorsThatFallBehind(t *testing.T) {
	for name, c := range map[string]struct {
		progress command.JobProgress
		findings int
	}{
		"in sync":      {command.JobProgress{State: command.JobFollowing, Lag: &command.MirrorLag{Seconds: 1}}, 0},
		"refused keys": {command.JobProgress{State: command.JobFollowing, Problem: "the target refuses some keys"}, 1},
		"far behind":   {command.JobProgress{State: command.JobFollowing, Lag: &command.MirrorLag{Seconds: 600}}, 1},
		"no node":      {command.JobProgress{State: command.JobPending, Lag: &command.MirrorLag{Seconds: 600}}, 1},
		"paused":       {command.JobProgress{State: command.JobPaused}, 1},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode([]command.Job{{JobSpec: command.JobSpec{ID: "m", Kind: command.JobMirror}, JobProgress: c.progress}})
		}))
		cluster := healthy()
		dial := func(address string) (*client.Client, error) {
			return client.New(client.Config{Addresses: []string{address}})
		}
		if err := Dial(dial).ask(t.Context(), server.URL, cluster.Jobs.fetch); err != nil {
			t.Fatal(err)
		}
		server.Close()
		if found := Diagnose(Host{}, cluster); len(found) != c.findings {
			t.Errorf("%s: got %+v, want %d findings", name, found, c.findings)
		}
	}
}
