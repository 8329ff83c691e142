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
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/app/agent"
	"github.com/holdfast-db/holdfast/internal/feature/edges/edge"
)

var fleetSize = flag.Int("edge-sites", 1000, "number of edge sites in TestMeasureEdgeFleet and TestMeasureEdgeRollout")

const (
	// The load is ownRate writes per second to the prefixes of single sites, and one to the prefix that
	// all sites hold.
	ownRate = 100
	// fleetWindow is the length of each measurement, and fleetOutage that of the outage.
	fleetWindow, fleetOutage = 30 * time.Second, 30 * time.Second
)

// TestMeasureEdgeFleet measures a thousand edge sites behind two learners. The members are
// processes. The edges are complete nodes in the test process, and use TCP and TLS. Run it with make
// bench-edges.
func TestMeasureEdgeFleet(t *testing.T) {
	requireMeasureFlag(t, "make bench-edges")
	c := harness.StartCluster(t, harness.ThreeSites, harness.WithTLSOn)
	leader := c.WaitLeader()
	monitor(c)
	f := newFleet(t, c, leader)
	leaderCost := func() time.Duration {
		before := processorTime(c, leader)
		writes := f.write(fleetWindow)
		return (processorTime(c, leader) - before) / time.Duration(writes)
	}
	f.write(5 * time.Second) // warm up
	alone := leaderCost()

	began := time.Now()
	f.start(f.stream)
	fmt.Printf("\n%d edges were ready after %v\n", *fleetSize, time.Since(began).Round(time.Second))
	f.observe(true)
	feeders := c.Learners()
	feedersBefore := processorTime(c, feeders[0]) + processorTime(c, feeders[1])
	withEdges := leaderCost()
	feeding := processorTime(c, feeders[0]) + processorTime(c, feeders[1]) - feedersBefore
	f.awaitDelivery()
	delays := f.observe(false)
	p99 := delays[len(delays)*99/100]
	fmt.Printf("from sending a write to its event at an edge, %d events: median %v, 99th percentile %v, maximum %v\n",
		len(delays), median(delays).Round(time.Millisecond), p99.Round(time.Millisecond), delays[len(delays)-1].Round(time.Millisecond))
	fmt.Printf("the two learners together used %.2f CPUs\n", feeding.Seconds()/fleetWindow.Seconds())

	caughtUp := f.reconnect()
	fmt.Printf("all edges had caught up %v after an outage of %v; %d of %d writes at home failed\n", caughtUp.Round(100*time.Millisecond), fleetOutage, f.failed.Load(), f.writes.Load())

	f.stop()
	alone = (alone + leaderCost()) / 2
	ratio := float64(withEdges) / float64(alone)
	fmt.Printf("the leader's CPU time per write: %v with the edges, %v without (%.2f times)\n", withEdges.Round(time.Microsecond), alone.Round(time.Microsecond), ratio)
	if p99 > time.Second || ratio > 1.1 || caughtUp > time.Minute || f.failed.Load() > 0 {
		t.Error("a figure misses its target: 1 s for the 99th percentile, 1.1 times the CPU time, 60 s to catch up, and no failed write")
	}
}

// fleet is a set of sites with one edge each, and the load on them.
type fleet struct {
	t      *testing.T
	c      *harness.Cluster
	home   *client.Client
	stop   func()
	wan    wanGate
	offset int // the site that gets the next write

	writes, failed atomic.Int64
	// expected counts the events that the acknowledged writes must cause, and delivered those that the
	// edges' streams have delivered. Both count from the start of the edges.
	expected, delivered atomic.Int64

	mu        sync.Mutex
	observing bool            // guarded by mu
	delays    []time.Duration // guarded by mu
}

func newFleet(t *testing.T, c *harness.Cluster, leader *harness.Node) *fleet {
	home, err := client.New(client.Config{Addresses: []string{leader.HTTP}})
	c.Must(err)
	_, err = home.SetSitePolicy(t.Context(), command.SitePolicy{Site: "shop-*", Prefixes: []string{"config/", "shops/{site}/"}})
	c.Must(err)
	return &fleet{t: t, c: c, home: home}
}

// start starts the edges and runs program at each. It returns when all programs are ready.
func (f *fleet) start(program func(ctx context.Context, site int, c *client.Client, ready func())) {
	// Each real edge has a disk of its own, so a thousand of them must not share the voters' disk.
	dir, err := os.MkdirTemp("/dev/shm", "hf-edges-")
	f.c.Must(err)
	ctx, cancel := context.WithCancel(f.t.Context())
	var running, open sync.WaitGroup
	f.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		_ = os.RemoveAll(dir)
	})
	f.t.Cleanup(f.stop)
	for i := range *fleetSize {
		cfg := f.edgeConfig(i, dir)
		running.Go(func() {
			if err := agent.Run(ctx, cfg, agent.Host{Dial: f.wan.dial, Log: io.Discard}); err != nil {
				f.t.Errorf("%s: %v", cfg.Node, err)
			}
		})
		c, err := client.New(client.Config{Addresses: []string{cfg.HTTP}})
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
	f.expected.Store(0)
}

func (f *fleet) edgeConfig(i int, dir string) agent.Config {
	host, site := fmt.Sprintf("127.1.%d.%d", i/250, 1+i%250), fmt.Sprint("shop-", i)
	cfg := agent.Config{
		Node: site + "-a", Site: site, Role: command.RoleEdge, DataDir: filepath.Join(dir, site), Datacenter: "dc1", Version: "bench",
		HTTP: host + ":8500", AdvertiseHTTP: host + ":8500", Raft: host + ":8300", AdvertiseRaft: host + ":8300",
		TLS: agent.TLS{Mode: agent.TLSAuto, Secret: harness.TestSecret}, ScrubPeriod: edge.DefaultVerifyPeriod, LogLevel: hclog.Off,
	}
	for _, n := range f.c.Learners() {
		cfg.Join = append(cfg.Join, n.Raft)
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
	if f.observing {
		f.delays = append(f.delays, time.Since(sent))
	}
}

// observe turns the recording of delays on or off, and returns the delays so far in ascending order.
func (f *fleet) observe(on bool) []time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.observing = on
	return slices.Sorted(slices.Values(f.delays))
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
