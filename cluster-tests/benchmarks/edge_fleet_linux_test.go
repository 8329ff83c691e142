package benchmarks

import (
	"context"
	"errors"
	"flag"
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
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

var fleetSize = flag.Int("edge-sites", 1000, "number of edge sites in TestMeasureEdgeFleet")

const (
	// The load is ownRate writes per second to the prefixes of single sites, and one to the prefix that
	// all sites hold.
	ownRate = 100
	// fleetWindow is the length of each measurement, and fleetOutage that of the outage.
	fleetWindow, fleetOutage = 20 * time.Second, 30 * time.Second
	// fleetRounds is the number of measurements of the delay.
	fleetRounds = 3
)

// TestMeasureEdgeFleet measures a thousand edge sites behind two learners. The members are
// processes. The edges are complete nodes in the test process, and use TCP and TLS. Run it with make
// bench-edges.
func TestMeasureEdgeFleet(t *testing.T) {
	requireMeasureFlag(t, "make bench-edges")
	c := harness.StartCluster(t, harness.ThreeSites, harness.WithTLSOn)
	leader := c.WaitLeader()
	stopMonitoring := monitor(c)
	f := newFleet(t, c, leader)
	f.write(5 * time.Second) // warm up
	alone := f.costPerWrite(leader)

	began := time.Now()
	f.start()
	stopStreams := f.runPrograms(f.stream)
	f.expected.Store(0)
	fmt.Printf("\n%d edges were ready after %v\n", *fleetSize, time.Since(began).Round(time.Second))
	f.measureLoad(leader, alone)
	f.measureOutage()
	stopStreams()
	stopMonitoring()
	f.measureRollouts()
	f.measureRebuild()
}

// costPerWrite applies the load for one round, and returns a node's CPU time per write.
func (f *fleet) costPerWrite(n *harness.Node) time.Duration {
	before := processorTime(f.c, n)
	writes := f.write(fleetWindow)
	return (processorTime(f.c, n) - before) / time.Duration(writes)
}

// measureLoad measures the delay to the edges, and the members' CPU time. alone is the leader's cost of a write without edges.
func (f *fleet) measureLoad(leader *harness.Node, alone time.Duration) {
	feeders := f.c.Learners()
	feedersTime := func() time.Duration { return processorTime(f.c, feeders[0]) + processorTime(f.c, feeders[1]) }
	var medians, tails []time.Duration
	var withEdges, feeding time.Duration
	for round := range fleetRounds {
		before := feedersTime()
		withEdges += f.costPerWrite(leader) / fleetRounds
		feeding += (feedersTime() - before) / fleetRounds
		f.awaitDelivery()
		delays := f.takeDelays()
		medians, tails = append(medians, median(delays)), append(tails, delays[len(delays)*99/100])
		fmt.Printf("round %d, %d events: median %.0f ms, 99th percentile %.0f ms, maximum %.0f ms\n",
			round+1, len(delays), millis(medians[round]), millis(tails[round]), millis(slices.Max(delays)))
	}
	fmt.Printf("from sending a write to its event at an edge, as the median of the rounds: median %.0f ms, 99th percentile %.0f ms\n", millis(median(medians)), millis(median(tails)))
	fmt.Printf("the two learners together used %.2f CPUs\n", feeding.Seconds()/fleetWindow.Seconds())
	ratio := float64(withEdges) / float64(alone)
	fmt.Printf("the leader's CPU time per write: %v with the edges, %v without (%.2f times)\n", withEdges.Round(time.Microsecond), alone.Round(time.Microsecond), ratio)
	if median(tails) > time.Second || ratio > 1.1 {
		f.t.Error("a figure misses its target: 1 s for the 99th percentile, and 1.1 times the CPU time")
	}
}

func (f *fleet) measureOutage() {
	caughtUp := f.reconnect()
	fmt.Printf("all edges had caught up %v after an outage of %v; %d of %d writes at home failed\n", caughtUp.Round(100*time.Millisecond), fleetOutage, f.failed.Load(), f.writes.Load())
	if caughtUp > time.Minute || f.failed.Load() > 0 {
		f.t.Error("a figure misses its target: 60 s to catch up, and no failed write")
	}
}

// fleet is a set of sites with one edge each, and the load on them.
type fleet struct {
	t      *testing.T
	c      *harness.Cluster
	home   *client.Client
	wan    wanGate
	offset int // the site that gets the next write
	// enrolls gives the edges join tokens instead of the cluster secret.
	enrolls bool

	writes, failed atomic.Int64
	// expected counts the events that the acknowledged writes must cause, and delivered those that the
	// edges' streams have delivered. Both count from the start of the edges.
	expected, delivered atomic.Int64

	mu     sync.Mutex
	delays []time.Duration // guarded by mu
}

func newFleet(t *testing.T, c *harness.Cluster, leader *harness.Node) *fleet {
	home, err := client.New(client.Config{Addresses: []string{leader.HTTP}})
	c.Must(err)
	_, err = home.SetSitePolicy(t.Context(), command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/", "shops/{site}/"}})
	c.Must(err)
	return &fleet{t: t, c: c, home: home}
}

// start starts the edges, which run until the test ends.
func (f *fleet) start() {
	// Each real edge has a disk of its own, so a thousand of them must not share the voters' disk.
	dir, err := os.MkdirTemp("/dev/shm", "hf-edges-")
	f.c.Must(err)
	var running sync.WaitGroup
	f.t.Cleanup(func() {
		running.Wait()
		_ = os.RemoveAll(dir)
	})
	for i := range *fleetSize {
		cfg := f.edgeConfig(i, dir)
		running.Go(func() {
			if err := agent.Run(f.t.Context(), cfg, agent.Host{Dial: f.wan.dial, Log: io.Discard}); err != nil {
				f.t.Errorf("%s: %v", cfg.Node, err)
			}
		})
	}
}

// runPrograms runs program at each edge until stop is called. It returns when all programs are ready.
func (f *fleet) runPrograms(program func(ctx context.Context, site int, c *client.Client, ready func())) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var running, open sync.WaitGroup
	stop = func() {
		cancel()
		running.Wait()
	}
	f.t.Cleanup(stop)
	for i := range *fleetSize {
		c, err := client.New(client.Config{Addresses: []string{edgeHost(i) + ":8500"}})
		f.c.Must(err)
		open.Add(1)
		running.Go(func() {
			defer c.Close()
			ready := sync.OnceFunc(open.Done)
			defer ready()
			program(ctx, i, c, ready)
		})
	}
	open.Wait()
	return stop
}

func edgeHost(site int) string { return fmt.Sprintf("127.1.%d.%d", site/250, 1+site%250) }

func (f *fleet) edgeConfig(i int, dir string) agent.Config {
	host, site := edgeHost(i), fmt.Sprint("shop-", i)
	cfg := agent.DefaultConfig(command.RoleEdge)
	cfg.Node, cfg.Site, cfg.DataDir, cfg.Version, cfg.LogLevel = site+"-a", site, filepath.Join(dir, site), "bench", hclog.Off
	cfg.SetAddresses(host+":8500", host+":8300")
	cfg.TLS = agent.TLS{Mode: agent.TLSAuto, Secret: harness.TestSecret}
	for _, n := range f.c.Learners() {
		cfg.Join = append(cfg.Join, n.Raft)
	}
	if f.enrolls {
		cas, err := pki.ParseSecrets([]byte(harness.TestSecret))
		f.c.Must(err)
		cfg.TLS = agent.TLS{Mode: agent.TLSAuto}
		cfg.TLS.JoinToken, err = cas.NewToken(command.RoleEdge, site, time.Now().Add(time.Hour))
		f.c.Must(err)
		cfg.Join = append(cfg.Join, f.c.Nodes[i%3].Raft) // only a voter takes a join token
	}
	return cfg
}

// stream follows the changes at one edge, and calls opened once it has the current state.
func (f *fleet) stream(ctx context.Context, site int, c *client.Client, opened func()) {
	var err error
	for synced := false; !synced && ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		err = c.Watch(ctx, "", client.Start{Init: true}, func(e client.Event) error {
			if synced {
				f.deliver(e.Record.Value)
			} else if synced = e.Op == client.OpSync; synced {
				opened()
			}
			return nil
		}, client.Stale(), client.Held())
	}
	if ctx.Err() == nil {
		f.t.Errorf("the stream at shop-%d has ended: %v", site, err)
	}
}

// deliver records the arrival of a value, which begins with the time at which it was sent.
func (f *fleet) deliver(value []byte) {
	defer f.delivered.Add(1)
	text, _, _ := strings.Cut(string(value), " ")
	sent, err := time.Parse(time.RFC3339Nano, text)
	if err != nil {
		f.t.Error(err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.delays = append(f.delays, time.Since(sent))
}

// takeDelays returns the delays since the last call, in ascending order.
func (f *fleet) takeDelays() []time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	delays := slices.Sorted(slices.Values(f.delays))
	f.delays = nil
	return delays
}

// write applies the load for the given time, and returns the number of writes.
func (f *fleet) write(length time.Duration) (writes int) {
	var pending sync.WaitGroup
	put := func(key string, sites int) {
		writes++
		f.writes.Add(1)
		pending.Go(func() {
			value := fmt.Appendf(nil, "%-256s", time.Now().Format(time.RFC3339Nano))
			if _, _, err := f.home.Put(f.t.Context(), key, value); err != nil {
				f.t.Log(time.Now().Format(time.TimeOnly), err)
				f.failed.Add(1)
			} else {
				f.expected.Add(int64(sites))
			}
		})
	}
	began := time.Now()
	for i := range int(length.Seconds()) * ownRate {
		time.Sleep(time.Until(began.Add(time.Duration(i) * time.Second / ownRate)))
		f.offset = (f.offset + 1) % *fleetSize
		put(fmt.Sprintf("shops/shop-%d/stock", f.offset), 1)
		if i%ownRate == 0 {
			put("config/prices", *fleetSize)
		}
	}
	pending.Wait()
	return writes
}

// awaitDelivery waits until every acknowledged write has reached every edge that it concerns.
func (f *fleet) awaitDelivery() {
	f.c.Wait(2*time.Minute, "all events", func() bool { return f.delivered.Load() == f.expected.Load() })
}

// reconnect cuts all edges off under load, and returns how long after the end of the outage they
// have all caught up. The load continues meanwhile.
func (f *fleet) reconnect() time.Duration {
	f.wan.set(true)
	f.write(fleetOutage)
	f.wan.set(false)
	restored := time.Now()
	for f.write(time.Second); !harness.Eventually(250*time.Millisecond, func() bool { return f.delivered.Load() == f.expected.Load() }); f.write(time.Second) {
		if time.Since(restored) > 3*time.Minute {
			f.t.Fatalf("only %d of %d events have arrived", f.delivered.Load(), f.expected.Load())
		}
	}
	return time.Since(restored)
}

// wanGate dials TCP connections, and can cut them all at once.
type wanGate struct {
	mu    sync.Mutex
	cut   bool       // guarded by mu
	conns []net.Conn // guarded by mu
}

func (g *wanGate) dial(ctx context.Context, address string) (net.Conn, error) {
	g.mu.Lock()
	cut := g.cut
	g.mu.Unlock()
	if cut {
		return nil, errors.New("the WAN is down")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.conns = append(g.conns, conn)
	}
	return conn, err
}

func (g *wanGate) set(cut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, conn := range g.conns {
		_ = conn.Close()
	}
	g.cut, g.conns = cut, nil
}
