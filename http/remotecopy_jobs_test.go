package http

import (
	"context"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// endedJobs records how the last job was ended.
type endedJobs struct {
	Jobs
	how string
}

func (*endedJobs) Get(context.Context, string) (command.Job, error) { return command.Job{}, nil }

func (j *endedJobs) End(_ context.Context, _ command.Author, _ string, abandon, _ bool) error {
	j.how = "ended"
	if abandon {
		j.how = "abandoned"
	}
	return nil
}

func TestDeleteJob_ParsesForceAsABoolean(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	for query, want := range map[string]string{
		"": "ended", "?force=false": "ended", "?force=False": "ended", "?force=0": "ended",
		"?force": "abandoned", "?force=true": "abandoned", "?force=1": "abandoned",
		"?force=no": "",
	} {
		jobs := &endedJobs{}
		s.cfg.Jobs = jobs
		w := ask(t, s, "DELETE", "/v1/jobs/a"+query, nil)
		if jobs.how != want || (w.Code == 400) != (want == "") {
			t.Errorf("%q: status %d, job %q; want %q", query, w.Code, jobs.how, want)
		}
	}
}
