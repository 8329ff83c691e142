package workload

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Members returns the nodes that are not edges.
func Members(nodes []*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return n.Edge })
}

// Edges returns the nodes that are edges.
func Edges(nodes []*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return !n.Edge })
}

// turnedAway reports the requests that were rejected as forbidden, or as outside an edge's subset.
// The workloads stay within the subset, and use a session only where it is valid, so that would hide
// the edges from the checkers. Only Subsets expects such responses.
func turnedAway(ops []history.Op) (found []Anomaly) {
	for _, o := range ops {
		if o.Workload != NewSubsets().Name() && (strings.HasPrefix(o.Why, "403 ") || strings.HasPrefix(o.Why, "421 ")) {
			found = append(found, anomaly("turned away", "the request is allowed at this node", o))
		}
	}
	return found
}

// AwaitEdges waits until each edge has caught up and holds the subset of its site's policy, and each
// site has exactly one link to a member. The first node must be a member.
func AwaitEdges(ctx context.Context, nodes []*Node) error {
	return untilSettled(ctx, func() error { return edgesSettled(ctx, nodes[0], Edges(nodes)) })
}

// untilSettled repeats check until it returns nil or a *Divergence, or until ctx is done.
func untilSettled(ctx context.Context, check func() error) error {
	var last error
	for {
		err := check()
		if _, diverged := errors.AsType[*Divergence](err); diverged || err == nil {
			return err
		}
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if !retry.Sleep(ctx, 200*time.Millisecond) {
			return fmt.Errorf("the edges do not settle: %w", last)
		}
	}
}

func edgesSettled(ctx context.Context, member *Node, edges []*Node) error {
	links := map[string][]string{}
	for _, n := range edges {
		subset, err := subsetOf(ctx, member, n.Site)
		if err != nil {
			return err
		}
		if _, _, err := n.list(ctx, keptFolder+"00", consistent); err != nil {
			return err
		}
		switch s, err := n.Status(ctx); {
		case err != nil:
			return fmt.Errorf("%s: %w", n, err)
		case s.Status != command.ReplicaCaughtUp || !slices.Equal(s.Edge.Subset, subset):
			return fmt.Errorf("%s should hold %v, and has the status %+v", n, subset, s)
		case len(s.Edge.Path) == 1:
			links[n.Site] = append(links[n.Site], n.Name)
		}
	}
	for _, n := range edges {
		if len(links[n.Site]) != 1 {
			return fmt.Errorf("site %s should have one link to a member, but these edges have one: %v", n.Site, links[n.Site])
		}
	}
	return nil
}

// subsetOf asks a member which keys the edges of a site should hold.
func subsetOf(ctx context.Context, member *Node, site string) (command.Subset, error) {
	var policies command.SitePolicies
	a, err := member.Do(ctx, http.MethodGet, "/v1/site-policies?"+consistent, nil)
	if err == nil {
		err = json.Unmarshal(a.Body, &policies)
	}
	if err != nil {
		return nil, fmt.Errorf("site policies at %s: %.200q: %w", member, a.Body, err)
	}
	return policies.Select(site, nil).Subset(site), nil
}

// list returns the entries under a prefix, and the node's revision.
func (n *Node) list(ctx context.Context, prefix, query string) (entries []Entry, applied uint64, err error) {
	a, err := n.Do(ctx, http.MethodGet, Key(prefix)+"?recurse&"+query, nil)
	if err == nil {
		entries, err = a.Entries()
	}
	if err == nil {
		applied, err = a.Applied()
	}
	if err != nil {
		return nil, 0, fmt.Errorf("list %q at %s: %w", prefix, n, err)
	}
	return entries, applied, nil
}

// CheckEdges waits as AwaitEdges does, and then compares each edge with the first node: the keys of
// its subset, and their history. It also searches the edge's data directory, which the function
// dataDir returns, for the values of the Subsets workload that are outside its subset.
//
// An edge drops its history when the cluster has lost revisions. If rewound is set, it may therefore
// have less history than a member.
func CheckEdges(ctx context.Context, nodes []*Node, rewound bool, dataDir func(name string) string) error {
	if err := AwaitEdges(ctx, nodes); err != nil {
		return err
	}
	for _, n := range Edges(nodes) {
		if err := untilSettled(ctx, func() error {
			subset, err := subsetOf(ctx, nodes[0], n.Site)
			for i := 0; err == nil && i < len(subset); i++ {
				err = samePrefix(ctx, nodes[0], n, subset[i], rewound)
			}
			var kept []Entry // none if a restore has removed them
			if err == nil {
				kept, _, err = nodes[0].list(ctx, keptFolder, consistent)
			}
			if err != nil {
				return err
			}
			return checkFiles(n, dataDir(n.Name), subset, len(kept) > 0)
		}); err != nil {
			return err
		}
	}
	return nil
}

// samePrefix compares the keys and the history under one prefix, at the edge's current revision.
func samePrefix(ctx context.Context, member, edge *Node, prefix string, rewound bool) error {
	got, revision, err := edge.list(ctx, prefix, consistent)
	if err != nil {
		return err
	}
	want, _, err := member.list(ctx, prefix, fmt.Sprintf("%s&rev=%d", consistent, revision))
	if err != nil {
		return err
	}
	if what := difference(want, got); what != "" {
		return &Divergence{fmt.Sprintf("at revision %d %s and %s differ: %s", revision, member, edge, what)}
	}
	gotLog, err := readLog(ctx, edge, prefix, revision)
	if err != nil {
		return err
	}
	wantLog, err := readLog(ctx, member, prefix, revision)
	if err != nil {
		return err
	}
	if gotLog.From > wantLog.From && !rewound {
		return &Divergence{fmt.Sprintf("the history of %q begins at %d on %s, but at %d on %s", prefix, wantLog.From, member, gotLog.From, edge)}
	}
	// The changes at the oldest revision of a history lack their predecessors.
	tooOld := func(c Change) bool { return c.Index <= max(gotLog.From, wantLog.From) }
	a, b := slices.DeleteFunc(wantLog.Changes, tooOld), slices.DeleteFunc(gotLog.Changes, tooOld)
	if !slices.EqualFunc(a, b, func(x, y Change) bool {
		return x.Index == y.Index && x.Op == y.Op && x.KV.equal(y.KV) && x.Prev == y.Prev
	}) {
		return &Divergence{fmt.Sprintf("%s and %s have different histories of %q: %s", member, edge, prefix, firstDifference(a, b))}
	}
	return nil
}

// checkFiles verifies that an edge's files have the values of exactly the folders in its subset.
// hasKept says whether the cluster has any key in the folder that every edge holds.
func checkFiles(edge *Node, dir string, subset command.Subset, hasKept bool) error {
	found := map[string]string{} // file by folder
	err := filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		content, err := os.ReadFile(path)
		for _, folder := range subsetFolders {
			if bytes.Contains(content, []byte(marker(folder))) {
				found[folder] = d.Name()
			}
		}
		return err
	})
	for _, folder := range subsetFolders {
		if file, ok := found[folder]; ok && !subset.Covers(folder) {
			return &Divergence{fmt.Sprintf("%s has values of %s in its file %s, although they are outside its subset", edge, folder, file)}
		}
	}
	if _, ok := found[keptFolder]; err == nil && hasKept && !ok {
		return fmt.Errorf("the files of %s lack the values of %s, so searching them proves nothing", edge, keptFolder)
	}
	return err
}
