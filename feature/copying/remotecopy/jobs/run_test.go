package jobs

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/tasklease"
)

// grantingLeader grants every claim.
type grantingLeader struct{ tasklease.Leader }

func (grantingLeader) Claim(context.Context, string, []byte) (bool, error) { return true, nil }

func TestRun_MakesNoCallsAfterItsTokenIsDeleted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	deleted := func(context.Context) (*acl.Identity, error) {
		cancel() // stop the retries
		return nil, command.ErrForbidden
	}
	m := &Manager{Log: hclog.NewNullLogger(), Server: func(command.Author) *remotecopy.Server { return &remotecopy.Server{Who: deleted} }}
	task := tasklease.Task{Leader: grantingLeader{}, Eligible: func() bool { return true }}
	r := &run{m: m, record: &record{Author: command.Author{Accessor: command.UUID{1}}}, lease: task.Acquire(ctx)}
	err := r.retry(ctx, func() error {
		t.Error("the job called another store")
		return nil
	})
	if err == nil {
		t.Error("the call succeeded")
	}
}

func TestLogOutcome_SaysWhatTheCountsCover(t *testing.T) {
	var log strings.Builder
	m := &Manager{Log: hclog.New(&hclog.LoggerOptions{Output: &log})}
	r := &run{record: &record{}, began: time.Date(2026, 3, 1, 14, 5, 0, 0, time.UTC)}
	r.record.Spec.Kind = command.JobMirror
	m.logOutcome(r, command.JobProgress{State: command.JobDone})
	if got := log.String(); !strings.Contains(got, "the counts cover only its last run") || !strings.Contains(got, "2026-03-01T14:05:00Z") {
		t.Error(got)
	}
}
