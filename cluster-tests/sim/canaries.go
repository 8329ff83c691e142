//go:build linux

package sim

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
)

var _ fault.Canaries = (*Cluster)(nil)

// WriteCanary implements fault.Canaries.
func (c *Cluster) WriteCanary(ctx context.Context, key, value string) error {
	return c.withLeader(ctx, func(ctx context.Context, m *member) error {
		_, err := c.do(ctx, m, http.MethodPut, workload.Key(workload.CanaryFolder+key), strings.NewReader(value))
		return err
	})
}

// ReadCanary implements fault.Canaries.
func (c *Cluster) ReadCanary(ctx context.Context, name, key string) (r fault.Reading, err error) {
	node, asked := c.client(c.member(name)), time.Now()
	node.Client = c.operator
	a, err := node.Do(ctx, http.MethodGet, workload.Key(workload.CanaryFolder+key)+"?stale&raw", nil)
	switch {
	case err != nil:
		return r, err
	case a.Status == http.StatusInternalServerError && strings.HasPrefix(string(a.Body), command.ErrCorrupt.Message):
		return r, fmt.Errorf("%w: %s", fault.ErrCorrupt, a.Body)
	case a.Status != http.StatusOK:
		return r, fmt.Errorf("status %d: %s", a.Status, strings.TrimSpace(string(a.Body)))
	}
	r.Value = string(a.Body)
	if ms, err := strconv.Atoi(a.Header.Get("X-Holdfast-Staleness")); err == nil {
		r.FreshAsOf = asked.Add(-time.Duration(ms) * time.Millisecond)
	} else if asOf := a.Header.Get("X-Holdfast-Fresh-As-Of"); asOf != "" {
		r.FreshAsOf, err = time.Parse(time.RFC3339Nano, asOf)
		return r, err
	}
	return r, nil
}

// InSync implements fault.Canaries.
func (c *Cluster) InSync(ctx context.Context, name string) bool {
	s, err := c.status(ctx, c.member(name))
	return err == nil && s.Status == command.ReplicaCaughtUp && len(s.Damaged) == 0
}
