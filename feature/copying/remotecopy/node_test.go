package remotecopy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/store"
)

// testNode is a cluster without Raft. It has a real store and state machine, and its requests go
// through the real wire encoding.
type testNode struct {
	*store.State
	t     *testing.T
	fsm   *fsm.FSM
	index chan uint64 // holds the last entry's index; also serves as the lock for applying
	wire  atomic.Int64
	// before, if set, is called before each request is served.
	before func(*Request)
	// lacksTTLs makes the node describe itself as a cluster below command.ProtocolFleets does.
	lacksTTLs atomic.Bool
}

func newNode(t *testing.T, id string) *testNode {
	s, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	n := &testNode{State: s, t: t, fsm: fsm.New(s, func(err error) { t.Error(err) }), index: make(chan uint64, 1)}
	n.index <- 0
	n.do(&command.Init{Cluster: command.Cluster{ID: id}})
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (n *testNode) Propose(_ context.Context, c command.Command) (command.Result, error) {
	index := <-n.index + 1
	defer func() { n.index <- index }()
	entry := command.Append(logentry.NewEntry(0), c)
	logentry.SetTime(entry, command.Stamp(index), time.Now())
	return n.fsm.Apply(&raft.Log{Index: index, Term: 1, Data: entry}).([]command.Result)[0], nil
}

func (n *testNode) Read(_ context.Context, _ command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	v, err := n.View()
	if err != nil {
		return command.ReadInfo{}, err
	}
	defer v.Close()
	return command.ReadInfo{}, fn(v)
}

func (n *testNode) do(c command.Command) uint64 {
	res, err := n.Propose(n.t.Context(), c)
	if err := cmp.Or(err, res.Err); err != nil {
		n.t.Error(err)
	}
	return res.Revision
}

// put writes pairs such as "a=1 b=2" in one revision.
func (n *testNode) put(pairs string) uint64 { return n.putAll("", parsePairs(pairs)) }

func parsePairs(pairs string) map[string]string {
	all := map[string]string{}
	for pair := range strings.FieldsSeq(pairs) {
		key, value, _ := strings.Cut(pair, "=")
		all[key] = value
	}
	return all
}

func (n *testNode) putAll(prefix string, pairs map[string]string) uint64 {
	var c command.PutMany
	for key, value := range pairs {
		c.KVs = append(c.KVs, command.KV{Key: prefix + key, Value: []byte(value)})
	}
	return n.do(&c)
}

func numbered(count int) map[string]string {
	all := map[string]string{}
	for i := range count {
		all[fmt.Sprintf("%06d", i)] = fmt.Sprintf("the value of %d", i)
	}
	return all
}

func (n *testNode) all(prefix string) map[string]string {
	all := map[string]string{}
	must(n.t, n.Export(n.t.Context(), prefix, 0, func(r command.Record) error {
		all[r.Key[len(prefix):]] = string(r.Value)
		return nil
	}))
	return all
}

func (n *testNode) want(pairs string) {
	n.t.Helper()
	if got := n.all(""); !maps.Equal(got, parsePairs(pairs)) {
		n.t.Errorf("has %v, want %s", got, pairs)
	}
}

func (n *testNode) under(prefix string, except ...string) *Cluster {
	s := &Server{Node: n, MaxValue: command.DefaultMaxValue, CheckKey: func(string) error { return nil }, Slots: fair.NewSemaphore(1, 0)}
	return &Cluster{Scope: command.Scope{Prefix: prefix, Except: except}, Call: func(ctx context.Context, sent *Request) (_ *Reply, err error) {
		r, got := &Request{}, &Reply{}
		if r.Items, err = n.carry(Encode(sent, sent.Items), r); err != nil {
			return nil, err
		}
		if n.before != nil {
			n.before(r)
		}
		reply, err := s.Serve(ctx, r)
		if err == nil {
			reply.Info.TTLs = reply.Info.TTLs && !n.lacksTTLs.Load()
			got.Items, err = n.carry(Encode(reply, reply.Items), got)
		}
		return got, err
	}}
}

func (n *testNode) carry(message []byte, head any) ([]Item, error) {
	n.wire.Add(int64(len(message)))
	return Decode(message, head)
}
