package http_test

import (
	"context"
	"encoding/json"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/http"
)

var copyingConfig = copying.Config{Log: hclog.NewNullLogger()}

func init() {
	http.IdentifyJob = func(ctx context.Context, s *http.Server, a command.Author) error {
		_, err := copyingConfig.ServerFor(s, a).Who(ctx)
		return err
	}
}

// fakeJobs adds the operations that the tests only need to reach. They all fail.
type fakeJobs struct{ *http.FakeJobs }

func (fakeJobs) Effects(context.Context, *command.Plan, command.Author, command.JobSpec, remotecopy.KeyPlanner) error {
	return command.ErrNotReady
}

func (fakeJobs) SwitchEffects(context.Context, *command.Plan, string) error {
	return command.ErrNotReady
}

func (fakeJobs) Results(context.Context, command.Author, string, string) (json.RawMessage, error) {
	return nil, command.ErrNotReady
}

func (fakeJobs) Create(context.Context, command.Author, command.JobSpec) (command.Job, error) {
	return command.Job{}, command.ErrNotReady
}

func (fakeJobs) Pause(context.Context, string) (command.Job, error) {
	return command.Job{}, command.ErrNotReady
}

func (fakeJobs) Resume(context.Context, command.Author, string, []command.JobRenewal) (command.Job, error) {
	return command.Job{}, command.ErrNotReady
}

func (fakeJobs) Switch(context.Context, string, bool, bool) (command.Job, error) {
	return command.Job{}, command.ErrNotReady
}
