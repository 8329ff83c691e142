package agent

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/disk"
)

// startup runs the startup steps that wait for the disk. If a step takes too long, it reports that
// in the log and to clients.
type startup struct {
	ctx     context.Context
	cfg     Config
	log     hclog.Logger
	clients *standIn // nil until the client port is open
}

// stepFailed wraps the error of a startup step. A later start may succeed.
type stepFailed struct{ error }

func (e stepFailed) Unwrap() error { return e.error }

// stepStalls is the multiple of disk.Limits.Stall after which a step counts as stalled. A step
// makes many disk calls.
const stepStalls = 5

// step runs do, which waits for the disk. Once the step counts as stalled, step returns when the
// context is cancelled, even if do still blocks.
func (s *startup) step(what string, do func() error) error {
	done := make(chan error, 1)
	go func() {
		err := do()
		if err != nil {
			err = stepFailed{err}
		}
		done <- err
	}()
	limit := stepStalls * cmp.Or(s.cfg.Disk.Stall, disk.DefaultLimits.Stall)
	began, late := time.Now(), time.NewTimer(limit)
	defer late.Stop()
	select {
	case err := <-done:
		return err
	case <-late.C:
	}
	s.log.Error("the node cannot start because the disk is stalled", "call", what, "since", time.Since(began).Round(time.Millisecond))
	tick := time.NewTicker(diskPollPeriod)
	defer tick.Stop()
	for {
		took := time.Since(began)
		if s.clients != nil {
			s.clients.SetStatus(nodestatus.Disk{State: command.DiskStalled, Call: what, Stalled: took},
				fmt.Sprintf("the disk is stalled: an attempt to %s has been running for %v", what, took.Round(time.Second)))
		}
		select {
		case err := <-done:
			s.log.Warn("the disk responds again", "after", time.Since(began).Round(time.Millisecond))
			return err
		case <-tick.C:
		case <-s.ctx.Done():
			return fmt.Errorf("the disk is stalled: an attempt to %s did not finish in %v", what, took.Round(time.Second))
		}
	}
}

// backOff waits before a failed start is retried. It returns false if the context is cancelled
// first.
func (s *startup) backOff(r *recovery) bool {
	if r.problem == nil {
		return true
	}
	s.log.Error("the node cannot start; retrying", "in", r.backoff, "error", r.problem)
	s.clients.SetStatus(nodestatus.Disk{State: command.DiskFailed}, fmt.Sprintf("%v (the node retries automatically)", r.problem))
	return retry.Sleep(s.ctx, r.backoff)
}
