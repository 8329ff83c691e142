package edge_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/edge"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

const (
	home = "home"
	// wanLatency is the one-way latency between any two sites.
	wanLatency = 20 * time.Millisecond
	// settleTime limits the waits whose duration is not the subject of a test.
	settleTime = 30 * time.Second
)

// world is a set of whole nodes on a simulated network, in virtual time.
type world struct {
	testing.TB
	ctx     context.Context
	net     *simnet.Network
	http    *http.Client
	log     logBuffer
	hosts   []*host
	voters  []*host
	blocked []simnet.Direction
	random  *rand.ChaCha8
	// configure, if set, edits the configuration of each node that is added.
	configure func(*agent.Config)
	// token is the ACL token of the hosts' clients.
	token string
	// nearby removes the latency between sites. It is set before any host starts.
	nearby bool
}

// simulate runs a test in an empty world. The test fails if a goroutine outlives the nodes.
func simulate(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{TB: t, ctx: t.Context(), random: rand.NewChaCha8([32]byte{})}
		w.net = simnet.New(seed.Value(), func(a, b *simnet.Host) simnet.Link {
			if a.Site != b.Site && a.Site != "" && b.Site != "" && !w.nearby {
				return simnet.Link{Latency: wanLatency}
			}
			return simnet.Link{Latency: 200 * time.Microsecond}
		})
		clients := w.net.AddHost("clients", "").Begin()
		w.http = &http.Client{Transport: &http.Transport{
			DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return clients.Dial(ctx, address) },
			DisableKeepAlives: true, DisableCompression: true,
		}}
		defer func() {
			if t.Failed() {
				t.Logf("the log at %s:\n%s", time.Now().UTC().Format(time.StampMilli), w.log.String())
			}
			stop(w.hosts...)
			clients.Kill()
			time.Sleep(time.Minute) // let the timeouts of abandoned requests expire
		}()
		test(w)
	})
}

type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// host is a machine that runs one node.
type host struct {
	*simnet.Host
	w     *world
	name  string
	cfg   agent.Config
	parts func(node.Parts) node.Parts
	tap   tap
	skew  time.Duration // the error of its wall clock, from the next start
	// absent holds the addresses on which it cannot listen, each with the error.
	absent sync.Map

	process *simnet.Process
	cancel  context.CancelFunc
	exited  chan struct{} // nil before the first start; closed after err is set
	err     error
}

func (h *host) String() string { return h.name }

// add adds a host without starting it.
func (w *world) add(name, site string, role command.Role, join ...*host) *host {
	h := &host{Host: w.net.AddHost(name, site), w: w, name: name}
	h.cfg = agent.Config{
		Node: name, Site: site, Home: site == home, Role: role, DataDir: filepath.Join(w.TempDir(), name),
		HTTP: name + ":8500", AdvertiseHTTP: name + ":8500", Raft: name + ":8300", AdvertiseRaft: name + ":8300",
		Datacenter: "dc1", LogStore: raftlog.WAL, RaftMultiplier: 1, LeaderHoldOff: 30 * time.Second,
		MaxValue: command.DefaultMaxValue, History: command.Retention{Age: time.Hour, Changes: 1_000_000, Bytes: 1 << 30},
		SessionTTLMin: time.Second, OnceRetention: 15 * time.Minute, OnceBytes: 64 << 20, LogRetention: 512 << 20, LogOutage: time.Hour,
		Disk:     disk.Limits{Stall: disk.DefaultLimits.Stall, Slow: disk.DefaultLimits.Slow, Reserve: 2 << 20},
		LogLevel: hclog.Info, Version: "test",
	}
	if role == command.RoleEdge {
		h.cfg.ScrubPeriod = edge.DefaultVerifyPeriod
	}
	if len(join) == 0 {
		join = w.voters
	}
	for _, other := range join {
		h.cfg.Join = append(h.cfg.Join, other.cfg.Raft)
	}
	if w.configure != nil {
		w.configure(&h.cfg)
	}
	w.hosts = append(w.hosts, h)
	return h
}

// startHome starts a cluster of n voters, and returns the first.
func (w *world) startHome(n int) *host {
	w.Helper()
	for i := range n {
		h := w.add(fmt.Sprintf("n%d", i+1), home, command.RoleVoter)
		h.cfg.BootstrapExpect = n
		w.voters = append(w.voters, h)
	}
	for _, h := range w.voters {
		for _, later := range w.voters[len(h.cfg.Join)+1:] {
			h.cfg.Join = append(h.cfg.Join, later.cfg.Raft)
		}
	}
	w.start(w.voters...)
	return w.voters[0]
}

// startLearner starts a learner at a site of its own.
func (w *world) startLearner(site string) *host {
	w.Helper()
	h := w.add(site+"1", site, command.RoleLearner)
	w.start(h)
	return h
}

// addEdges adds n edges to a site without starting them. They join the voters unless join is given.
func (w *world) addEdges(site string, n int, join ...*host) (edges []*host) {
	for range n {
		edges = append(edges, w.add(fmt.Sprintf("%s-%d", site, len(w.at(site))+1), site, command.RoleEdge, join...))
	}
	return edges
}

// startEdge starts a further edge at a site.
func (w *world) startEdge(site string, join ...*host) *host {
	w.Helper()
	h := w.addEdges(site, 1, join...)[0]
	w.start(h)
	return h
}

// startSite starts n edges together. It returns them once they share one link to a member, with the
// relay first.
func (w *world) startSite(site string, n int, join ...*host) []*host {
	w.Helper()
	edges := w.addEdges(site, n, join...)
	w.start(edges...)
	return w.awaitOneLink(settleTime, edges...)
}

// startChain starts n edges of which only the first can reach other sites, and each of the others
// only its neighbors.
func (w *world) startChain(site string, n int) []*host {
	w.Helper()
	chain := []*host{w.startEdge(site)}
	for i := 1; i < n; i++ {
		h := w.addEdges(site, 1, chain[i-1])[0]
		w.cut([]*host{h}, slices.Concat(w.voters, chain[:i-1]))
		w.start(h)
		chain = append(chain, h)
	}
	return chain
}

func (w *world) at(site string) []*host {
	return slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.Site != site })
}

func (w *world) named(name string) *host {
	w.Helper()
	i := slices.IndexFunc(w.hosts, func(h *host) bool { return h.name == name })
	if i < 0 {
		w.Fatalf("there is no host named %q", name)
	}
	return w.hosts[i]
}

// launch starts the nodes without waiting for them.
func launch(hosts ...*host) {
	for _, h := range hosts {
		h.Boot()
		ctx, cancel := context.WithCancel(context.Background())
		h.process, h.cancel, h.exited = h.Begin(), cancel, make(chan struct{})
		process := h.process
		listen := func(address string) (net.Listener, error) {
			if err, ok := h.absent.Load(address); ok {
				return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err.(error)}
			}
			return process.Listen(address)
		}
		cfg, env := h.cfg, agent.Host{Listen: listen, Dial: h.tap.dialer(h.process.Dial), Clock: bubbleClock{h.skew}, Parts: h.parts, Log: &h.w.log}
		go func() {
			defer close(h.exited)
			h.err = agent.Run(ctx, cfg, env)
		}()
	}
}

// bubbleClock is a node.Clock in virtual time.
type bubbleClock struct{ skew time.Duration }

func (c bubbleClock) Wall() time.Time        { return time.Now().Round(0).Add(c.skew) }
func (bubbleClock) Monotonic() time.Duration { return time.Since(time.Unix(0, 0)) }

// start starts the nodes, and waits until each serves consistent reads.
func (w *world) start(hosts ...*host) {
	w.Helper()
	launch(hosts...)
	for _, h := range hosts {
		w.within(settleTime, h.name+" is up", func() bool {
			if h.hasExited() {
				w.Fatalf("%s has exited: %v", h, h.err)
			}
			_, _, err := h.kv().Sessions(w.ctx, client.Consistent())
			return err == nil
		})
	}
}

func (h *host) hasExited() bool {
	select {
	case <-h.exited:
		return true
	default:
		return false
	}
}

// stop shuts the nodes down together.
func stop(hosts ...*host) {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return h.exited == nil })
	for _, h := range hosts {
		h.process.Resume()
		h.cancel()
	}
	for _, h := range hosts {
		<-h.exited
		h.Kill()
	}
}

// kill ends the node's process, whose peers see their connections closed.
func (h *host) kill() {
	h.Kill()
	h.cancel()
}

// losePower ends the node's process without a word to its peers.
func (h *host) losePower() {
	h.LosePower()
	h.cancel()
}

func (h *host) hang() { h.process.Pause() }

// cut drops all packets between the two groups of hosts, until heal is called.
func (w *world) cut(a, b []*host) {
	for _, x := range a {
		for _, y := range b {
			w.blocked = append(w.blocked, simnet.Direction{From: x.name, To: y.name}, simnet.Direction{From: y.name, To: x.name})
		}
	}
	w.net.Block(w.blocked)
}

// cutOff cuts a site off from all hosts at other sites.
func (w *world) cutOff(site string) {
	w.cut(w.at(site), slices.DeleteFunc(slices.Clone(w.hosts), func(h *host) bool { return h.Site == site }))
}

func (w *world) heal() {
	w.blocked = nil
	w.net.Block(nil)
}

// throttle limits the traffic from the voters to a site to a number of bytes per second and link.
func (w *world) throttle(site string, rate int) {
	faults := map[simnet.Direction]simnet.Grey{}
	for _, v := range w.voters {
		for _, h := range w.at(site) {
			faults[simnet.Direction{From: v.name, To: h.name}] = simnet.Grey{Rate: rate}
		}
	}
	w.net.SetGrey(faults)
}

// wanBytes returns the bytes that the hosts have exchanged with other sites.
func wanBytes(hosts ...*host) (sum int64) {
	for _, h := range hosts {
		_, n := h.WANTraffic()
		sum += n
	}
	return sum
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// within fails the test unless cond returns true within the limit.
func (w *world) within(limit time.Duration, what string, cond func() bool) {
	w.Helper()
	began := time.Now()
	for ; !cond(); time.Sleep(max(5*time.Millisecond, min(time.Since(began)/8, 100*time.Millisecond))) {
		if time.Since(began) > limit {
			break
		}
	}
	if time.Since(began) > limit {
		w.Fatalf("not within %v: %s", limit, what)
	}
}

// throughout calls check every period, for the given time.
func throughout(d, period time.Duration, check func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(period) {
		check()
	}
}

// noise returns n bytes that cannot be compressed.
func (w *world) noise(n int) string {
	b := make([]byte, n)
	_, _ = w.random.Read(b)
	return string(b)
}

// kv returns a client of this node alone.
func (h *host) kv() *client.Client { return h.as(h.w.token) }

func (h *host) as(token string) *client.Client {
	c, err := client.New(client.Config{Addresses: []string{h.cfg.HTTP}, HTTP: h.w.http, Token: token, Timeout: time.Minute})
	h.w.must(err)
	return c
}

// put writes a key, and returns the revision.
func (h *host) put(key, value string, opts ...client.WriteOption) uint64 {
	h.w.Helper()
	_, meta, err := h.kv().Put(h.w.ctx, key, []byte(value), opts...)
	h.w.must(err)
	return meta.Index
}

// fill writes n keys with incompressible values under a prefix, in transactions of up to 100.
func (h *host) fill(prefix string, n, size int) {
	h.w.Helper()
	var ops []client.TxnOp
	for i := range n {
		ops = append(ops, client.TxnOp{Verb: command.VerbSet, Key: fmt.Sprintf("%s%04d", prefix, i), Value: []byte(h.w.noise(size))})
	}
	for batch := range slices.Chunk(ops, 100) {
		_, _, err := h.kv().Txn(h.w.ctx, batch)
		h.w.must(err)
	}
}

// get returns the value of a key, or the error in angle brackets.
func (h *host) get(key string, opts ...client.ReadOption) string {
	r, _, err := h.kv().Get(h.w.ctx, key, opts...)
	if err != nil {
		return "<" + err.Error() + ">"
	}
	return string(r.Value)
}

// expect fails the test unless a read returns the value.
func (h *host) expect(key, value string, opts ...client.ReadOption) {
	h.w.Helper()
	if got := h.get(key, opts...); got != value {
		h.w.Fatalf("%s has %s = %.200q, want %.200q", h, key, got, value)
	}
}

// awaitValue waits until local reads on all of the hosts return the value.
func (w *world) awaitValue(limit time.Duration, key, value string, hosts ...*host) {
	w.Helper()
	w.within(limit, fmt.Sprintf("%v have %s = %.40q", hosts, key, value), func() bool {
		return !slices.ContainsFunc(hosts, func(h *host) bool { return h.get(key, client.Stale()) != value })
	})
}

// dump returns the records under a prefix with all of their fields, or the error.
func (h *host) dump(prefix string, opts ...client.ReadOption) string {
	records, _, err := h.kv().List(h.w.ctx, prefix, opts...)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	for _, r := range records {
		fmt.Fprintln(&b, r.Key, r.CreateRevision, r.ModifyRevision, r.Flags, r.LockIndex, r.Session, string(r.Value))
	}
	return b.String()
}

// awaitEqual waits until the edges have the same records under a prefix as the member.
func (w *world) awaitEqual(limit time.Duration, prefix string, member *host, edges ...*host) {
	w.Helper()
	want := member.dump(prefix, client.Consistent())
	w.within(limit, fmt.Sprintf("%v have the keys of %s under %q", edges, member, prefix), func() bool {
		return !slices.ContainsFunc(edges, func(h *host) bool { return h.dump(prefix, client.Stale()) != want })
	})
}

// limit confines the sites that match a pattern to a subset.
func (h *host) limit(sites string, prefixes ...string) {
	h.w.Helper()
	_, err := h.kv().SetSitePolicy(h.w.ctx, command.SitePolicy{Site: sites, Prefixes: prefixes})
	h.w.must(err)
}

// status returns an edge's report on itself. It is empty if the edge does not respond.
func (h *host) status() command.ReplicaStatus {
	s, _, _ := h.kv().ReplicaStatus(h.w.ctx)
	if s.Edge == nil {
		s.Edge = &command.EdgeState{}
	}
	return s
}

// upstream returns the name of the node that an edge follows, or "".
func (h *host) upstream() string {
	if path := h.status().Edge.Path; len(path) > 0 {
		return path[0]
	}
	return ""
}

// awaitOneLink waits until one of the edges follows a member and the others follow that edge. It
// returns them with the relay first.
func (w *world) awaitOneLink(limit time.Duration, edges ...*host) (ordered []*host) {
	w.Helper()
	w.within(limit, fmt.Sprintf("%v share one link", edges), func() bool {
		var relays, fed []*host
		for _, h := range edges {
			switch s := h.status(); {
			case s.Status != "level":
				return false
			case len(s.Edge.Path) == 1:
				relays = append(relays, h)
			case len(s.Edge.Path) == 2:
				fed = append(fed, h)
			}
		}
		ordered = append(relays, fed...)
		return len(relays) == 1 && len(ordered) == len(edges) && !slices.ContainsFunc(fed, func(h *host) bool { return h.upstream() != relays[0].name })
	})
	return ordered
}

// reports returns what a member says about each edge, by name.
func (h *host) reports() map[string]command.Edge {
	h.w.Helper()
	all, _, err := h.kv().Edges(h.w.ctx, client.EdgeFilter{})
	h.w.must(err)
	byName := map[string]command.Edge{}
	for _, e := range all.Edges {
		byName[e.Name] = e
	}
	return byName
}

func (w *world) leader() *host {
	w.Helper()
	var address string
	w.within(settleTime, "a leader is known", func() bool {
		address, _, _ = w.voters[0].kv().Leader(w.ctx)
		return address != ""
	})
	name, _, _ := strings.Cut(address, ":")
	return w.named(name)
}

// watch is a change stream that runs in the background.
type watch struct {
	mu   sync.Mutex
	keys []string
	err  error
}

// watch streams the future changes under a prefix until the test ends.
func (h *host) watch(prefix string) *watch {
	s, c := &watch{}, h.kv()
	ctx, cancel := context.WithCancel(h.w.ctx)
	h.w.Cleanup(cancel)
	go func() {
		err := c.Watch(ctx, prefix, client.Start{}, func(e client.Event) error {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.keys = append(s.keys, e.Record.Key)
			return nil
		}, client.Stale())
		s.mu.Lock()
		defer s.mu.Unlock()
		s.err = err
	}()
	time.Sleep(10 * time.Millisecond) // let the stream connect
	return s
}

// result returns the changed keys so far, and the error that has ended the stream.
func (s *watch) result() (keys []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.keys), s.err
}

// request sends one HTTP request with one header, which is left out if its value is empty.
func (h *host) request(method, path, body, header, value string) (status int, response string) {
	h.w.Helper()
	req, err := http.NewRequestWithContext(h.w.ctx, method, "http://"+h.cfg.HTTP+path, strings.NewReader(body))
	h.w.must(err)
	if value != "" {
		req.Header.Set(header, value)
	}
	resp, err := h.w.http.Do(req)
	h.w.must(err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	h.w.must(err)
	return resp.StatusCode, string(b)
}
