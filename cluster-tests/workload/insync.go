package workload

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Status is a node's replica status, from /v1/replica/status.
type Status struct {
	Mode, Status string
	// Applied is the node's revision, and Lineage is the hash of all changes up to it.
	Applied uint64
	Lineage string
	// HistoryFrom is the first revision for which a new replica has history, or 0 once it has all
	// history.
	HistoryFrom uint64
	// Diverged is the first revision at which the node knows its data to be wrong, or 0.
	Diverged uint64
	Disk     command.DiskState
	// Edge is set only on an edge.
	Edge command.EdgeState

	LocksPaused int64 // in milliseconds
}

// Status fetches the node's replica status.
func (n *Node) Status(ctx context.Context) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var s Status
	a, err := n.DoContext(ctx, http.MethodGet, "/v1/replica/status", nil)
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %.200s", a.Status, a.Body)
	}
	if err == nil {
		err = json.Unmarshal(a.Body, &s)
	}
	return s, err
}

// Divergence is the error for two nodes that hold different data at the same revision. Unlike lag,
// this does not go away by waiting.
type Divergence struct{ What string }

func (d *Divergence) Error() string { return "DIVERGED: " + d.What }

// AwaitInSync waits until all nodes have the same revision and lineage, and thus the same data, and have
// their full history. It returns a *Divergence if two nodes report different lineages for one
// revision, and another error if ctx is done first.
func AwaitInSync(ctx context.Context, nodes []*Node) (Status, error) {
	type seen struct {
		node    *Node
		lineage string
	}
	lineages := map[uint64]seen{}
	for {
		var all []Status
		var last error
		for _, n := range nodes {
			s, err := n.Status(ctx)
			if err != nil {
				last = fmt.Errorf("%s: %w", n, err)
				continue
			}
			if s.Lineage == "" {
				last = fmt.Errorf("%s has no state yet", n)
				continue
			}
			if s.Diverged > 0 {
				return s, &Divergence{fmt.Sprintf("%s says that it is wrong from revision %d on", n, s.Diverged)}
			}
			other, ok := lineages[s.Applied]
			if ok && other.lineage != s.Lineage {
				return s, &Divergence{fmt.Sprintf("at revision %d %s has lineage %s and %s has %s", s.Applied, n, s.Lineage, other.node, other.lineage)}
			}
			lineages[s.Applied] = seen{n, s.Lineage}
			all = append(all, s)
		}
		if len(all) == len(nodes) {
			first := slices.IndexFunc(all, func(s Status) bool { return s.Applied != all[0].Applied || s.HistoryFrom > 0 })
			if first < 0 && all[0].Applied > 0 {
				return all[0], nil
			}
			last = fmt.Errorf("revisions of %v: %+v", nodes, all)
		}
		if ctx.Err() != nil {
			return Status{}, fmt.Errorf("not caught up: %w", last)
		}
		retry.Sleep(ctx, 20*time.Millisecond)
	}
}

// AwaitLeaderContact waits until each node has served a consistent read, and is not replacing its copy of the
// data. If all voters were rolled back, a learner rightly holds the abandoned history until then, so its lineage
// cannot be compared yet.
func AwaitLeaderContact(ctx context.Context, nodes []*Node) error {
	for _, n := range nodes {
		for {
			a, err := n.DoContext(ctx, http.MethodGet, "/v1/kv/?count&consistent", nil)
			if err == nil && (a.Status == http.StatusOK || a.Status == http.StatusNotFound) {
				if s, err := n.Status(ctx); err == nil && s.Disk != command.DiskFailed { // such a learner forwards reads
					break
				}
			}
			if !retry.Sleep(ctx, 20*time.Millisecond) {
				return fmt.Errorf("%s serves no consistent read from a working replica: status %d, %.200s, error %v", n, a.Status, a.Body, err)
			}
		}
	}
	return nil
}

// CheckInSync waits until all nodes are in sync, and then compares their contents with SameContents.
func CheckInSync(ctx context.Context, nodes []*Node) error {
	s, err := AwaitInSync(ctx, nodes)
	if err != nil {
		return err
	}
	return SameContents(ctx, nodes, s.Applied)
}

// pageSize is the number of entries compared at a time.
const pageSize = 2000

// SameContents compares the nodes' data at a revision that all of them have. It compares every key
// with its value, flags, revisions and lock. It also compares the sessions, unless a node has moved
// past the revision. It returns a *Divergence if the data differs, and another error if a request
// fails.
func SameContents(ctx context.Context, nodes []*Node, revision uint64) error {
	for after := ""; ; {
		path := fmt.Sprintf("%s?recurse&stale&rev=%d&limit=%d&after=%s", Key(""), revision, pageSize, url.QueryEscape(after))
		var page []Entry
		for i, n := range nodes {
			a, err := n.Do(ctx, http.MethodGet, path, nil)
			if err != nil {
				return fmt.Errorf("contents of %s: %w", n, err)
			}
			entries, err := a.Entries()
			if err != nil {
				return fmt.Errorf("contents of %s: %w", n, err)
			}
			if i == 0 {
				page = entries
			} else if what := difference(page, entries); what != "" {
				return &Divergence{fmt.Sprintf("at revision %d %s and %s differ: %s", revision, nodes[0], n, what)}
			}
		}
		if len(page) < pageSize {
			break
		}
		after = page[len(page)-1].Key
	}
	var first Response
	for i, n := range nodes {
		a, err := n.Do(ctx, http.MethodGet, "/v1/session/list?stale", nil)
		if err != nil || a.Status != http.StatusOK {
			return fmt.Errorf("sessions of %s: %d %.200s, %w", n, a.Status, a.Body, err)
		}
		if applied, err := a.Applied(); err != nil || applied != revision {
			return err // a session has expired in the meantime
		}
		if i == 0 {
			first = a
		} else if !bytes.Equal(a.Body, first.Body) {
			return &Divergence{fmt.Sprintf("at revision %d %s has sessions %s and %s has %s", revision, nodes[0], first.Body, n, a.Body)}
		}
	}
	return nil
}

// difference describes the first difference between two lists of entries, or returns "" if they are
// equal.
func difference(a, b []Entry) string {
	for i := range max(len(a), len(b)) {
		switch {
		case i >= len(a):
			return fmt.Sprintf("only the second has %+v", b[i])
		case i >= len(b):
			return fmt.Sprintf("only the first has %+v", a[i])
		case a[i].Key != b[i].Key:
			if strings.Compare(a[i].Key, b[i].Key) < 0 {
				return fmt.Sprintf("only the first has %+v", a[i])
			}
			return fmt.Sprintf("only the second has %+v", b[i])
		case !bytes.Equal(a[i].Value, b[i].Value), a[i].Flags != b[i].Flags, a[i].Session != b[i].Session,
			a[i].LockIndex != b[i].LockIndex, a[i].CreateIndex != b[i].CreateIndex, a[i].ModifyIndex != b[i].ModifyIndex:
			return fmt.Sprintf("%+v and %+v", a[i], b[i])
		}
	}
	return ""
}
