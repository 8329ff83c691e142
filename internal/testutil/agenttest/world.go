// Package agenttest runs whole agents on a simulated network, in virtual time. It is for the tests of features.
package agenttest

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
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

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
)

const (
	Home = "home"
	// WANLatency is the one-way latency between any two sites.
	WANLatency = 20 * time.Millisecond
	// SettleTime limits the waits whose duration is not the subject of a test.
	SettleTime = 30 * time.Second
)

// World is a set of whole nodes on a simulated network, in virtual time.
type World struct {
	testing.TB
	Ctx     context.Context
	Net     *simnet.Network
	HTTP    *http.Client
	Logs    logBuffer
	Hosts   []*Host
	Voters  []*Host
	Blocked []simnet.Direction
	Random  *rand.ChaCha8
	// Configure, if set, edits the configuration of each node that is added.
	Configure func(*agent.Config)
	// Token is the ACL token of the hosts' clients.
	Token string
	// Nearby removes the latency between sites. It is set before any host starts.
	Nearby bool
}

// Simulate runs a test in an empty world. The test fails if a goroutine outlives the nodes.
func Simulate(t *testing.T, test func(w *World)) {
	synctest.Test(t, func(t *testing.T) {
		w := &World{TB: t, Ctx: t.Context(), Random: rand.NewChaCha8([32]byte{})}
		w.Net = simnet.New(seed.Value(), func(a, b *simnet.Host) simnet.Link {
			if a.Site != b.Site && a.Site != "" && b.Site != "" && !w.Nearby {
				return simnet.Link{Latency: WANLatency}
			}
			return simnet.Link{Latency: 200 * time.Microsecond}
		})
		clients := w.Net.AddHost("clients", "").Begin()
		w.HTTP = &http.Client{Transport: &http.Transport{
			DialContext:       func(ctx context.Context, _, address string) (net.Conn, error) { return clients.Dial(ctx, address) },
			DisableKeepAlives: true, DisableCompression: true, Protocols: protocolOf(t),
		}}
		defer func() {
			if t.Failed() {
				t.Logf("the log at %s:\n%s", time.Now().UTC().Format(time.StampMilli), w.Logs.String())
			}
			Stop(w.Hosts...)
			clients.Kill()
			time.Sleep(time.Minute) // let the timeouts of abandoned requests expire
		}()
		test(w)
	})
}

// protocolOf gives half of the tests HTTP/2 and the others HTTP/1.1. The next seed swaps them.
func protocolOf(t *testing.T) *http.Protocols {
	p := new(http.Protocols)
	p.SetHTTP1((uint64(crc32.ChecksumIEEE([]byte(t.Name())))+seed.Value())%2 == 0)
	p.SetUnencryptedHTTP2(!p.HTTP1())
	return p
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

// Host is a machine that runs one node.
type Host struct {
	*simnet.Host
	World  *World
	Name   string
	Config agent.Config
	Parts  func(node.Parts) node.Parts
	Tap    tap
	Skew   time.Duration // the error of its wall clock, from the next start
	// Absent holds the addresses on which it cannot listen, each with the error.
	Absent sync.Map

	Process *simnet.Process
	Cancel  context.CancelFunc
	Exited  chan struct{} // nil before the first start; closed after err is set
	Err     error
}

func (h *Host) String() string { return h.Name }

// Add adds a host without starting it.
func (w *World) Add(name, site string, role command.Role, join ...*Host) *Host {
	h := &Host{Host: w.Net.AddHost(name, site), World: w, Name: name}
	h.Config = agent.DefaultConfig(role)
	cfg := &h.Config
	cfg.Node, cfg.Site, cfg.Home, cfg.DataDir, cfg.Version = name, site, site == Home, filepath.Join(w.TempDir(), name), "test"
	cfg.SetAddresses(name+":8500", name+":8300")
	cfg.HTTP2, cfg.SessionTTLMin, cfg.LogOutage, cfg.Disk.Reserve = true, time.Second, time.Hour, 2<<20
	if role != command.RoleEdge {
		cfg.ScrubPeriod = 0 // A test that corrupts data decides when that is found.
	}
	if len(join) == 0 {
		join = w.Voters
	}
	for _, other := range join {
		h.Config.Join = append(h.Config.Join, other.Config.Raft)
	}
	if w.Configure != nil {
		w.Configure(&h.Config)
	}
	w.Hosts = append(w.Hosts, h)
	return h
}

// StartHome starts a cluster of n voters, and returns the first.
func (w *World) StartHome(n int) *Host {
	w.Helper()
	for i := range n {
		h := w.Add(fmt.Sprintf("n%d", i+1), Home, command.RoleVoter)
		h.Config.BootstrapExpect = n
		h.Config.StartAnyway = true // saves the wait for an earlier cluster, at the first start only
		w.Voters = append(w.Voters, h)
	}
	for _, h := range w.Voters {
		for _, later := range w.Voters[len(h.Config.Join)+1:] {
			h.Config.Join = append(h.Config.Join, later.Config.Raft)
		}
	}
	w.Start(w.Voters...)
	for _, h := range w.Voters {
		h.Config.StartAnyway = false
	}
	return w.Voters[0]
}

// StartLearner starts a learner at a site of its own.
func (w *World) StartLearner(site string) *Host {
	w.Helper()
	h := w.Add(site+"1", site, command.RoleLearner)
	w.Start(h)
	return h
}

// AddEdges adds n edges to a site without starting them. They join the voters unless join is given.
func (w *World) AddEdges(site string, n int, join ...*Host) (edges []*Host) {
	for range n {
		edges = append(edges, w.Add(fmt.Sprintf("%s-%d", site, len(w.At(site))+1), site, command.RoleEdge, join...))
	}
	return edges
}

// StartEdge starts a further edge at a site.
func (w *World) StartEdge(site string, join ...*Host) *Host {
	w.Helper()
	h := w.AddEdges(site, 1, join...)[0]
	w.Start(h)
	return h
}

// StartSite starts n edges together. It returns them once they share one link to a member, with the
// relay first.
func (w *World) StartSite(site string, n int, join ...*Host) []*Host {
	w.Helper()
	edges := w.AddEdges(site, n, join...)
	w.Start(edges...)
	return w.AwaitOneLink(SettleTime, edges...)
}

// StartChain starts n edges of which only the first can reach other sites, and each of the others
// only its neighbors.
func (w *World) StartChain(site string, n int) []*Host {
	w.Helper()
	chain := []*Host{w.StartEdge(site)}
	for i := 1; i < n; i++ {
		h := w.AddEdges(site, 1, chain[i-1])[0]
		w.Cut([]*Host{h}, slices.Concat(w.Voters, chain[:i-1]))
		w.Start(h)
		chain = append(chain, h)
	}
	return chain
}

func (w *World) At(site string) []*Host {
	return slices.DeleteFunc(slices.Clone(w.Hosts), func(h *Host) bool { return h.Site != site })
}

func (w *World) Named(name string) *Host {
	w.Helper()
	i := slices.IndexFunc(w.Hosts, func(h *Host) bool { return h.Name == name })
	if i < 0 {
		w.Fatalf("there is no host named %q", name)
	}
	return w.Hosts[i]
}

// Launch starts the nodes without waiting for them.
func Launch(hosts ...*Host) {
	for _, h := range hosts {
		h.Boot()
		ctx, cancel := context.WithCancel(context.Background())
		h.Process, h.Cancel, h.Exited = h.Begin(), cancel, make(chan struct{})
		process := h.Process
		listen := func(address string) (net.Listener, error) {
			if err, ok := h.Absent.Load(address); ok {
				return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err.(error)}
			}
			return process.Listen(address)
		}
		cfg, env := h.Config, agent.Host{Listen: listen, Dial: h.Tap.dialer(h.Process.Dial), Clock: bubbleClock{h.Skew}, Parts: h.Parts, Log: &h.World.Logs}
		go func() {
			defer close(h.Exited)
			h.Err = agent.Run(ctx, cfg, env)
		}()
	}
}

// bubbleClock is a node.Clock in virtual time.
type bubbleClock struct{ skew time.Duration }

func (c bubbleClock) Wall() time.Time { return time.Now().Round(0).Add(c.skew) }

func (bubbleClock) Monotonic() time.Duration { return time.Since(time.Unix(0, 0)) }

// Start starts the nodes, and waits until each serves consistent reads.
func (w *World) Start(hosts ...*Host) {
	w.Helper()
	Launch(hosts...)
	for _, h := range hosts {
		w.Within(SettleTime, h.Name+" is up", func() bool {
			if h.HasExited() {
				w.Fatalf("%s has exited: %v", h, h.Err)
			}
			_, _, err := h.KV().Sessions(w.Ctx, client.Consistent())
			return err == nil
		})
	}
}

func (h *Host) HasExited() bool {
	select {
	case <-h.Exited:
		return true
	default:
		return false
	}
}

// Stop shuts the nodes down together.
func Stop(hosts ...*Host) {
	hosts = slices.DeleteFunc(slices.Clone(hosts), func(h *Host) bool { return h.Exited == nil })
	for _, h := range hosts {
		h.Process.Resume()
		h.Cancel()
	}
	for _, h := range hosts {
		<-h.Exited
		h.Kill()
	}
}

// KillProcess ends the node's process, whose peers see their connections closed.
func (h *Host) KillProcess() {
	h.Kill()
	h.Cancel()
}

// PowerOff ends the node's process without a word to its peers.
func (h *Host) PowerOff() {
	h.LosePower()
	h.Cancel()
}

func (h *Host) Hang() { h.Process.Pause() }

// Cut drops all packets between the two groups of hosts, until heal is called.
func (w *World) Cut(a, b []*Host) {
	for _, x := range a {
		for _, y := range b {
			w.Blocked = append(w.Blocked, simnet.Direction{From: x.Name, To: y.Name}, simnet.Direction{From: y.Name, To: x.Name})
		}
	}
	w.Net.Block(w.Blocked)
}

// CutOff cuts a site off from all hosts at other sites.
func (w *World) CutOff(site string) {
	w.Cut(w.At(site), slices.DeleteFunc(slices.Clone(w.Hosts), func(h *Host) bool { return h.Site == site }))
}

func (w *World) Heal() {
	w.Blocked = nil
	w.Net.Block(nil)
}

// Throttle limits the traffic from the voters to a site to a number of bytes per second and link.
func (w *World) Throttle(site string, rate int) {
	faults := map[simnet.Direction]simnet.Grey{}
	for _, v := range w.Voters {
		for _, h := range w.At(site) {
			faults[simnet.Direction{From: v.Name, To: h.Name}] = simnet.Grey{Rate: rate}
		}
	}
	w.Net.SetGrey(faults)
}

// WANBytes returns the bytes that the hosts have exchanged with other sites.
func WANBytes(hosts ...*Host) (sum int64) {
	for _, h := range hosts {
		_, n := h.WANTraffic()
		sum += n
	}
	return sum
}

func (w *World) Must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

// Within fails the test unless cond returns true within the limit.
func (w *World) Within(limit time.Duration, what string, cond func() bool) {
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

// Throughout calls check every period, for the given time.
func Throughout(d, period time.Duration, check func()) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(period) {
		check()
	}
}

// Noise returns n bytes that cannot be compressed.
func (w *World) Noise(n int) string {
	b := make([]byte, n)
	_, _ = w.Random.Read(b)
	return string(b)
}

// KV returns a client of this node alone.
func (h *Host) KV() *client.Client { return h.As(h.World.Token) }

func (h *Host) As(token string) *client.Client {
	c, err := client.New(client.Config{Addresses: []string{h.Config.HTTP}, HTTP: h.World.HTTP, Token: token, Timeout: time.Minute})
	h.World.Must(err)
	return c
}

// Put writes a key, and returns the revision.
func (h *Host) Put(key, value string, opts ...client.WriteOption) uint64 {
	h.World.Helper()
	_, meta, err := h.KV().Put(h.World.Ctx, key, []byte(value), opts...)
	h.World.Must(err)
	return meta.Index
}

// Fill writes n keys with incompressible values under a prefix, in transactions of up to 100.
func (h *Host) Fill(prefix string, n, size int) {
	h.World.Helper()
	var ops []client.TxnOp
	for i := range n {
		ops = append(ops, client.TxnOp{Verb: command.VerbSet, Key: fmt.Sprintf("%s%04d", prefix, i), Value: []byte(h.World.Noise(size))})
	}
	for batch := range slices.Chunk(ops, 100) {
		_, _, err := h.KV().Txn(h.World.Ctx, batch)
		h.World.Must(err)
	}
}

// Get returns the value of a key, or the error in angle brackets.
func (h *Host) Get(key string, opts ...client.ReadOption) string {
	r, _, err := h.KV().Get(h.World.Ctx, key, opts...)
	if err != nil {
		return "<" + err.Error() + ">"
	}
	return string(r.Value)
}

// Expect fails the test unless a read returns the value.
func (h *Host) Expect(key, value string, opts ...client.ReadOption) {
	h.World.Helper()
	if got := h.Get(key, opts...); got != value {
		h.World.Fatalf("%s has %s = %.200q, want %.200q", h, key, got, value)
	}
}

// AwaitValue waits until local reads on all of the hosts return the value.
func (w *World) AwaitValue(limit time.Duration, key, value string, hosts ...*Host) {
	w.Helper()
	w.Within(limit, fmt.Sprintf("%v have %s = %.40q", hosts, key, value), func() bool {
		return !slices.ContainsFunc(hosts, func(h *Host) bool { return h.Get(key, client.Stale()) != value })
	})
}

// Dump returns the records under a prefix with all of their fields, or the error.
func (h *Host) Dump(prefix string, opts ...client.ReadOption) string {
	records, _, err := h.KV().List(h.World.Ctx, prefix, opts...)
	if err != nil {
		return err.Error()
	}
	var b strings.Builder
	for _, r := range records {
		fmt.Fprintln(&b, r.Key, r.CreateRevision, r.ModifyRevision, r.Flags, r.LockIndex, r.Session, string(r.Value))
	}
	return b.String()
}

// AwaitEqual waits until the edges have the same records under a prefix as the member.
func (w *World) AwaitEqual(limit time.Duration, prefix string, member *Host, edges ...*Host) {
	w.Helper()
	want := member.Dump(prefix, client.Consistent())
	w.Within(limit, fmt.Sprintf("%v have the keys of %s under %q", edges, member, prefix), func() bool {
		return !slices.ContainsFunc(edges, func(h *Host) bool { return h.Dump(prefix, client.Stale()) != want })
	})
}

// Limit confines the sites that match a pattern to a subset.
func (h *Host) Limit(sites string, prefixes ...string) {
	h.World.Helper()
	_, err := h.KV().SetSitePolicy(client.AllowEffects(h.World.Ctx, command.EffectWithdraw, command.EffectExpose), command.SitePolicy{Site: sites, Prefixes: prefixes})
	h.World.Must(err)
}

// Status returns an edge's report on itself. It is empty if the edge does not respond.
func (h *Host) Status() command.ReplicaStatus {
	s, _, _ := h.KV().ReplicaStatus(h.World.Ctx)
	if s.Edge == nil {
		s.Edge = &command.EdgeState{}
	}
	return s
}

// Upstream returns the name of the node that an edge follows, or "".
func (h *Host) Upstream() string {
	if path := h.Status().Edge.Path; len(path) > 0 {
		return path[0]
	}
	return ""
}

// AwaitOneLink waits until one of the edges follows a member and the others follow that edge. It
// returns them with the relay first.
func (w *World) AwaitOneLink(limit time.Duration, edges ...*Host) (ordered []*Host) {
	w.Helper()
	w.Within(limit, fmt.Sprintf("%v share one link", edges), func() bool {
		var relays, fed []*Host
		for _, h := range edges {
			switch s := h.Status(); {
			case s.Status != command.ReplicaCaughtUp:
				return false
			case len(s.Edge.Path) == 1:
				relays = append(relays, h)
			case len(s.Edge.Path) == 2:
				fed = append(fed, h)
			}
		}
		ordered = append(relays, fed...)
		return len(relays) == 1 && len(ordered) == len(edges) && !slices.ContainsFunc(fed, func(h *Host) bool { return h.Upstream() != relays[0].Name })
	})
	return ordered
}

// Reports returns what a member says about each edge, by name.
func (h *Host) Reports() map[string]command.Edge {
	h.World.Helper()
	all, _, err := h.KV().Edges(h.World.Ctx, client.EdgeFilter{})
	h.World.Must(err)
	byName := map[string]command.Edge{}
	for _, e := range all.Edges {
		byName[e.Name] = e
	}
	return byName
}

func (w *World) Leader() *Host {
	w.Helper()
	var address string
	w.Within(SettleTime, "a leader is known", func() bool {
		address, _, _ = w.Voters[0].KV().Leader(w.Ctx)
		return address != ""
	})
	name, _, _ := strings.Cut(address, ":")
	return w.Named(name)
}

// Watch is a change stream that runs in the background.
type Watch struct {
	mu   sync.Mutex
	keys []string
	err  error
}

// Watch streams the future changes under a prefix until the test ends.
func (h *Host) Watch(prefix string) *Watch {
	s, c := &Watch{}, h.KV()
	ctx, cancel := context.WithCancel(h.World.Ctx)
	h.World.Cleanup(cancel)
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

// Result returns the changed keys so far, and the error that has ended the stream.
func (s *Watch) Result() (keys []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.keys), s.err
}

// Request sends one HTTP request with one header, which is left out if its value is empty.
func (h *Host) Request(method, path, body, header, value string) (status int, response string) {
	h.World.Helper()
	req, err := http.NewRequestWithContext(h.World.Ctx, method, "http://"+h.Config.HTTP+path, strings.NewReader(body))
	h.World.Must(err)
	if value != "" {
		req.Header.Set(header, value)
	}
	resp, err := h.World.HTTP.Do(req)
	h.World.Must(err)
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	h.World.Must(err)
	return resp.StatusCode, string(b)
}
