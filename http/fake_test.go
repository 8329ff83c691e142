package http

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	nethttp "net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/rollout"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// fakeNode is a single-member Node that stores keys in a map. Each function field that is set
// overrides the corresponding method.
type fakeNode struct {
	jobs FakeJobs

	fakeTeams

	mu       sync.Mutex
	setting  []byte                     // the autopilot setting; nil if never set
	protocol uint32                     // the member's protocol version
	others   []command.Member           // further members
	settings map[string]command.Setting // written by SettingsChange
	changed  uint64                     // number of setting changes
	records  map[string]command.Record
	deleted  map[string]uint64 // key -> revision of its last delete
	history  []command.Change  // changes made by Propose, in order
	oldest   uint64            // the compaction point
	floor    uint64            // history before this revision has not been received
	restored uint64            // revision of the last snapshot restore
	cluster  string
	// These fields simulate a site promotion. The field left is the last revision that was kept
	// from the lost home site, and the field began is the first revision after the promotion.
	left, began uint64
	sessions    []command.Session // sorted by ID
	ended       uint64            // last revision that created or removed a session
	revision    uint64
	kv          uint64
	stepped     chan struct{} // closed when the revision increases; nil without waiters
	watching    map[chan struct{}]command.Target
	// waits makes reads wait for MinRevision. Otherwise they ignore it.
	waits bool

	propose      func(ctx context.Context, c command.Command) (command.Result, error)
	read         func(ctx context.Context, o command.ReadOptions) error
	snapshotFile func(begin func(revision uint64) io.Writer) error
	restore      func(snapshotFile io.Reader) (uint64, error)
	renew        func(id string) (command.Session, error)

	info     command.ReadInfo
	status   nodestatus.NodeStatus
	sites    []command.Site
	replica  command.ReplicaStatus
	learners []command.Replica
	waiters  map[string][]nodestatus.Waiter
	// membersAt is the revision of the last change of a member.
	membersAt uint64

	health, localHealth nodestatus.Health
	operated            []string // log of operator requests
	operatorErr         error    // returned for operator requests

	asked       command.ReadOptions // options of the last read
	askedBefore command.ReadOptions
	proposed    []command.Command
	author      []byte           // author of the last proposal
	awaited     []command.Result // recorded by AwaitWrite, which fails while behind is set
	behind      bool

	rollouts func(context.Context, rollout.Request) ([]command.Rollout, error)
}

func newFakeNode() *fakeNode {
	return &fakeNode{
		protocol: command.Protocol,
		settings: map[string]command.Setting{},
		records:  map[string]command.Record{},
		deleted:  map[string]uint64{},
		watching: map[chan struct{}]command.Target{},
		info: command.ReadInfo{
			Node: "n1", Site: "home", StalenessKnown: true, KnownLeader: true,
		},
		status: nodestatus.NodeStatus{
			ID: "n1-00", Name: "n1", Site: "home", RaftAddr: "10.0.0.1:8300", HTTPAddr: "10.0.0.1:8500",
			State: "Leader", Leader: "n1", LeaderRaftAddr: "10.0.0.1:8300",
			VoterRaftAddrs: []string{"10.0.0.1:8300"}, Term: 3, AppliedIndex: 17, Ready: true, Started: time.Unix(1700000000, 0),
		},
		replica:   command.ReplicaStatus{Running: true, Mode: "leader", Status: "level"},
		membersAt: 2,
	}
}

func (n *fakeNode) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	n.mu.Lock()
	n.proposed = append(n.proposed, c)
	n.author = provenance.AuthorOf(ctx)
	propose := n.propose
	n.mu.Unlock()
	if propose != nil {
		return propose(ctx, c)
	}
	return n.apply(c), nil
}

func (n *fakeNode) AwaitWrite(_ context.Context, res command.Result) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.awaited = append(n.awaited, res)
	return !n.behind
}

func (n *fakeNode) apply(c command.Command) command.Result {
	n.mu.Lock()
	defer n.mu.Unlock()
	next, ok, changed := n.revision+1, true, false
	record := func(r command.Record, deleted bool) {
		c := command.Change{Record: r, Deleted: deleted, Wall: wallOf(next), Author: n.author}
		c.At = command.Position{Revision: next}
		for _, old := range n.history {
			if old.At.Revision == next {
				c.At.K++
			}
			if old.Record.Key == r.Key {
				c.Prev = old.At
			}
		}
		n.history = append(n.history, c)
		n.wake(func(t command.Target) bool { // the woken reader runs once mu is released
			return (t.Kind == command.TargetKey && t.Key == r.Key) || (t.Kind == command.TargetPrefix && strings.HasPrefix(r.Key, t.Key))
		})
	}
	put := func(r command.Record) {
		old, exists := n.records[r.Key]
		r.CreateRevision, r.ModifyRevision = next, next
		if exists {
			r.CreateRevision = old.CreateRevision
		}
		n.records[r.Key], changed = r, true
		record(r, false)
	}
	remove := func(key string) {
		delete(n.records, key)
		record(command.Record{Key: key, ModifyRevision: next}, true)
		n.deleted[key], changed = next, true
	}
	switch c := c.(type) {
	case *command.SessionCreate:
		n.sessions = append(n.sessions, c.Session)
	case *command.Put:
		old := n.records[c.Key]
		switch c.Mode {
		case command.PutCAS:
			ok = old.ModifyRevision == c.Index
		case command.PutAcquire:
			return command.Result{Err: command.ErrInvalidSession}
		case command.PutRelease:
			ok = false
		}
		if ok {
			put(command.Record{Key: c.Key, Value: c.Value, Flags: c.Flags})
		}
	case *command.PutMany:
		for _, kv := range c.KVs {
			put(command.Record{Key: kv.Key, Value: kv.Value, Flags: kv.Flags})
		}
	case *command.Delete:
		if old, exists := n.records[c.Key]; exists {
			if ok = !c.CAS || old.ModifyRevision == c.Index; ok {
				remove(c.Key)
			}
		}
	case *command.SettingsChange:
		for _, s := range c.Changes {
			if s.CAS && n.settings[s.Name].ModifyRevision != s.Index {
				return command.Result{Revision: n.revision}
			}
		}
		for _, s := range c.Changes {
			old := n.settings[s.Name]
			fill(&old.CreateRevision, next)
			n.settings[s.Name] = (command.Setting{Name: s.Name, Value: s.Value, CreateRevision: old.CreateRevision, ModifyRevision: next})
			if s.Delete {
				delete(n.settings, s.Name)
			}
		}
		n.changed++
		n.wake(func(t command.Target) bool {
			return t.Kind == command.TargetSettings || t.Kind == command.TargetAnySetting
		})
		changed = true
	case *command.DeleteTree:
		for _, key := range slices.Sorted(maps.Keys(n.records)) {
			if strings.HasPrefix(key, c.Prefix) {
				remove(key)
			}
		}
	}
	if changed {
		n.revision, n.kv = next, next
		if n.stepped != nil {
			close(n.stepped)
			n.stepped = nil
		}
	}
	return command.Result{OK: ok, Revision: n.revision}
}

func (n *fakeNode) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	var late error
	if n.waits {
		late = n.await(ctx, o)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.askedBefore, n.asked = n.asked, o
	info := n.info
	info.Revision, info.Oldest = n.revision, n.oldest
	if late != nil {
		return info, late
	}
	if read := n.read; read != nil {
		unlocked := func() error {
			n.mu.Unlock() // the hook may block
			defer n.mu.Lock()
			return read(ctx, o)
		}
		if err := unlocked(); err != nil {
			return info, err
		}
	}
	// Call fn twice, to check that it starts over each time.
	if err := fn(fakeView{n: n}); err != nil {
		return info, err
	}
	return info, fn(fakeView{n: n})
}

// behind is a read hook for a node that lags and never catches up.
func behind(_ context.Context, o command.ReadOptions) error {
	if o.Mode == command.ReadConsistent {
		return command.ErrBehind
	}
	return nil
}

// await waits for o.MinRevision as a real node does.
func (n *fakeNode) await(ctx context.Context, o command.ReadOptions) error {
	wait := o.Wait
	fill(&wait, 5*time.Second)
	timeout := time.After(wait)
	for {
		n.mu.Lock()
		revision := n.revision
		if n.stepped == nil {
			n.stepped = make(chan struct{})
		}
		stepped := n.stepped
		n.mu.Unlock()
		if revision >= o.MinRevision {
			return nil
		}
		select {
		case <-stepped:
		case <-timeout:
			return command.ErrRevisionNotReached.With("revision %d, this node has %d", o.MinRevision, revision)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (n *fakeNode) SettingsChanged() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.changed
}

func (n *fakeNode) Watch(t command.Target) (<-chan struct{}, func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	changed := make(chan struct{})
	n.watching[changed] = t
	return changed, func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.watching, changed)
	}
}

// wake fires each watch whose target the given function accepts. The caller must hold mu.
func (n *fakeNode) wake(concerned func(command.Target) bool) {
	for changed, t := range n.watching {
		if concerned(t) {
			close(changed)
			delete(n.watching, changed)
		}
	}
}

func (n *fakeNode) WriteSnapshot(_ context.Context, begin func(revision uint64) io.Writer) error {
	return n.snapshotFile(begin)
}

func (n *fakeNode) Restore(_ context.Context, snapshotFile io.Reader) (uint64, error) {
	return n.restore(snapshotFile)
}

func (n *fakeNode) Status() nodestatus.NodeStatus {
	n.mu.Lock()
	defer n.mu.Unlock()
	st := n.status
	st.Revision = n.revision
	return st
}

func (n *fakeNode) Sites(context.Context) ([]command.Site, uint64, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.sites, n.membersAt, nil
}

func (n *fakeNode) ReplicaStatus() command.ReplicaStatus { return n.replica }

func (n *fakeNode) Replicas(context.Context) ([]command.Replica, error) {
	return n.learners, n.operatorErr
}

func (n *fakeNode) Pause(context.Context) error {
	if n.operatorErr == nil {
		n.replica.Running, n.replica.Status = false, "paused"
	}
	return n.operatorErr
}

func (n *fakeNode) Resume(context.Context) error {
	if n.operatorErr == nil {
		n.replica.Running, n.replica.Status = true, "level"
	}
	return n.operatorErr
}

// fakeView is a view of the fake's current state and history. Calling a method that it does not
// implement panics.
type fakeView struct {
	command.View
	n *fakeNode
}

func (fakeView) BorrowValues() {}

func (fakeView) IsEphemeral(command.Record) (bool, error) { return false, nil }

func (v fakeView) Settings(prefix, after string, fn func(command.Setting) bool) error {
	for _, name := range slices.Sorted(maps.Keys(v.n.settings)) {
		if strings.HasPrefix(name, prefix) && name > after && !fn(v.n.settings[name]) {
			break
		}
	}
	return nil
}

func (v fakeView) SessionsRevision() uint64 { return v.n.ended }

func (v fakeView) Session(id string) (command.Session, error) {
	for _, s := range v.n.sessions {
		if s.ID == id {
			return s, nil
		}
	}
	return command.Session{}, command.ErrSessionNotFound
}

func (v fakeView) Sessions(fn func(command.Session) bool) error {
	for _, s := range v.n.sessions {
		if !fn(s) {
			break
		}
	}
	return nil
}

func (v fakeView) Revision() uint64   { return v.n.revision }
func (v fakeView) KVRevision() uint64 { return v.n.kv }

func (v fakeView) Lineage() command.Lineage { return command.Lineage{byte(v.n.revision)} }

func (v fakeView) Get(key string) (command.Record, error) {
	r, ok := v.n.records[key]
	if !ok {
		return r, command.ErrKeyNotFound
	}
	return r, nil
}

func (v fakeView) Scan(prefix, after string, fn func(command.Record) bool) error {
	return v.ScanAt(command.Range{Prefix: prefix, After: after}, v.Revision(), fn)
}

func (v fakeView) ScanKeys(prefix, after string, fn func(string, uint64) bool) error {
	return v.Scan(prefix, after, func(r command.Record) bool { return fn(r.Key, r.ModifyRevision) })
}

func (v fakeView) TreeSize(prefix string) (keys, bytes uint64, err error) {
	return keys, bytes, v.Scan(prefix, "", func(r command.Record) bool {
		keys, bytes = keys+1, bytes+uint64(len(r.Key)+len(r.Value))
		return true
	})
}

func (v fakeView) PrefixRevision(prefix string) (uint64, error) {
	var last uint64
	for key, r := range v.n.records {
		if strings.HasPrefix(key, prefix) {
			last = max(last, r.ModifyRevision)
		}
	}
	for key, rev := range v.n.deleted {
		if strings.HasPrefix(key, prefix) {
			last = max(last, rev)
		}
	}
	if last == 0 {
		last = v.n.kv
	}
	return last, nil
}

// wallOf returns the fake wall-clock time of a revision.
func wallOf(revision uint64) time.Time { return time.Unix(1700000000+int64(revision), 5e8) }

func (v fakeView) OldestRevision() uint64 { return v.n.oldest }

func (v fakeView) Cluster() command.Cluster { return command.Cluster{ID: v.n.cluster} }

func (v fakeView) Given(revision uint64) error {
	if revision > v.n.left && revision < v.n.began {
		return command.ErrCompacted.With("revision %d was given by a home that is no more", revision)
	}
	return nil
}

func (fakeView) Advanced() uint64 { return 0 }

func (v fakeView) Restored() uint64 { return v.n.restored }

func (v fakeView) Reach(after, n uint64) uint64 { return max(after, v.n.began) + n }

func (v fakeView) kept(revision uint64) error {
	switch {
	case revision > v.n.revision:
		return command.ErrRevisionNotReached.With("revision %d, this node has %d", revision, v.n.revision)
	case revision < v.n.oldest:
		return command.ErrCompacted.With("revision %d, the oldest kept is %d", revision, v.n.oldest)
	case revision < v.n.floor:
		return command.ErrHistoryAway.With("revision %d, this node has all from %d on", revision, v.n.floor)
	}
	return nil
}

// at returns the last change of each key at or before revision.
func (v fakeView) at(revision uint64) (map[string]command.Change, error) {
	last := map[string]command.Change{}
	for _, c := range v.n.history {
		if c.At.Revision <= revision {
			last[c.Record.Key] = c
		}
	}
	return last, v.kept(revision)
}

func (v fakeView) GetAt(key string, revision uint64) (command.Record, error) {
	last, err := v.at(revision)
	if c, ok := last[key]; err == nil && ok && !c.Deleted {
		return c.Record, nil
	} else if err == nil {
		err = command.ErrKeyNotFound
	}
	return command.Record{}, err
}

func (v fakeView) ScanAt(keys command.Range, revision uint64, fn func(command.Record) bool) error {
	records := v.n.records
	if revision != v.Revision() {
		last, err := v.at(revision)
		if err != nil {
			return err
		}
		records = map[string]command.Record{}
		for key, c := range last {
			if !c.Deleted {
				records[key] = c.Record
			}
		}
	}
	names := slices.DeleteFunc(slices.Collect(maps.Keys(records)), func(key string) bool { return !keys.Contains(key) })
	slices.Sort(names)
	if keys.Reverse {
		slices.Reverse(names)
	}
	for _, key := range names {
		if !fn(records[key]) {
			break
		}
	}
	return nil
}

func (v fakeView) ScanKeysAt(keys command.Range, revision uint64, fn func(string, uint64) bool) error {
	return v.ScanAt(keys, revision, func(r command.Record) bool { return fn(r.Key, r.ModifyRevision) })
}

func (v fakeView) KVRevisionAt(revision uint64) (uint64, error) {
	return v.PrefixRevisionAt("", revision)
}

func (v fakeView) PrefixRevisionAt(prefix string, revision uint64) (uint64, error) {
	last, err := v.at(revision)
	var all, under uint64
	for key, c := range last {
		all = max(all, c.At.Revision)
		if strings.HasPrefix(key, prefix) {
			under = max(under, c.At.Revision)
		}
	}
	if under == 0 {
		under = all
	}
	return under, err
}

func (v fakeView) ChangesAfter(prefix string, after command.Position, to uint64, fn func(command.Change) bool) error {
	from := after.Revision
	if after == command.EndOf(from) {
		from++
	}
	if err := v.kept(from); err != nil {
		return err
	}
	if err := v.Given(after.Revision); err != nil {
		return err
	}
	if from == v.n.restored {
		return command.ErrCompacted.With("an archive was restored at revision %d", from)
	}
	for _, c := range v.n.history {
		if r := c.At.Revision; after.Before(c.At) && r <= to && strings.HasPrefix(c.Record.Key, prefix) && !fn(c) {
			break
		}
	}
	return nil
}

func (v fakeView) KeyHistory(key string, fn func(command.Change) bool) error {
	for _, c := range slices.Backward(v.n.history) {
		if c.Record.Key == key && (!fn(c) || c.At.Revision <= v.n.oldest) {
			break
		}
	}
	return nil
}

func (v fakeView) ChangeAt(at command.Position) (command.Change, error) {
	for _, c := range v.n.history {
		if c.At == at {
			return c, nil
		}
	}
	return command.Change{}, command.ErrCompacted
}

// newTestServer returns a server for n that writes its log to the test.
func newTestServer(t testing.TB, n Node, change ...func(*Config)) *Server {
	cfg := Config{Log: hclog.New(&hclog.LoggerOptions{Output: testWriter{t}, Level: hclog.Warn}), Linger: 1, HTTP2: true}
	for _, c := range change {
		c(&cfg)
	}
	s := New(cfg, n)
	AddFeatures(s, n)
	return s
}

// AddFeatures is set by the external test package, because features import this one.
var AddFeatures func(*Server, Node)

// routes returns the routes of the core and of all features.
func routes() []route {
	n := newFakeNode()
	s := New(Config{}, n)
	AddFeatures(s, n)
	return s.routes
}

type testWriter struct{ t testing.TB }

func (w testWriter) Write(b []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(b)))
	return len(b), nil
}

// ask serves one request and returns the response. body is a string, a reader or nil. headers
// alternates names and values.
func ask(t testing.TB, h nethttp.Handler, method, target string, body any, headers ...string) *httptest.ResponseRecorder {
	t.Helper()
	var r io.Reader
	switch b := body.(type) {
	case string:
		r = strings.NewReader(b)
	case io.Reader:
		r = b
	}
	req := httptest.NewRequest(method, target, r)
	for i := 0; i+1 < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, req)
	return w
}

// want checks the status and body of a response.
func want(t testing.TB, w *httptest.ResponseRecorder, status int, body string) {
	t.Helper()
	if w.Code != status || w.Body.String() != body {
		t.Fatalf("got %d %q, want %d %q", w.Code, w.Body, status, body)
	}
}

// wantHeaders checks headers, given as pairs; an empty value means absent.
func wantHeaders(t testing.TB, w *httptest.ResponseRecorder, pairs ...string) {
	t.Helper()
	for i := 0; i+1 < len(pairs); i += 2 {
		if got := w.Result().Header.Get(pairs[i]); got != pairs[i+1] {
			t.Errorf("%s: got %q, want %q", pairs[i], got, pairs[i+1])
		}
	}
}

// entry is a KV entry as clients decode it.
type entry struct {
	LockIndex, Flags, CreateIndex, ModifyIndex uint64
	Key                                        string
	Value                                      []byte
	Session                                    *string
}

func entries(t testing.TB, w *httptest.ResponseRecorder) []entry {
	t.Helper()
	var es []entry
	if err := json.Unmarshal(w.Body.Bytes(), &es); err != nil {
		t.Fatalf("%d %q: %v", w.Code, w.Body, err)
	}
	return es
}

func (n *fakeNode) RenewSession(_ context.Context, id string) (command.Session, error) {
	if n.renew == nil {
		return command.Session{}, command.ErrSessionNotFound
	}
	return n.renew(id)
}

func (n *fakeNode) Health(context.Context) (nodestatus.Health, error) {
	return n.health, n.operate("health")
}
func (n *fakeNode) LocalHealth() (nodestatus.Health, error) { return n.localHealth, nil }

func (n *fakeNode) TransferLeader(_ context.Context, to string) error {
	return n.operate("transfer " + to)
}

func (n *fakeNode) RemovePeer(_ context.Context, id, address string) error {
	return n.operate("remove " + id + "|" + address)
}

func (n *fakeNode) PromoteSite(_ context.Context, site, confirm string, force bool) (command.PromotionPlan, error) {
	plan := command.PromotionPlan{Site: site, Epoch: 2, Confirm: site + "-at-7-epoch-2", Started: confirm != "", Members: []command.Standing{{}}}
	return plan, n.operate(fmt.Sprintf("promote %s|%s|%v", site, confirm, force))
}

func (n *fakeNode) operate(what string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.operated = append(n.operated, what)
	return n.operatorErr
}
