package jobscmd

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

// newJobStub returns a fake node at which every job finishes immediately. The third job that is
// started reports the given differences.
func newJobStub(t *testing.T, differences []command.KeyResult) *clitest.StubNode {
	started, listed := 0, false
	return clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/plan/jobs" {
			return json.NewEncoder(w).Encode(command.Plan{}) == nil
		}
		switch r.Method {
		case http.MethodDelete:
			return false
		case http.MethodPost:
			started++
		}
		job, page := command.Job{}, command.JobResults{}
		job.ID, job.State, job.Counts.Equal = "j", command.JobDone, 1
		if started == 3 {
			job.Counts.Different = uint64(len(differences))
		}
		if !strings.HasSuffix(r.URL.Path, "/results") {
			return json.NewEncoder(w).Encode(job) == nil
		}
		if started == 3 && !listed {
			page.Results, listed = differences, true
		}
		return json.NewEncoder(w).Encode(page) == nil
	})
}

func TestMigrateOnce_FailsIfTheFinalComparisonBreaksTheModesPromise(t *testing.T) {
	lacking := command.KeyResult{Key: "k", Outcome: command.OutcomeDifferent, From: &command.KeyVersion{}}
	extra := command.KeyResult{Key: "k", Outcome: command.OutcomeDifferent, To: &command.KeyVersion{}}
	for _, c := range []struct {
		mode       string
		difference command.KeyResult
		status     int
	}{
		{"repair", lacking, 1}, {"repair", extra, 1}, {"overwrite", lacking, 1}, {"overwrite", extra, 0},
		{"keep", lacking, 1}, {"keep", extra, 0}, {"move", extra, 0},
	} {
		newJobStub(t, []command.KeyResult{c.difference})
		r := clitest.Run(t, "", "migrate", "from", "here/a/", "--prefix", "b/", "--once", "--mode", c.mode)
		if r.Status != c.status || strings.Contains(r.Out, "different a/k") != (c.status == 1) {
			t.Errorf("%s with %+v: %+v", c.mode, c.difference, r)
		}
	}
}
