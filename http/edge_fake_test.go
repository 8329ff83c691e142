package http

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/effect"
)

// fakeEdge presents a fakeNode as an edge that holds a subset of its keys. The fakeNode's mutex
// guards the subset.
type fakeEdge struct {
	*fakeNode
	subset command.Subset
	// foreign is the ID of a session that exists at another site.
	foreign string
}

// newEdgeServer returns the server of an edge that holds the prefixes of n.
func newEdgeServer(t testing.TB, n *fakeNode, prefixes []string, change ...func(*Config)) (*fakeEdge, *Server) {
	n.waits, n.status.State, n.status.Site = true, "Learner", "shop-1"
	e := &fakeEdge{fakeNode: n, subset: keyrecord.NewSubset(prefixes...)}
	return e, newTestServer(t, e, append(change, func(c *Config) { c.Edge = e })...)
}

// hold changes the subset without a new revision, and wakes all watches.
func (e *fakeEdge) hold(prefixes ...string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.subset = keyrecord.NewSubset(prefixes...)
	e.wake(func(command.Target) bool { return true })
}

func (e *fakeEdge) CheckSession(_ context.Context, id string) error {
	if id == e.foreign {
		return command.ErrOutsideSubset
	}
	return nil
}

// ReviewRenaming stands for a member that is too old for the query.
func (*fakeEdge) ReviewRenaming(context.Context, effect.Question) ([]effect.Verdict, error) {
	return nil, command.ErrNotOnEdge
}

func (e *fakeEdge) Served() command.Subset { return e.ReplicaStatus().Edge.Subset }

func (e *fakeEdge) ReplicaStatus() command.ReplicaStatus {
	e.mu.Lock()
	defer e.mu.Unlock()
	return command.ReplicaStatus{Mode: "edge", Edge: &command.EdgeState{Subset: e.subset}}
}

func (e *fakeEdge) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	return e.fakeNode.Read(ctx, o, func(v command.View) error { return fn(edgeView{v, e.subset, o.Held}) })
}

// edgeView rejects reads beyond a subset or, if held is set, limits listings to it.
type edgeView struct {
	command.View
	subset command.Subset
	held   bool
}

// within calls read if the view may serve the key or prefix.
func (v edgeView) within(prefix string, listing bool, read func() error) error {
	if v.subset.Covers(prefix) || (listing && v.held) {
		return read()
	}
	return command.ErrOutsideSubset.With("it holds %v", v.subset)
}

func (v edgeView) Get(key string) (r command.Record, err error) {
	err = v.within(key, false, func() (err error) { r, err = v.View.Get(key); return err })
	return r, err
}

func (v edgeView) GetAt(key string, revision uint64) (r command.Record, err error) {
	err = v.within(key, false, func() (err error) { r, err = v.View.GetAt(key, revision); return err })
	return r, err
}

func (v edgeView) KeyHistory(key string, fn func(command.Change) bool) error {
	return v.within(key, false, func() error { return v.View.KeyHistory(key, fn) })
}

func (v edgeView) Scan(prefix, after string, fn func(command.Record) bool) error {
	return v.ScanAt(command.Range{Prefix: prefix, After: after}, v.Revision(), fn)
}

func (v edgeView) ScanAt(keys command.Range, revision uint64, fn func(command.Record) bool) error {
	return v.within(keys.Prefix, true, func() error {
		return v.View.ScanAt(keys, revision, func(r command.Record) bool { return !v.subset.Covers(r.Key) || fn(r) })
	})
}

func (v edgeView) ScanKeys(prefix, after string, fn func(string, uint64) bool) error {
	return v.ScanKeysAt(command.Range{Prefix: prefix, After: after}, v.Revision(), fn)
}

func (v edgeView) ScanKeysAt(keys command.Range, revision uint64, fn func(string, uint64) bool) error {
	return v.ScanAt(keys, revision, func(r command.Record) bool { return fn(r.Key, r.ModifyRevision) })
}

func (v edgeView) TreeSize(prefix string) (keys, bytes uint64, err error) {
	err = v.Scan(prefix, "", func(r command.Record) bool {
		keys, bytes = keys+1, bytes+uint64(len(r.Key)+len(r.Value))
		return true
	})
	return keys, bytes, err
}

func (v edgeView) Locks(prefix string, fn func(key, session string) bool) error {
	return v.within(prefix, true, func() error {
		return v.View.Locks(prefix, func(key, session string) bool { return !v.subset.Covers(key) || fn(key, session) })
	})
}

func (v edgeView) ChangesAfter(prefix string, after command.Position, to uint64, fn func(command.Change) bool) error {
	return v.within(prefix, true, func() error {
		return v.View.ChangesAfter(prefix, after, to, func(c command.Change) bool { return !v.subset.Covers(c.Record.Key) || fn(c) })
	})
}

// fakeRegistry is an EdgeSurvey and an edges.Registry with a list of edges.
type fakeRegistry struct {
	mu    sync.Mutex
	edges []command.Edge
	calls int
	// before, if set, runs at the start of each call of Edges.
	before func(context.Context) error
}

// edgeAt returns an edge that is in sync. Its site is the part of its name before the dot.
func edgeAt(name, upstream string, applied uint64) command.Edge {
	site, _, _ := strings.Cut(name, ".")
	return command.Edge{Name: name, Site: site, ID: name, State: command.EdgeLevel, Upstream: upstream, Applied: applied}
}

func (r *fakeRegistry) use(c *Config) { c.Edges = r }

func (r *fakeRegistry) Edges(ctx context.Context, sites string) (command.Edges, error) {
	r.mu.Lock()
	r.calls++
	edges := slices.DeleteFunc(slices.Clone(r.edges), func(e command.Edge) bool { return !siterules.MatchSite(sites, e.Site) })
	before := r.before
	r.mu.Unlock()
	if before != nil {
		if err := before(ctx); err != nil {
			return command.Edges{}, err
		}
	}
	return command.Edges{Edges: edges}, nil
}

func (r *fakeRegistry) InspectEdge(_ context.Context, q edgeinfo.EdgeInquiry) (result edgeinfo.EdgeInspection, _ error) {
	name := q.Name
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.edges, func(e command.Edge) bool { return e.Name == name })
	if i < 0 {
		return result, command.ErrUnknownEdge
	}
	result.Status.Edge, result.Log.Lines = r.edges[i], []string{"first", "last"}
	result.Status.Replica.Damaged = []command.Corruption{{Problem: r.edges[i].Problem}}
	return result, nil
}

func (r *fakeRegistry) RemoveEdge(_ context.Context, name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.edges = slices.DeleteFunc(r.edges, func(e command.Edge) bool { return e.Name == name })
	return nil
}

func (v edgeView) IsEphemeral(rec command.Record) (bool, error) {
	s, err := v.Session(rec.Session)
	return s.Behavior == command.BehaviorDelete, err
}

func (*fakeEdge) ValidateValues(context.Context, string, []command.KV) (bool, error) {
	return false, nil
}

func (noEdges) RemoveEdge(_ context.Context, name string) error {
	return command.ErrNoTarget.With("no edge is named %q", name)
}

func (noEdges) InspectEdge(_ context.Context, q edgeinfo.EdgeInquiry) (edgeinfo.EdgeInspection, error) {
	return edgeinfo.EdgeInspection{}, command.ErrUnknownEdge.With("%q", q.Name)
}

// EdgesOf returns the fake in Config.Edges.
func EdgesOf(s *Server) EdgeSurvey { return s.cfg.Edges }
