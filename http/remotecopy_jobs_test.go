package http

import (
	"context"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// FakeJobs lists fixed jobs, and records how the last one was ended.
type FakeJobs struct {
	all []command.Job
	how string
}

// JobsOf returns the jobs of a fake node.
func JobsOf(n Node) *FakeJobs { return n.(interface{ ownJobs() *FakeJobs }).ownJobs() }

func (n *fakeNode) ownJobs() *FakeJobs { return &n.jobs }

// IdentifyJob resolves the token of a job. The external test package sets it.
var IdentifyJob func(context.Context, *Server, command.Author) error

func (j *FakeJobs) List(context.Context) ([]command.Job, error) { return slices.Clone(j.all), nil }

func (*FakeJobs) Get(context.Context, string) (command.Job, error) { return command.Job{}, nil }

func (j *FakeJobs) End(_ context.Context, _ command.Author, _ string, abandon, _ bool) error {
	j.how = "ended"
	if abandon {
		j.how = "abandoned"
	}
	return nil
}

func TestDeleteJob_ParsesForceAsABoolean(t *testing.T) {
	n := newFakeNode()
	s, jobs := newTestServer(t, n), &n.jobs
	for query, want := range map[string]string{
		"": "ended", "?force=false": "ended", "?force=False": "ended", "?force=0": "ended",
		"?force": "abandoned", "?force=true": "abandoned", "?force=1": "abandoned",
		"?force=no": "",
	} {
		jobs.how = ""
		w := ask(t, s, "DELETE", "/v1/jobs/a"+query, nil)
		if jobs.how != want || (w.Code == 400) != (want == "") {
			t.Errorf("%q: status %d, job %q; want %q", query, w.Code, jobs.how, want)
		}
	}
}
