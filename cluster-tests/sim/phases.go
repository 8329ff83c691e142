//go:build linux

package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// To force a state transfer, the simulation writes bulkKeys values of bulkValueSize bytes. That is
// more than the few hundred entries that the log always retains, and enough data for the transfer
// to take a while.
const (
	bulkKeys      = 400
	bulkValueSize = 1 << 10
)

// fastPoll is the polling interval for conditions that hold only briefly, and slowPoll for
// conditions that stay true.
const (
	fastPoll = 20 * time.Millisecond
	slowPoll = 500 * time.Millisecond
)

// reaches reports whether the members of a cluster with this plan can be made to perform the
// operation m.
func (p *plan) reaches(m fault.Phase) bool {
	// The WAL log store deletes only whole segment files, so its log never gets short enough.
	copies := p.shortLog && p.logStore == raftlog.Bolt
	switch m {
	case fault.FullCopy:
		return copies
	case fault.Delta:
		return copies && !p.shortHistory
	case fault.Compaction:
		return p.shortHistory
	}
	return true
}

// Trigger implements fault.Phases.
func (c *Cluster) Trigger(ctx context.Context, m fault.Phase, name string) error {
	switch m {
	case fault.FullCopy:
		if err := c.outpace(ctx, 0); err != nil {
			return err
		}
		if err := c.Admit(ctx, name); err != nil {
			return err
		}
		return c.awaitStateTransfer(ctx, name)
	case fault.Delta:
		s, err := c.status(ctx, c.member(name))
		if err != nil {
			return fmt.Errorf("%w: %w", fault.ErrMissed, err)
		}
		if err := c.Kill(ctx, name); err != nil {
			return err
		}
		if err := c.outpace(ctx, s.AppliedIndex); err != nil {
			return err
		}
		if err := c.Start(ctx, name); err != nil {
			return err
		}
		return c.awaitStateTransfer(ctx, name)
	case fault.Compaction:
		const oldest = "holdfast_store_oldest_revision"
		before := c.metric(ctx, c.member(name), oldest)
		return poll(ctx, fastPoll, "compaction at "+name, func() bool {
			now := c.metric(ctx, c.member(name), oldest)
			return before != "" && now != "" && now != before
		})
	case fault.Transfer:
		leader := c.member(name)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), operatorTimeout)
		ended := make(chan error, 1)
		go func() { // exits when ctx times out
			defer cancel()
			ended <- c.transfer(ctx, leader, "")
		}()
		select {
		case err := <-ended:
			if err != nil {
				return fmt.Errorf("%w: %w", fault.ErrMissed, err)
			}
		case <-time.After(3 * time.Millisecond): // the transfer has been requested and has barely started
		}
		return nil
	}
	return fmt.Errorf("%w: nobody knows the moment %s", fault.ErrMissed, m)
}

// outpace writes unrelated keys until the leader has dropped the log entry that follows the given
// index. A member that has not applied anything beyond that index then needs a state transfer.
func (c *Cluster) outpace(ctx context.Context, index uint64) error {
	value := make([]byte, bulkValueSize)
	source := rand.NewChaCha8([32]byte{})
	for i := range bulkKeys {
		_, _ = source.Read(value) // random data does not compress
		err := c.withLeader(ctx, func(ctx context.Context, m *member) error {
			_, err := c.do(ctx, m, http.MethodPut, fmt.Sprint("/v1/kv/bulk/", i), bytes.NewReader(value))
			return err
		})
		if err != nil {
			return fmt.Errorf("%w: %w", fault.ErrMissed, err)
		}
	}
	return poll(ctx, slowPoll, "a log that has lost its beginning", func() bool {
		first := uint64(0)
		_ = c.withLeader(ctx, func(ctx context.Context, m *member) error {
			body, err := c.do(ctx, m, http.MethodGet, "/v1/replicas", nil)
			var rows []command.Replica
			if err != nil || json.Unmarshal(body, &rows) != nil {
				return err
			}
			for _, r := range rows {
				first = max(first, r.Log.First)
			}
			return nil
		})
		return first > index+1
	})
}

// awaitStateTransfer waits until any other member is sending a state transfer.
func (c *Cluster) awaitStateTransfer(ctx context.Context, to string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // by then the transfer is over or was not needed
	defer cancel()
	return poll(ctx, fastPoll, "a copy to "+to, func() bool {
		return slices.ContainsFunc(c.members, func(m *member) bool {
			if m.Name == to || !m.running() {
				return false
			}
			open := c.metric(ctx, m, "holdfast_copies_sent_open")
			return open != "" && open != "0"
		})
	})
}

// poll calls cond at the given interval until it returns true. It returns fault.ErrMissed if ctx is
// done first.
func poll(ctx context.Context, interval time.Duration, what string, cond func() bool) error {
	for !cond() {
		if !retry.Sleep(ctx, interval) {
			return fmt.Errorf("%w: %s was not seen", fault.ErrMissed, what)
		}
	}
	return nil
}

// metric returns the value of one of a member's metrics, or "" if the member does not respond or
// lacks the metric.
func (c *Cluster) metric(ctx context.Context, m *member, name string) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	body, err := c.do(ctx, m, http.MethodGet, "/metrics", nil)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(body)) {
		if value, found := strings.CutPrefix(line, name+" "); found {
			return strings.TrimSpace(value)
		}
	}
	return ""
}
