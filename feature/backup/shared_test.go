package backup

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
)

// failingNode counts proposals, and fails each with err.
type failingNode struct {
	Node
	err       error
	proposals int
}

func (n *failingNode) Propose(context.Context, command.Command) (command.Result, error) {
	n.proposals++
	if isRejection(n.err) {
		return command.Result{Err: n.err}, nil
	}
	return command.Result{}, n.err
}

func TestSetUnshared_LogsOnceAndRarelyRepeatsARejectedReport(t *testing.T) {
	const seconds = 90
	for failure, want := range map[error]int{command.ErrForbidden: 2, command.ErrWrongCertificate: 2, command.ErrNotLeader: seconds} {
		synctest.Test(t, func(t *testing.T) {
			var log strings.Builder
			n := &failingNode{err: failure}
			s := New(n, nil, time.Now, hclog.New(&hclog.LoggerOptions{Output: &log}))
			for range seconds {
				if err := s.setUnshared(t.Context(), backupcoverage.CoverageRecord{}, 1, "l1", true); !errors.Is(err, failure) {
					t.Fatalf("got %v, want %v", err, failure)
				}
				<-time.After(time.Second)
			}
			if lines := strings.Count(log.String(), "\n"); n.proposals != want || lines != 1 {
				t.Errorf("%v: got %d proposals and %d log lines, want %d and 1", failure, n.proposals, lines, want)
			}
		})
	}
}
