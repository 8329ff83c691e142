package jobs

import (
	"context"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

func TestRun_MakesNoCallsAfterItsTokenIsDeleted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	deleted := func(context.Context) (*acl.Identity, error) {
		cancel() // stop the retries
		return nil, command.ErrForbidden
	}
	m := &Manager{Config: Config{Log: hclog.NewNullLogger(), Server: func(command.Author) *transfer.Server { return &transfer.Server{Who: deleted} }}}
	r := &run{m: m, record: &record{Author: command.Author{Accessor: command.UUID{1}}}, leaseExpiry: time.Now().Add(time.Hour)}
	err := r.retry(ctx, func() error {
		t.Error("the job called another store")
		return nil
	})
	if err == nil {
		t.Error("the call succeeded")
	}
}
