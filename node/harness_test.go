package node_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/feature/edges/fleet"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/cutnet"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/readreplica"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/transport"
)

// The tests of this package run whole nodes in one process, with real stores and transports, mostly
// in virtual time. The tests in cluster-tests do the same with separate processes that they kill.

const testTimeout = time.Minute

// simulated runs a test in virtual time on its own simulated network. Elections and leases then
// take no real time, and a busy machine does not affect the result.
func simulated(t *testing.T, test func(t *testing.T)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		lan := simnet.Link{Latency: 50 * time.Microsecond, Jitter: 100 * time.Microsecond}
		networks.Store(t, simnet.New(seed.Value(), func(_, _ *simnet.Host) simnet.Link { return lan }))
		defer networks.Delete(t)
		test(t)
	})
}

// networks holds the network of each running simulated test.
var networks sync.Map // from testing.TB to *simnet.Network

// bubbleClock is the clock of a node in virtual time.
type bubbleClock struct{ began time.Time }

func (c bubbleClock) Monotonic() time.Duration { return time.Since(c.began) }
func (bubbleClock) Wall() time.Time            { return time.Now() }

// member is one node of a test cluster, with its parts.
type member struct {
	addFeatures func(*node.Node) // if set, called before each start

	t    testing.TB
	name string
	dir  string
	addr string
	edit func(*node.Config)
	cfg  node.Config
	// LogStore is the kind of log store that the next start uses.
	logStore string
	id       datadir.Identity
	disk     *datadir.Dir
	state    *store.State
	logs     *raftlog.Logs
	lines    *cutnet.Switch // cuts the links to the other nodes
	tr       *transport.Transport
	n        atomic.Pointer[node.Node]
	replica  *readreplica.Replica
	running  bool
	began    time.Time
	host     *simnet.Host // nil in tests that use loopback and real time
	fleet    atomic.Pointer[fleet.Registry]
	feed     fleet.Feed
	// noHoldsEntry makes peerSide.HoldsEntry always return false.
	noHoldsEntry bool
	// Tests set these fields before a start, to wrap or replace the node's parts and to change its
	// timing.
	wrapFSM       func(node.FSM) node.FSM
	wrapState     func(node.State) node.State
	wrapTransport func(node.Transport) node.Transport
	wrapLog       func(raft.LogStore) raft.LogStore
	wrapLogs      func(node.Logs) node.Logs
	watched       node.Disk
	stateDisk     *disk.Disk
	wrapIdentity  func(node.Identity) node.Identity
	probe         time.Duration
	contactLimit  time.Duration // time without a probe after which the node reports itself as cut off
	deadAfter     time.Duration // timeout for calls to a silent peer
}

type cluster struct {
	t       testing.TB
	members map[string]*member
	join    []string
}

// newCluster starts the voters n1, n2 and n3 at the home site, and waits until they have formed a
// cluster.
func newCluster(t testing.TB, edit func(*node.Config)) *cluster {
	return newClusterOf(t, edit, func(*member) {})
}

// newClusterOf is like newCluster, but calls ready for each member before starting it.
func newClusterOf(t testing.TB, edit func(*node.Config), ready func(*member)) *cluster {
	c := &cluster{t: t, members: map[string]*member{}}
	// All addresses must be known before the first node starts.
	for i := range 3 {
		m := c.prepare(fmt.Sprintf("n%d", i+1), "home", command.RoleVoter, edit)
		m.cfg.BootstrapExpect = 3
		ready(m)
		c.join = append(c.join, m.addr)
	}
	for _, m := range c.members {
		m.cfg.Join = c.join
		m.start()
	}
	for _, m := range c.members {
		m.waitJoined()
	}
	return c
}

// keepState saves the state file of a stopped member, with its checksums. Calling the returned
// function restores them, as if the member had not flushed its state since.
func (m *member) keepState() (revert func()) {
	m.t.Helper()
	files := map[string][]byte{}
	for _, name := range []string{"state.db", "state.db.sums"} {
		b, err := os.ReadFile(filepath.Join(m.dir, name))
		if err != nil {
			m.t.Fatal(err)
		}
		files[name] = b
	}
	return func() {
		m.t.Helper()
		for name, b := range files {
			if err := os.WriteFile(filepath.Join(m.dir, name), b, 0o600); err != nil {
				m.t.Fatal(err)
			}
		}
	}
}

// waitJoined waits until the member finds itself in its own members table.
func (m *member) waitJoined() {
	m.t.Helper()
	eventually(m.t, m.name+" is a member", func() bool {
		return slices.ContainsFunc(m.state.Members(), func(o command.Member) bool { return o.ID == m.id.ID })
	})
}

func (c *cluster) prepare(name, site string, role command.Role, edit func(*node.Config)) *member {
	m := &member{t: c.t, name: name, logStore: raftlog.WAL, dir: filepath.Join(c.t.TempDir(), name), edit: edit}
	m.move()
	m.began = time.Now()
	m.id = datadir.NewIdentity(name, site)
	m.cfg = node.Config{
		Self: command.Member{ID: m.id.ID, Name: name, Site: site, Role: role, RaftAddr: m.addr, HTTPAddr: "-", Version: "test", Level: command.Protocol},
		Home: site == "home", Datacenter: "dc1",
	}
	c.members[name] = m
	m.cfg.Join = c.join
	c.t.Cleanup(m.stop)
	return m
}

// move gives a member a new address.
func (m *member) move() {
	network, simulated := networks.Load(m.t)
	if !simulated {
		m.addr = freeAddress(m.t)
		return
	}
	name := fmt.Sprintf("h%d", hosts.Add(1))
	m.host, m.addr = network.(*simnet.Network).AddHost(name, m.name), name+":8300"
}

// hosts counts the hosts of all tests.
var hosts atomic.Int64

// add prepares and starts one more member.
func (c *cluster) add(name, site string, role command.Role) *member {
	m := c.prepare(name, site, role, nil)
	m.start()
	m.waitJoined()
	return m
}

// ports allocates loopback ports below the ephemeral range, so that no outgoing connection takes a
// node's port while the node is down.
var ports = struct {
	sync.Mutex
	next int
}{next: 11000 + os.Getpid()%1000*10}

func freeAddress(t testing.TB) string {
	ports.Lock()
	defer ports.Unlock()
	for range 1000 {
		ports.next++
		addr := fmt.Sprintf("127.0.0.1:%d", 11000+ports.next%20000)
		l, err := net.Listen("tcp", addr)
		if err == nil {
			_ = l.Close()
			return addr
		}
	}
	t.Fatal("no free port")
	return ""
}

func (m *member) start() {
	if err := m.tryStart(m.t.Context()); err != nil {
		m.t.Fatalf("start %s: %v", m.name, err)
	}
}

// peerSide connects a member's transport to its node and stores.
type peerSide struct{ m *member }

func (p peerSide) Hello() command.Hello {
	id := p.m.disk.Identity()
	applied, _ := p.m.state.Applied()
	_, last, _ := p.m.logs.Bounds()
	return command.Hello{ClusterID: id.ClusterID, Epoch: id.Epoch, ID: id.ID, Name: id.Name, Site: id.Site, RaftAddr: p.m.addr,
		Incarnation: fmt.Sprintf("%p", p.m.logs), Starts: id.Starts, Applied: applied, LastIndex: max(applied, last)}
}

func (p peerSide) Resolve(id string) (string, bool) {
	for _, o := range p.m.state.Members() {
		if o.ID == id {
			return o.RaftAddr, true
		}
	}
	return "", false
}

func (peerSide) CheckProtocol(command.Hello) error { return nil }

func (p peerSide) Check(peer command.Hello) error {
	if n := p.m.n.Load(); n != nil {
		return n.Check(peer)
	}
	return nil
}

func (p peerSide) Forks() []epochs.Fork {
	return epochs.AllForks(p.m.state.Forks(), p.m.disk.Identity().Forks)
}

func (p peerSide) Newer(forks []epochs.Fork) {
	if n := p.m.n.Load(); n != nil {
		n.Newer(forks)
	}
}

func (p peerSide) Refused(by command.Hello, reason error) {
	if n := p.m.n.Load(); n != nil {
		n.Refused(by, reason)
	}
}

func (peerSide) Mistaken(command.Hello, string, bool) {}

func (p peerSide) HoldsEntry(index, term uint64) bool {
	n := p.m.n.Load()
	return n != nil && !p.m.noHoldsEntry && n.HoldsEntry(index, term)
}

func (p peerSide) Condition() peerproto.Condition {
	if n := p.m.n.Load(); n != nil {
		return n.Condition()
	}
	return peerproto.Condition{}
}

func (peerSide) Votes(string) bool                       { return true }
func (p peerSide) InTerm(term uint64, fn func()) bool    { return p.m.logs.InTerm(term, fn) }
func (p peerSide) EntryTerm(index uint64) (uint64, bool) { return p.m.logs.EntryTerm(index) }
func (p peerSide) Paused() bool                          { n := p.m.n.Load(); return n != nil && n.Paused() }
func (p peerSide) MayStand() bool                        { n := p.m.n.Load(); return n != nil && n.MayStand() }
func (p peerSide) Muted() bool                           { n := p.m.n.Load(); return n != nil && n.Muted() }
func (p peerSide) BeforeAppend(l string, t uint64) error { return p.m.n.Load().BeforeAppend(l, t) }

func (p peerSide) BeforeInstall(ctx context.Context, to string) error {
	return p.m.n.Load().OfferTransfer(ctx, to)
}

func (m *member) tryStart(ctx context.Context) (err error) {
	m.n.Store(nil) // the transport must not reach the previous node
	log := hclog.NewNullLogger()
	if os.Getenv("HOLDFAST_TEST_LOG") != "" {
		log = hclog.New(&hclog.LoggerOptions{Name: m.name, Level: hclog.Debug})
	}
	id, ok, err := datadir.Inspect(m.dir)
	if err != nil {
		return err
	}
	if ok {
		m.id = id
	}
	if m.disk, err = datadir.Open(m.dir, m.id, log); err != nil {
		return err
	}
	if m.state, err = store.OpenState(store.StateConfig{Dir: m.dir, MaxData: 1 << 30, PresentFirst: m.cfg.Self.Role == command.RoleLearner, Disk: m.stateDisk, Log: log}); err != nil {
		return err
	}
	m.disk.SegmentBytes = 4 << 20 // each segment is allocated in full
	if m.logs, err = m.disk.OpenLogs(m.logStore); err != nil {
		return err
	}
	listen := func(address string) (net.Listener, error) { return net.Listen("tcp", address) }
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	if m.host != nil {
		m.host.Boot()
		process := m.host.Begin()
		listen, dial = process.Listen, process.Dial
	}
	m.lines = cutnet.New(cutnet.Config{
		Name: m.name, Site: m.cfg.Self.Site, Handshake: transport.ParseHandshake, Timeout: max(m.deadAfter, time.Second),
	})
	listen, dial = m.lines.Over(listen, dial)
	m.tr, err = transport.Listen(transport.Config{
		Listener: listen, Dial: dial,
		Listen: m.addr, Log: log, DialTimeout: 500 * time.Millisecond, Timeout: time.Second, DeadAfter: max(m.deadAfter, time.Second), PingInterval: 200 * time.Millisecond,
		Node: peerSide{m},
	})
	if err != nil {
		return err
	}
	failed := make(chan error, 2)
	cfg := m.cfg
	cfg.Log = log
	if m.host != nil && cfg.Clock == nil {
		cfg.Clock = bubbleClock{m.began}
	}
	if m.edit != nil {
		m.edit(&cfg)
	}
	machine := node.FSM(fsm.New(m.state, func(err error) { failed <- err }))
	if m.wrapFSM != nil {
		machine = m.wrapFSM(machine)
	}
	state := node.State(m.state)
	if m.wrapState != nil {
		state = m.wrapState(state)
	}
	wire := node.Transport(m.tr)
	if m.wrapTransport != nil {
		wire = m.wrapTransport(wire)
	}
	entries := m.logs.Log
	if m.wrapLog != nil {
		entries = m.wrapLog(entries)
	}
	identity := node.Identity(m.disk)
	if m.wrapIdentity != nil {
		identity = m.wrapIdentity(identity)
	}
	logs := node.Logs(m.logs)
	if m.wrapLogs != nil {
		logs = m.wrapLogs(logs)
	}
	cfg.Incarnation = fmt.Sprintf("%p", m.logs)
	n, err := node.New(ctx, cfg, node.Parts{
		State: state, FSM: machine, Log: entries, Disk: m.watched, Stable: m.logs.Stable,
		Snapshots: m.state.Snapshots(), Logs: logs, Identity: identity, Transport: wire, Failed: failed,
	})
	if err != nil {
		return err
	}
	m.n.Store(n)
	m.replica = readreplica.New(readreplica.Config{ProbeInterval: cmp.Or(m.probe, 50*time.Millisecond), ContactLimit: cmp.Or(m.contactLimit, time.Second), Wait: 3 * time.Second, BoundedWait: time.Second}, n)
	if m.addFeatures != nil {
		m.addFeatures(n)
	}
	m.fleet.Store(fleet.Add(n))
	m.fleet.Load().Feed = m.feed
	m.tr.Serve(n)
	n.Start()
	m.replica.Start()
	m.running = true
	return nil
}

func (m *member) stop() {
	if !m.running {
		return
	}
	m.running = false
	m.replica.Stop()
	for what, err := range map[string]error{"node": m.n.Load().Stop(), "transport": m.tr.Close(), "state": m.state.Close(), "logs": m.logs.Close(), "dir": m.disk.Close()} {
		if err != nil {
			m.t.Errorf("stop %s of %s: %v", what, m.name, err)
		}
	}
}

// eventually polls until ok returns true, and fails the test on timeout.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	deadline := time.Now().Add(testTimeout)
	for !ok() {
		if time.Now().After(deadline) {
			t.Fatalf("never happened: %s", what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// leader waits until a running voter leads and has applied its term's first
// entry, and returns it.
func (c *cluster) leader() *member {
	c.t.Helper()
	var leader *member
	eventually(c.t, "a leader", func() bool {
		for _, m := range c.members {
			if m.running && m.n.Load().Raft().State() == raft.Leader {
				if _, err := m.read("none", command.ReadOptions{Mode: command.ReadConsistent}); err == nil || errors.Is(err, command.ErrKeyNotFound) {
					leader = m
					return true
				}
			}
		}
		return false
	})
	return leader
}

func (c *cluster) followers() []*member { return c.followersOf(c.leader()) }

func (c *cluster) followersOf(leader *member) []*member {
	var f []*member
	for _, name := range []string{"n1", "n2", "n3"} {
		if m := c.members[name]; m != leader {
			f = append(f, m)
		}
	}
	return f
}

func (m *member) put(key, value string) (command.Result, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), testTimeout)
	defer cancel()
	return m.n.Load().Propose(ctx, &command.Put{Key: key, Value: []byte(value)})
}

func (m *member) mustPut(key, value string) uint64 {
	m.t.Helper()
	res, err := m.put(key, value)
	if err != nil || !res.OK {
		m.t.Fatalf("put %s at %s: %+v, %v", key, m.name, res, err)
	}
	return res.Revision
}

func (m *member) readInfo(key string, o command.ReadOptions) (string, command.ReadInfo, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), testTimeout)
	defer cancel()
	var value string
	info, err := m.replica.Read(ctx, o, func(v command.View) error {
		rec, err := v.Get(key)
		value = string(rec.Value)
		return err
	})
	return value, info, err
}

func (m *member) read(key string, o command.ReadOptions) (string, error) {
	v, _, err := m.readInfo(key, o)
	return v, err
}

// write puts a key.
func (c *cluster) write(key, value string) {
	c.t.Helper()
	c.propose(&command.Put{Key: key, Value: []byte(value)})
}

// propose commits a write at the leader, and retries while its outcome is unknown.
func (c *cluster) propose(w command.Command) {
	c.t.Helper()
	eventually(c.t, "a write", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), testTimeout)
		defer cancel()
		_, err := c.leader().n.Load().Propose(ctx, w)
		if err != nil && !errors.Is(err, command.ErrOutcomeUnknown) {
			c.t.Fatal(err)
		}
		return err == nil
	})
}

// cutFrom silently drops all traffic between m and the given members.
func (m *member) cutFrom(others ...*member) {
	var tokens []string
	for _, o := range others {
		tokens = append(tokens, "node:"+o.name)
	}
	m.lines.Cut(tokens)
}

func (m *member) heal() { m.lines.Cut(nil) }

func (c *cluster) others(m *member) []*member {
	var o []*member
	for _, x := range c.members {
		if x != m {
			o = append(o, x)
		}
	}
	return o
}

// awaitInSync waits until all running members have the same revision and lineage.
func (c *cluster) awaitInSync() {
	c.t.Helper()
	eventually(c.t, "all members caught up", func() bool {
		var first *nodestatus.NodeStatus
		for _, m := range c.members {
			if !m.running {
				continue
			}
			s := m.n.Load().Status()
			if first == nil {
				first = &s
			}
			if s.Revision != first.Revision || s.Lineage != first.Lineage {
				return false
			}
		}
		return true
	})
}

func TestCluster_ServesWritesAndReadsAtEveryNode(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.add("e1", "east", command.RoleLearner)
		for name, m := range c.members {
			revision := m.mustPut("key-"+name, "value-"+name)
			for reader, r := range c.members {
				v, err := r.read("key-"+name, command.ReadOptions{Mode: command.ReadConsistent})
				if err != nil || v != "value-"+name {
					t.Errorf("written at %s, read at %s: %q, %v", name, reader, v, err)
				}
				v, err = r.read("key-"+name, command.ReadOptions{Mode: command.ReadStale, MinRevision: revision})
				if err != nil || v != "value-"+name {
					t.Errorf("written at %s, read by revision at %s: %q, %v", name, reader, v, err)
				}
			}
		}
		c.awaitInSync()
	})
}

// Raft's VerifyLeader counts responses from non-voters, so it succeeds for a leader that is cut off
// from the other voters but not from a learner.
func TestConsistentRead_FailsIfLeaderReachesOnlyALearner(t *testing.T) {
	simulated(t, func(t *testing.T) {
		// With a long heartbeat, the cut-off leader does not step down during the test.
		c := newCluster(t, func(cfg *node.Config) { cfg.Heartbeat = 20 * time.Second; cfg.RoundTimeout = 300 * time.Millisecond })
		learner := c.add("e1", "east", command.RoleLearner)
		leader := c.leader()
		leader.mustPut("a", "1")
		eventually(t, "the learner is caught up", func() bool { v, _ := learner.read("a", command.ReadOptions{Mode: command.ReadStale}); return v == "1" })
		leader.cutFrom(c.followers()...)
		if err := leader.n.Load().Raft().VerifyLeader().Error(); err != nil {
			t.Logf("the library's check has learnt to leave non-voters out: %v", err)
		}
		for _, m := range []*member{leader, learner} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := m.replica.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil })
			cancel()
			if err == nil {
				t.Errorf("%s answered a consistent read although the leader has lost all other voters", m.name)
			}
		}
		leader.heal()
		if v, err := c.leader().read("a", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != "1" {
			t.Errorf("after healing: %q, %v", v, err)
		}
	})
}

// Raft alone would tell the members of a commit only with the next entry or after the commit interval.
func TestCommit_ReachesEveryMemberWithoutAnotherEntry(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) { cfg.CommitInterval = time.Hour })
		learner := c.add("e1", "east", command.RoleLearner)
		leader := c.leader()
		for i := range 20 {
			want, began := fmt.Sprint(i), time.Now()
			leader.mustPut("a", want)
			for _, m := range append(c.followers(), learner) {
				eventually(t, m.name+" has the write", func() bool {
					v, _ := m.read("a", command.ReadOptions{Mode: command.ReadStale})
					return v == want
				})
			}
			if took := time.Since(began); took > 100*time.Millisecond {
				t.Fatalf("write %d reached the members after %v of virtual time", i, took)
			}
		}
	})
}

func TestLearner_NeverBecomesLeader(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		learner := c.add("e1", "east", command.RoleLearner)
		spare := c.add("s1", "home", command.RoleLearner)
		c.awaitInSync()
		leader := c.leader()
		for _, m := range []*member{learner, spare} {
			// By itself, hashicorp/raft would depose the leader and make the learner a candidate.
			_ = leader.n.Load().Raft().LeadershipTransferToServer(raft.ServerID(m.id.ID), raft.ServerAddress(m.id.ID)).Error()
			if s := m.n.Load().Raft().State(); s != raft.Follower {
				t.Errorf("%s is a %v after a transfer of leadership to it", m.name, s)
			}
			if m.n.Load().MayLead() {
				t.Errorf("%s may lead", m.name)
			}
		}
		c.leader().mustPut("a", "1")
		sites, _, err := learner.n.Load().Sites(t.Context())
		if err != nil || len(sites) != 2 || !sites[0].Home || sites[0].Name != "home" {
			t.Fatalf("sites at the learner: %+v, %v", sites, err)
		}
		for _, s := range slices.Concat(sites[0].Servers, sites[1].Servers) {
			if wantVote := s.Role == command.RoleVoter; s.Voter != wantVote {
				t.Errorf("%s of role %s votes: %v", s.Name, s.Role, s.Voter)
			}
		}
	})
}

func TestJoin_RejectsVoterOutsideHomeSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.prepare("x1", "east", command.RoleVoter, func(cfg *node.Config) { cfg.Home = true })
		m.start()
		select {
		case err := <-m.n.Load().Fatal():
			if !errors.Is(err, command.ErrNotHome) {
				t.Errorf("refused with %v", err)
			}
		case <-time.After(testTimeout):
			t.Error("never refused")
		}
	})
}

func TestJoin_ReusesNameOnlyOfDeadMember(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		first := c.add("e1", "east", command.RoleLearner)
		c.awaitInSync()
		delete(c.members, "e1")
		second := c.prepare("e1", "east", command.RoleLearner, nil)
		second.start()
		select {
		case err := <-second.n.Load().Fatal():
			if !errors.Is(err, command.ErrNameInUse) {
				t.Errorf("refused with %v", err)
			}
		case <-time.After(testTimeout):
			t.Error("a second e1 was never refused")
		}
		second.stop()
		first.stop()
		delete(c.members, "e1")
		c.add("e1", "east", command.RoleLearner)
		c.leader().mustPut("a", "1")
		c.awaitInSync()
		sites, _, err := c.leader().n.Load().Sites(t.Context())
		if err != nil || len(sites) != 2 || len(sites[1].Servers) != 1 {
			t.Errorf("the dead e1 was not replaced: %+v, %v", sites, err)
		}
	})
}

// Two processes with one identity could vote twice in one term.
func TestJoin_RejectsCloneOfLiveMember(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		f := c.followers()[0]
		f.stop()
		clone := c.prepare("clone", "home", command.RoleVoter, nil)
		delete(c.members, "clone")
		clone.name, clone.cfg.Self = f.name, f.cfg.Self
		clone.cfg.Self.RaftAddr = clone.addr
		if err := os.CopyFS(clone.dir, os.DirFS(f.dir)); err != nil {
			t.Fatal(err)
		}
		f.start()
		c.leader().mustPut("a", "1")
		c.awaitInSync()
		if err := clone.tryStart(t.Context()); !errors.Is(err, command.ErrNameInUse) {
			t.Fatalf("refused with %v", err)
		}
		if err := errors.Join(clone.tr.Close(), clone.state.Close(), clone.logs.Close(), clone.disk.Close()); err != nil {
			t.Error(err)
		}
	})
}

func TestJoin_UpdatesChangedAddress(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		f := c.followers()[0]
		f.stop()
		moved := c.prepare("moved", "home", command.RoleVoter, nil)
		delete(c.members, "moved")
		c.members[f.name] = moved
		moved.name, moved.cfg.Self = f.name, f.cfg.Self
		moved.cfg.Self.RaftAddr = moved.addr
		if err := os.CopyFS(moved.dir, os.DirFS(f.dir)); err != nil {
			t.Fatal(err)
		}
		moved.start()
		c.leader().mustPut("a", "2")
		c.awaitInSync()
		eventually(t, "all know the new address", func() bool {
			for _, m := range c.members {
				if !slices.ContainsFunc(m.state.Members(), func(o command.Member) bool { return o == moved.cfg.Self }) {
					return false
				}
			}
			return true
		})
		select {
		case err := <-moved.n.Load().Fatal():
			t.Errorf("refused: %v", err)
		default:
		}
	})
}

func TestJoin_RejectsLowerProtocol(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		m.cfg.Self.Level = command.Protocol - 1
		m.start()
		select {
		case err := <-m.n.Load().Fatal():
			if !errors.Is(err, command.ErrCommandLevel) {
				t.Errorf("refused with %v", err)
			}
		case <-time.After(testTimeout):
			t.Error("never refused")
		}
		m.stop()
		delete(c.members, "e1")
	})
}

// Members at an older protocol version cannot decode a write that has an author.
func TestPropose_RecordsAuthorAtEveryMember(t *testing.T) {
	const want = "ticket 42"
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		ctx := provenance.WithAuthor(t.Context(), &command.Author{Reason: want})
		for _, m := range c.members {
			if _, err := m.n.Load().Propose(ctx, &command.Put{Key: m.name}); err != nil {
				t.Fatal(err)
			}
			_, err := m.replica.Read(t.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
				return v.KeyHistory(m.name, func(ch command.Change) bool {
					got := ""
					if a := command.DecodeAuthor(ch.Author); a != nil {
						got = a.Reason
					}
					if got != want {
						t.Errorf("a write at %s was made by %q, not %q", m.name, got, want)
					}
					return true
				})
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}

func TestPropose_LeaderAuthorizesForwardedWrites(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) {
			cfg.Authorize = func(_ context.Context, f *provenance.Forwarded) (*command.Author, error) {
				if f.Author != nil && f.Author.Reason == "none" {
					return nil, command.ErrForbidden.With("no reason")
				}
				return f.Author, nil
			}
		})
		for reason, want := range map[string]error{"ticket 42": nil, "none": command.ErrForbidden} {
			ctx := provenance.WithAuthor(t.Context(), &command.Author{Reason: reason})
			res, err := c.followers()[0].n.Load().Propose(ctx, &command.Put{Key: reason})
			if !errors.Is(err, want) {
				t.Errorf("%s: %+v, %v", reason, res, err)
			}
		}
		if v, err := c.leader().read("none", command.ReadOptions{Mode: command.ReadConsistent}); !errors.Is(err, command.ErrKeyNotFound) {
			t.Errorf("what was refused is there: %q, %v", v, err)
		}
	})
}

func TestJoin_RejectsOtherDatacenter(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.prepare("e1", "east", command.RoleLearner, func(cfg *node.Config) { cfg.Datacenter = "other" })
		m.start()
		select {
		case err := <-m.n.Load().Fatal():
			if !errors.Is(err, command.ErrWrongCluster) {
				t.Errorf("refused with %v", err)
			}
		case <-time.After(testTimeout):
			t.Error("never refused")
		}
		m.stop()
		delete(c.members, "e1")
	})
}

func TestJoin_PromotesNewVoterAfterCatchUp(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		for i := range 50 {
			c.leader().mustPut(fmt.Sprint("k", i), "v")
		}
		m := c.add("n4", "home", command.RoleVoter)
		eventually(t, "n4 votes", m.n.Load().MayLead)
		c.awaitInSync()
	})
}

func TestStepDown_FailsNoRequests(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		var writes atomic.Int64
		for w, m := range c.members {
			for k := range 4 {
				wg.Go(func() {
					for i := 0; ctx.Err() == nil; i++ {
						if _, err := m.put(fmt.Sprintf("%s-%d", w, k), fmt.Sprint(i)); err != nil {
							t.Errorf("write %d through %s: %v", i, w, err)
							return
						}
						writes.Add(1)
						time.Sleep(time.Millisecond)
					}
				})
			}
			for _, mode := range []command.ReadMode{command.ReadConsistent, command.ReadDefault} {
				wg.Go(func() {
					for ctx.Err() == nil {
						if _, err := m.read("none", command.ReadOptions{Mode: mode}); !errors.Is(err, command.ErrKeyNotFound) {
							t.Errorf("read of mode %d through %s: %v", mode, w, err)
							return
						}
						time.Sleep(time.Millisecond)
					}
				})
			}
		}
		for range 5 {
			before := writes.Load()
			leader := c.leader()
			bounded, stop := context.WithTimeout(t.Context(), testTimeout)
			if err := leader.n.Load().StepDown(bounded); err != nil {
				t.Errorf("step down: %v", err)
			}
			stop()
			eventually(t, "writes go on", func() bool { return writes.Load() > before+50 || t.Failed() })
		}
		cancel()
		wg.Wait()
		c.awaitInSync()
	})
}

func TestLearner_ServesAndReportsStalenessWhenCutOff(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.add("e1", "east", command.RoleLearner)
		stale := command.ReadOptions{Mode: command.ReadDefault}
		c.leader().mustPut("a", "1")
		eventually(t, "the learner has the write and a certificate", func() bool {
			v, info, err := m.readInfo("a", stale)
			return err == nil && v == "1" && info.StalenessKnown
		})
		m.cutFrom(c.others(m)...)
		cutAt := time.Now()
		c.leader().mustPut("a", "2")
		eventually(t, "the learner calls itself cut off", func() bool { return m.replica.ReplicaStatus().Status == "cut-off" })
		v, info, err := m.readInfo("a", stale)
		if err != nil || v != "1" || !info.StalenessKnown || info.Staleness < time.Since(cutAt)-100*time.Millisecond {
			t.Errorf("cut off for %v: %q, %+v, %v", time.Since(cutAt), v, info, err)
		}
		if _, err := m.read("a", command.ReadOptions{Mode: command.ReadStale, MaxStale: 200 * time.Millisecond}); !errors.Is(err, command.ErrTooStale) {
			t.Errorf("a read bounded to 200 ms, %v after the cut: %v", time.Since(cutAt), err)
		}
		if v, err := m.read("a", command.ReadOptions{Mode: command.ReadStale, MaxStale: time.Hour}); err != nil || v != "1" {
			t.Errorf("a read bounded to an hour: %q, %v", v, err)
		}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := m.replica.Read(short, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil }); err == nil {
			t.Error("a cut-off learner answered a consistent read")
		}

		// After a restart while cut off, the learner still serves all data. Its staleness is
		// unknown, but it remembers when it was last fresh.
		before := m.n.Load().Status()
		m.stop()
		m.start()
		m.cutFrom(c.others(m)...)
		v, info, err = m.readInfo("a", stale)
		if err != nil || v == "" || info.Revision < before.Revision {
			t.Errorf("after a restart: %q at revision %d, before it at %d, %v", v, info.Revision, before.Revision, err)
		}
		m.heal()
		eventually(t, "the learner rejoins by itself", func() bool {
			v, info, err := m.readInfo("a", stale)
			return err == nil && v == "2" && info.StalenessKnown && info.Staleness < time.Second
		})
		c.awaitInSync()
	})
}

func TestLearner_RemembersLastFreshTimeAcrossRestart(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.add("e1", "east", command.RoleLearner)
		c.leader().mustPut("a", "1")
		eventually(t, "the learner has the write and a certificate", func() bool {
			v, info, err := m.readInfo("a", command.ReadOptions{})
			return err == nil && v == "1" && info.StalenessKnown
		})
		m.stop()
		stopped := time.Now()
		for _, o := range c.others(m) {
			o.lines.Cut([]string{"east"})
		}
		m.start()
		v, info, err := m.readInfo("a", command.ReadOptions{})
		if err != nil || v != "1" {
			t.Fatalf("a learner that starts cut off: %q, %v", v, err)
		}
		if info.StalenessKnown || info.FreshAsOf.IsZero() || info.FreshAsOf.After(stopped) {
			t.Errorf("a learner that starts cut off says %+v; it was stopped at %v", info, stopped)
		}
		for _, o := range c.others(m) {
			o.heal()
		}
		c.awaitInSync()
	})
}

// missTheLog makes m fall behind the other members' logs. It stops m, commits the given number of
// writes, and calls the function between. It then makes the other members trim their logs, and
// starts m again.
func (c *cluster) missTheLog(m *member, writes int, between func()) {
	t := c.t
	t.Helper()
	// raft-wal can still read deleted entries until their segment is full, but raft-boltdb cannot.
	// The restart converts the logs.
	for _, o := range c.members {
		o.stop()
		o.logStore = raftlog.Bolt
		o.start()
	}
	c.leader()
	m.stop()
	for i := range writes {
		c.write(fmt.Sprint("k", i%50), fmt.Sprint(i))
	}
	between()
	for _, o := range c.others(m) {
		if err := o.n.Load().Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
	}
	m.start()
	c.awaitInSync()
}

// tookCopy waits until the member reports a completed state transfer, and returns the report. A
// full transfer may be reported shortly before it is installed.
func (m *member) tookCopy() (c command.CatchUp) {
	m.t.Helper()
	eventually(m.t, m.name+" has taken a copy", func() bool {
		c = m.n.Load().CatchUp()
		return c.Kind != "" && c.Kind != command.CatchUpLog
	})
	return c
}

func TestStateTransfer_SendsDeltaWhenLogIsTrimmed(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) { cfg.LogRetention = 1 })
		m := c.add("e1", "east", command.RoleLearner)
		for i := range 100 {
			c.write(fmt.Sprint("before", i), "1")
		}
		c.awaitInSync()
		const writes = 600
		c.missTheLog(m, writes, func() {})
		// The learner may have received two transfers, because the first member that it asked may
		// have been behind.
		if got := m.tookCopy(); got.Kind != command.CopyDelta || got.Records == 0 || got.Records >= writes+100 || got.Bytes == 0 {
			t.Errorf("it caught up by %+v, it missed %d changes and the log no longer has them", got, writes)
		}
		if v, err := m.read("before7", command.ReadOptions{Mode: command.ReadStale}); err != nil || v != "1" {
			t.Errorf("after the copy: %q, %v", v, err)
		}
		// After another restart, the state and the log must still be consistent.
		m.stop()
		m.start()
		c.leader().mustPut("after", "1")
		c.awaitInSync()
	})
}

func TestStateTransfer_IsFullWhenHistoryIsCompacted(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) {
			cfg.LogRetention = 1
			cfg.History = command.Retention{Age: time.Millisecond, Changes: 20, Bytes: 1 << 20}
		})
		m := c.add("e1", "east", command.RoleLearner)
		c.write("before", "1")
		c.awaitInSync()
		had := m.state.Revision()
		c.missTheLog(m, 600, func() {
			eventually(t, "the others forget what it has", func() bool {
				for _, o := range c.others(m) {
					if o.state.OldestRevision() <= had {
						return false
					}
				}
				return true
			})
		})
		if got := m.tookCopy(); got.Kind != command.CopyFull || got.Records == 0 {
			t.Errorf("it caught up by %+v, neither log nor history has what it missed", got)
		}
		if v, err := m.read("before", command.ReadOptions{Mode: command.ReadStale}); err != nil || v != "1" {
			t.Errorf("after the copy: %q, %v", v, err)
		}
	})
}

// breaking is a transport that breaks every state transfer stream after a number of bytes.
type breaking struct {
	node.Transport
	after int64
	opens *atomic.Int64
}

func (b breaking) FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error) {
	r, err := b.Transport.FetchTransfer(ctx, to, req)
	if err != nil {
		return nil, err
	}
	b.opens.Add(1)
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(r, b.after), iotest.ErrReader(io.ErrUnexpectedEOF)), r}, nil
}

// A state transfer must complete even if the link never stays up long enough for all of it, and
// must not resend much data.
func TestStateTransfer_ResumesOverBreakingLink(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) {
			cfg.LogRetention = 1
			cfg.History = command.Retention{Age: time.Hour, Changes: 1 << 30, Bytes: 1 << 30}
		})
		const piece, pieces = 1 << 20, 12 // more than transferAttempts
		value := strings.Repeat("0123456789abcdef", 4<<10)
		for i := range pieces {
			many := &command.PutMany{}
			for k := range piece / len(value) {
				many.KVs = append(many.KVs, command.KV{Key: fmt.Sprint("k", i, "/", k), Value: []byte(value)})
			}
			c.propose(many)
		}
		for _, o := range c.members {
			o.stop()
			o.logStore = raftlog.Bolt
			o.start()
		}
		for i := range 300 {
			c.write("more", fmt.Sprint(i))
		}
		c.awaitInSync()
		for _, o := range c.members {
			if err := o.n.Load().Raft().Snapshot().Error(); err != nil {
				t.Fatal(err)
			}
		}
		m := c.prepare("e1", "east", command.RoleLearner, nil)
		m.logStore = raftlog.Bolt
		opens := &atomic.Int64{}
		m.wrapTransport = func(tr node.Transport) node.Transport { return breaking{tr, piece, opens} }
		m.start()
		c.awaitInSync()
		got := m.tookCopy()
		if got.Kind != command.CopyFull || opens.Load() < pieces {
			t.Errorf("it caught up by %+v in %d pieces", got, opens.Load())
		}
		if got.Bytes > 2*pieces*piece {
			t.Errorf("%d bytes travelled for some %d", got.Bytes, pieces*piece)
		}
	})
}

// overtaken is a transport that calls its overtake function when a state transfer starts, and
// counts the bytes received.
type overtaken struct {
	node.Transport
	overtake func()
	bytes    *atomic.Int64
}

func (o overtaken) FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error) {
	r, err := o.Transport.FetchTransfer(ctx, to, req)
	if err != nil {
		return nil, err
	}
	o.overtake()
	return struct {
		io.Reader
		io.Closer
	}{&counted{r, o.bytes}, r}, nil
}

type counted struct {
	io.Reader
	n *atomic.Int64
}

func (c *counted) Read(b []byte) (int, error) {
	n, err := c.Reader.Read(b)
	c.n.Add(int64(n))
	return n, err
}

// Over a slow link, a state transfer may outlast the leadership of its sender.
func TestStateTransfer_SurvivesLeaderChange(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		checkSingleTransfer(t, 8<<20, func(c *cluster) {
			if err := c.leader().n.Load().TransferLeader(c.timeoutContext(), c.followers()[0].name); err != nil {
				t.Error(err)
			}
		})
	})
}

// A state transfer over a slow link may take hours. The log that is written in that time must not
// fill the leader's disk, and the transfer must still be usable.
func TestStateTransfer_KeepsLogBounded(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		checkSingleTransfer(t, 4<<20, func(c *cluster) {
			leader := c.leader()
			_, last := leader.ownLog()
			for i := range 1000 {
				c.write("more", fmt.Sprint(i))
			}
			if err := leader.n.Load().Raft().Snapshot().Error(); err != nil {
				t.Error(err)
			}
			if first, now := leader.ownLog(); first <= last {
				t.Errorf("the log has entries %d to %d, all since the copy began behind %d", first, now, last)
			}
		})
	})
}

// checkSingleTransfer starts a new learner that needs a state transfer of about the given size in
// bytes, and checks that the data is not sent twice. It calls the function meanwhile once the
// transfer has started.
func checkSingleTransfer(t *testing.T, size int64, meanwhile func(c *cluster)) {
	t.Helper()
	c := newCluster(t, func(cfg *node.Config) { cfg.LogRetention = 1 })
	c.forgetTheLog(int(size))
	m := c.prepare("e1", "east", command.RoleLearner, nil)
	m.logStore = raftlog.Bolt
	var once sync.Once
	bytes := &atomic.Int64{}
	m.wrapTransport = func(tr node.Transport) node.Transport {
		return overtaken{tr, func() { once.Do(func() { meanwhile(c) }) }, bytes}
	}
	m.start()
	c.awaitInSync()
	if n := bytes.Load(); n < size || n > size*3/2 {
		t.Errorf("%d bytes travelled for some %d", n, size)
	}
}

// forgetTheLog writes size bytes of values, and then trims those entries from every member's log.
func (c *cluster) forgetTheLog(size int) {
	c.t.Helper()
	value := make([]byte, 64<<10)
	for i := range size / len(value) {
		_, _ = rand.Read(value)
		c.write(fmt.Sprint("k", i), string(value))
	}
	for _, o := range c.members {
		o.stop()
		o.logStore = raftlog.Bolt
		o.start()
	}
	for i := range 300 {
		c.write("more", fmt.Sprint(i))
	}
	c.awaitInSync()
	for _, o := range c.members {
		if err := o.n.Load().Raft().Snapshot().Error(); err != nil {
			c.t.Fatal(err)
		}
	}
}

// A voter learns that it is rejected when it requests votes. A learner that no node contacts any
// more must also contact the voters to find out.
func TestCheck_RejectsRevertedDisk(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Parallel()
	t.Run("of a voter", func(t *testing.T) {
		c := newCluster(t, nil)
		testRevertedDisk(t, c, c.followers()[0])
	})
	t.Run("of a learner", func(t *testing.T) {
		c := newCluster(t, nil)
		testRevertedDisk(t, c, c.add("e1", "east", command.RoleLearner))
	})
}

func testRevertedDisk(t *testing.T, c *cluster, f *member) {
	t.Helper()
	c.leader().mustPut("a", "1")
	c.awaitInSync()
	f.stop()
	old := filepath.Join(t.TempDir(), "old")
	if err := os.CopyFS(old, os.DirFS(f.dir)); err != nil {
		t.Fatal(err)
	}
	f.start()
	for i := range 20 {
		c.leader().mustPut("a", fmt.Sprint(i))
	}
	c.awaitInSync()
	eventually(t, "the others have seen what it holds", func() bool {
		seen := c.leader().logs.Peers()[f.id.ID]
		applied, _ := f.state.Applied()
		return seen.LastIndex >= applied-1
	})
	f.stop()
	if err := os.RemoveAll(f.dir); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(f.dir, os.DirFS(old)); err != nil {
		t.Fatal(err)
	}
	f.start()
	f.endsOutdated(command.ErrWentBack)
	// The member has recorded that it is outdated. Even without that record, its peers must keep
	// rejecting it, whatever start count it reports, and also after they have restarted.
	f.stop()
	id := f.disk.Identity()
	if id.Outdated == nil || id.Outdated.Ahead {
		t.Errorf("its identity is %+v", id)
	}
	// The member ends at its first rejection, so the other voters may not have seen it.
	var checker *member
	for _, m := range c.members {
		if m != f && m.logs.Peers()[id.ID].WentBack != "" {
			checker = m
		}
	}
	if checker == nil {
		t.Fatal("no voter has recorded the rollback")
	}
	hello := command.Hello{ID: id.ID, Name: id.Name, Incarnation: "later", Starts: id.Starts + 20, LastIndex: 1 << 30, Applied: 1 << 30}
	if err := checker.n.Load().Check(hello); !errors.Is(err, command.ErrWentBack) {
		t.Errorf("at a later start it gets %v", err)
	}
	checker.stop()
	checker.start()
	if err := checker.n.Load().Check(hello); !errors.Is(err, command.ErrWentBack) {
		t.Errorf("of one that has started since it gets %v", err)
	}
}

// endsOutdated waits until the member asks to be restarted as a new member, and checks the reason.
func (m *member) endsOutdated(because error) {
	m.t.Helper()
	select {
	case err := <-m.n.Load().Fatal():
		var restart *node.Restart
		if !errors.Is(err, because) || !errors.As(err, &restart) {
			m.t.Errorf("%s ends with %v", m.name, err)
		}
	case <-time.After(testTimeout):
		m.t.Errorf("%s takes part as if nothing had happened", m.name)
	}
}

// A rolled-back disk is recorded at its first handshake, even if its process exits before it can be
// contacted.
func TestCheck_RecordsRevertAtFirstHandshake(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m, checker := c.followers()[0], c.leader()
		m.stop()
		m.start()
		id := m.disk.Identity()
		eventually(t, "the second start was seen", func() bool { return checker.logs.Peers()[id.ID].Starts == 2 })
		m.stop()
		seen := checker.logs.Peers()[id.ID]
		for starts := uint64(2); starts < 4; starts++ {
			old := command.Hello{ID: id.ID, Name: id.Name, RaftAddr: m.addr, Incarnation: fmt.Sprint("old disk ", starts), Starts: starts, Applied: seen.LastIndex, LastIndex: seen.LastIndex}
			if err := checker.n.Load().Check(old); !errors.Is(err, command.ErrWentBack) {
				t.Errorf("start %d of the old copy gets %v", starts, err)
			}
		}
	})
}

// A peer may read the handshake of an exited process after the handshake of the restarted process.
// The late handshake has a lower start count, but does not indicate a rollback.
func TestCheck_DoesNotMistakeLateHandshakeForRevert(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m, checker := c.followers()[0], c.leader()
		m.stop()
		m.start()
		id := m.disk.Identity()
		eventually(t, "the second start was seen", func() bool { return checker.logs.Peers()[id.ID].Starts == 2 })
		late := command.Hello{ID: id.ID, Name: id.Name, RaftAddr: m.addr, Incarnation: "ended", Starts: 1}
		if err := checker.n.Load().Check(late); err == nil || errors.Is(err, command.ErrWentBack) {
			t.Errorf("it gets %v", err)
		}
		if why := checker.logs.Peers()[id.ID].WentBack; why != "" {
			t.Errorf("from now on it is refused, because %s", why)
		}
	})
}

// Only voters decide whether a voter's disk was rolled back, even if a learner remembers more than
// they do.
func TestCheck_LearnerAcceptsRevertedVoters(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		n1 := c.members["n1"]
		id := n1.disk.Identity()
		old := command.Hello{ID: id.ID, Name: id.Name, Incarnation: "older", Starts: 1}
		seen := peerproto.PeerSeen{Starts: 9, Incarnation: "x", LastIndex: 1 << 20}
		for _, m := range []*member{e1, c.members["n2"]} {
			if err := m.logs.SetPeer(id.ID, seen); err != nil {
				t.Fatal(err)
			}
		}
		if err := e1.n.Load().Check(old); err != nil {
			t.Errorf("the learner says %v", err)
		}
		if err := c.members["n2"].n.Load().Check(old); !errors.Is(err, command.ErrWentBack) {
			t.Errorf("a voter says %v", err)
		}
		// A learner that has no configuration yet cannot tell which peers are voters.
		unknown := command.Hello{ID: "n9-00", Name: "n9", Incarnation: "older", Starts: 1}
		if err := cmp.Or(e1.logs.SetPeer(unknown.ID, seen), e1.n.Load().Check(unknown)); err != nil {
			t.Errorf("about an unknown peer, the learner says %v", err)
		}
		// A voter also ignores a rejection from a learner of an older release.
		n1.n.Load().Refused(command.Hello{ID: e1.id.ID, Name: "e1"}, command.ErrWentBack.With("x"))
		if o := n1.disk.Identity().Outdated; o != nil {
			t.Errorf("it is %+v", o)
		}
	})
}

// home lists the names of a test cluster's voters.
var home = []string{"n1", "n2", "n3"}

// saveHome stops the voters, backs up their data directories and starts them again. The returned
// function restores the backups, and must be called while the voters are stopped.
func (c *cluster) saveHome() (revert func()) {
	c.t.Helper()
	backup := c.t.TempDir()
	for _, name := range home {
		c.members[name].stop()
	}
	for _, name := range home {
		if err := os.CopyFS(filepath.Join(backup, name), os.DirFS(c.members[name].dir)); err != nil {
			c.t.Fatal(err)
		}
		c.members[name].start()
	}
	return func() {
		c.t.Helper()
		for _, name := range home {
			m := c.members[name]
			if err := errors.Join(os.RemoveAll(m.dir), os.CopyFS(m.dir, os.DirFS(filepath.Join(backup, name)))); err != nil {
				c.t.Fatal(err)
			}
		}
	}
}

// All voters are rolled back to one backup, but a learner is not. When the learner reconnects,
// either it is ahead of the voters, or they have advanced past it with different writes.
func TestLearner_DoesNotServeDataThatVotersReverted(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Parallel()
	put := func(c *cluster, key string, n int) (last uint64) {
		for i := range n {
			last = c.leader().mustPut(key, fmt.Sprint(i))
		}
		return last
	}
	begin := func(t *testing.T) (c *cluster, e1 *member, revert func()) {
		c = newCluster(t, nil)
		e1 = c.add("e1", "east", command.RoleLearner)
		c.leader().mustPut("a", "as saved")
		c.awaitInSync()
		revert = c.saveHome()
		last := put(c, "a", 100)
		eventually(t, "e1 has it", func() bool { return e1.state.Revision() >= last })
		return c, e1, revert
	}
	// firstResponse retries a consistent read until it succeeds or fails with command.ErrAhead.
	firstResponse := func(e1 *member) (value string, err error) {
		for began := time.Now(); time.Since(began) < testTimeout; {
			value, err = e1.read("a", command.ReadOptions{Mode: command.ReadConsistent})
			if err == nil || errors.Is(err, command.ErrAhead) {
				break
			}
		}
		return value, err
	}
	t.Run("it is ahead", func(t *testing.T) {
		c, e1, revert := begin(t)
		for _, name := range home {
			c.members[name].stop()
		}
		revert()
		for _, name := range home {
			c.members[name].start()
		}
		c.leader().mustPut("b", "after")
		if v, err := firstResponse(e1); !errors.Is(err, command.ErrAhead) {
			t.Fatalf("a consistent read says %q, %v", v, err)
		}
		e1.endsOutdated(command.ErrAhead)
		if v, err := e1.read("a", command.ReadOptions{Mode: command.ReadStale}); !errors.Is(err, command.ErrAhead) {
			t.Errorf("a stale read says %q, %v", v, err)
		}
		if o := e1.disk.Identity().Outdated; o == nil || !o.Ahead {
			t.Errorf("its identity says %+v", o)
		}
		for _, name := range home {
			if o := c.members[name].disk.Identity().Outdated; o != nil {
				t.Errorf("%s is outdated: %+v", name, o)
			}
		}
	})
	t.Run("its term is ahead too", func(t *testing.T) {
		c, e1, revert := begin(t)
		for range 4 {
			c.saveHome() // only for the election that follows
			last := put(c, "a", 1)
			eventually(t, "e1 has it", func() bool { return e1.state.Revision() >= last })
		}
		e1.stop()
		for _, name := range home {
			c.members[name].stop()
		}
		revert()
		for _, name := range home {
			c.members[name].start()
		}
		put(c, "b", 1)
		e1.start()
		if v, err := firstResponse(e1); !errors.Is(err, command.ErrAhead) {
			t.Fatalf("a consistent read says %q, %v", v, err)
		}
	})
	for name, stopped := range map[string]bool{"it was stopped meanwhile": true, "it was cut off meanwhile": false} {
		t.Run(name, func(t *testing.T) {
			c, e1, revert := begin(t)
			had := e1.state.Revision()
			if stopped {
				e1.stop()
			} else {
				e1.lines.Cut([]string{"home"})
			}
			for _, name := range home {
				c.members[name].stop()
			}
			revert()
			for _, name := range home {
				c.members[name].start()
			}
			last := put(c, "b", 300)
			if stopped {
				e1.start()
			} else {
				e1.lines.Cut(nil)
			}
			written := command.ReadOptions{Mode: command.ReadStale, MinRevision: last, FromClient: true}
			if v, err := e1.read("a", written); err == nil && v != "as saved" {
				t.Errorf("a read with min_index says %q", v)
			}
			if v, err := firstResponse(e1); !errors.Is(err, command.ErrAhead) {
				t.Errorf("the first consistent read says %q, %v", v, err)
			}
			e1.endsOutdated(command.ErrAhead)
			if has := e1.state.Revision(); has != had {
				t.Errorf("the learner has advanced from revision %d to %d on top of the lost writes", had, has)
			}
		})
	}
}

// A node whose disk was rolled back reports a start count that it has used before. That alone must
// get it rejected, even if its peers have seen none of the entries that it lost.
func TestCheck_RejectsReusedStartCount(t *testing.T) {
	simulated(t, func(t *testing.T) {
		n := newCluster(t, nil).leader().n.Load()
		peer := command.Hello{ID: "x-1", Name: "x", Starts: 2, Incarnation: "second", LastIndex: 5, Applied: 5}
		copied := peer
		copied.Incarnation, copied.LastIndex, copied.Applied = "second of a copy", 9, 9
		next := copied
		next.Starts, next.Incarnation = 3, "third"
		last := next
		last.Starts, last.Incarnation = 4, "fourth"
		for _, c := range []struct {
			peer command.Hello
			want error
		}{{peer, nil}, {peer, nil}, {next, nil}, {copied, command.ErrWentBack}, {last, command.ErrWentBack}} {
			if err := n.Check(c.peer); !errors.Is(err, c.want) {
				t.Errorf("%+v: %v, want %v", c.peer, err, c.want)
			}
		}
	})
}

func TestCluster_KeepsDataAfterAllNodesRestart(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		c.add("e1", "east", command.RoleLearner)
		for i := range 100 {
			c.leader().mustPut(fmt.Sprint("k", i), fmt.Sprint(i))
		}
		c.awaitInSync()
		before := c.leader().n.Load().Status()
		for _, m := range c.members {
			m.stop()
		}
		for _, m := range c.members {
			m.start()
		}
		for i := range 100 {
			if v, err := c.leader().read(fmt.Sprint("k", i), command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != fmt.Sprint(i) {
				t.Fatalf("k%d after the restart: %q, %v", i, v, err)
			}
		}
		c.awaitInSync()
		after := c.leader().n.Load().Status()
		if after.Revision != before.Revision || after.Lineage != before.Lineage {
			t.Errorf("before %d %x, after %d %x", before.Revision, before.Lineage, after.Revision, after.Lineage)
		}
	})
}

func TestPropose_FailsWithoutMajority(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) { cfg.Wait = 2 * time.Second })
		leader := c.leader()
		leader.mustPut("a", "1")
		leader.cutFrom(c.followers()...)
		if res, err := leader.put("a", "lost"); err == nil {
			t.Errorf("acknowledged without a majority: %+v", res)
		}
		eventually(t, "the others elect a leader and write", func() bool {
			for _, m := range c.members {
				if m != leader {
					if _, err := m.put("a", "2"); err == nil {
						return true
					}
				}
			}
			return false
		})
		leader.heal()
		eventually(t, "the former leader follows", func() bool {
			v, err := leader.read("a", command.ReadOptions{Mode: command.ReadConsistent})
			return err == nil && v == "2"
		})
		c.awaitInSync()
	})
}
