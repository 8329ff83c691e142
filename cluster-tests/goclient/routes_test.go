package goclient

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// These tests run whole nodes in virtual time, and reach them as applications do.

const resumeLimit = 5 * time.Second

// routes leads clients to a pool of nodes. Until spread is set, all connections go to the first.
type routes struct {
	*agenttest.World
	ctx    context.Context
	app    *simnet.Host
	host   *simnet.Process
	pool   []*agenttest.Host
	spread atomic.Bool
	dials  atomic.Int64
	open   atomic.Int64 // connections of the clients

	proxies atomic.Int64 // counts the proxies, so that each gets its own port
	refuses atomic.Bool  // new connections fail
}

// countedConn is a connection that routes.open counts.
type countedConn struct {
	net.Conn
	closed func()
}

func (c countedConn) Close() error {
	c.closed()
	return c.Conn.Close()
}

func withRoutes(w *agenttest.World, site string, pool []*agenttest.Host, test func(*routes)) {
	ctx, cancel := context.WithCancel(w.Ctx)
	app := w.Net.AddHost("app", site)
	r := &routes{World: w, ctx: ctx, app: app, host: app.Begin(), pool: pool}
	defer r.host.Kill()
	defer cancel()
	test(r)
}

func leaderFirst(w *agenttest.World) []*agenttest.Host {
	at := slices.Index(w.Voters, w.Leader())
	return slices.Concat(w.Voters[at:], w.Voters[:at])
}

// balancer returns the choice of a TCP load balancer that has no health checks.
func (r *routes) balancer() func() (address string) {
	var turn atomic.Int64
	return func() string {
		next := 0
		if r.spread.Load() {
			next = int(turn.Add(1)-1) % len(r.pool)
		}
		return r.pool[next].Config.HTTP
	}
}

// checkedChoice returns the first node, or the second once spread is set, as a load balancer with health checks would.
func (r *routes) checkedChoice() (address string) {
	if r.spread.Load() {
		return r.pool[1].Config.HTTP
	}
	return r.pool[0].Config.HTTP
}

// proxy starts an HTTP proxy that chooses a node for each request, and returns its address.
// Unless upgrades is set, it drops the Upgrade header, as nginx does, so clients cannot share a connection.
func (r *routes) proxy(choose func() (address string), upgrades bool) string {
	address := fmt.Sprint("app:", 8000+r.proxies.Add(1))
	l, err := r.host.Listen(address)
	r.Must(err)
	proxy := &httputil.ReverseProxy{
		Rewrite: func(req *httputil.ProxyRequest) {
			req.SetURL(&url.URL{Scheme: "http", Host: choose()})
			if !upgrades {
				req.Out.Header.Del("Upgrade")
			}
		},
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return r.host.Dial(ctx, address) }},
		ErrorLog:  log.New(io.Discard, "", 0),
	}
	go func() { _ = http.Serve(l, proxy) }()
	return address
}

func (r *routes) connect(route string, onHealth func(client.FollowerHealth)) *client.Client {
	addresses := []string{"app:80"}
	var ips []net.IPAddr
	var listed []string
	for i, h := range r.pool {
		ips, listed = append(ips, net.IPAddr{IP: net.IP{192, 0, 2, byte(i)}}), append(listed, h.Config.HTTP)
	}
	switch route {
	case "list":
		addresses = listed
	case "proxy":
		addresses = []string{r.proxy(r.checkedChoice, true)}
	case "nginx":
		addresses = []string{r.proxy(r.balancer(), false)}
	}
	c, err := client.New(client.Config{Addresses: addresses, OnHealth: onHealth})
	r.Must(err)
	balance := r.balancer()
	setDial(c, func(ctx context.Context, address string, order netdial.Order) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, client.DefaultDialTimeout)
		defer cancel()
		switch route {
		case "balancer":
			address = balance()
		case "name":
			address = listed[order(ips)[0].IP[3]]
		}
		r.dials.Add(1)
		if r.refuses.Load() {
			return nil, context.DeadlineExceeded
		}
		conn, err := r.host.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		r.open.Add(1)
		return countedConn{conn, sync.OnceFunc(func() { r.open.Add(-1) })}, nil
	})
	return c
}

// follow starts each kind of tracker. It returns a function that lists those which lack a value of app/k.
func (r *routes) follow(route string, onHealth func(client.FollowerHealth)) (lacking func(value string) []string) {
	var seen sync.Map
	go r.connect(route, onHealth).Watch(r.ctx, "app/", client.Start{Init: true}, func(e client.Event) error {
		seen.Store("Watch"+string(e.Record.Value), true)
		return nil
	})
	go r.connect(route, onHealth).Follow(r.ctx, "app/", func(l *client.Listing) error {
		seen.Store("Follow"+string(l.Records[0].Value), true)
		return nil
	})
	cache, err := r.connect(route, onHealth).Cache(r.ctx, "app/", client.CacheOptions{})
	r.Must(err)
	context.AfterFunc(r.ctx, cache.Close)
	return func(value string) []string {
		rec, _ := cache.View().Get("app/k")
		seen.Store("Cache"+string(rec.Value), true)
		return slices.DeleteFunc([]string{"Watch", "Follow", "Cache"}, func(kind string) bool {
			_, ok := seen.Load(kind + value)
			return ok
		})
	}
}

func TestClient_ResumesByEveryRoute(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for _, fault := range []string{"frozen", "off", "cut", "uplink"} {
		for _, route := range []string{"list", "name", "balancer", "proxy"} {
			t.Run(fault+"/"+route, func(t *testing.T) {
				agenttest.Simulate(t, func(w *agenttest.World) {
					w.StartHome(3).Put("app/k", "old")
					pool := leaderFirst(w)
					if fault == "uplink" {
						pool = []*agenttest.Host{w.StartLearner("east"), w.StartLearner("west")}
					}
					withRoutes(w, "", pool, func(r *routes) { r.expectResumption(fault, route) })
				})
			})
		}
	}
}

func (r *routes) expectResumption(fault, route string) {
	lacking := r.follow(route, nil)
	lock, err := r.connect(route, nil).Lock(r.ctx, "lock", client.LockOptions{})
	r.Must(err)
	defer func() { r.Must(lock.Unlock(r.ctx)) }()
	// A client's first requests use plain HTTP, and later ones a shared connection.
	writers := map[string]*client.Client{"plain": r.connect(route, nil), "shared": r.connect(route, nil)}
	for name, requests := range map[string]int{"plain": 1, "shared": 50} {
		for range requests {
			_, _, err := writers[name].Get(r.ctx, "app/k")
			r.Must(err)
		}
	}
	retry.Sleep(r.ctx, 4200*time.Millisecond)
	r.spread.Store(true)
	switch victim := r.pool[0]; fault {
	case "frozen":
		victim.Hang()
		defer victim.Process.Resume()
	case "off":
		victim.PowerOff()
	default:
		r.Cut(r.pool[:1], slices.DeleteFunc(slices.Clone(r.Hosts), func(h *agenttest.Host) bool { return h == victim }))
	}
	began := time.Now()
	var writing sync.WaitGroup
	for name, c := range writers {
		writing.Go(func() {
			for calls := int64(1); ; calls++ {
				n, _, err := c.Increment(r.ctx, name, 1)
				if late := time.Since(began) > resumeLimit; late || n > calls {
					r.Errorf("%s: the counter is %d after %d calls and %v: %v", name, n, calls, time.Since(began), err)
				} else if err != nil {
					continue
				}
				return
			}
		})
	}
	r.pool[1].Put("app/k", "new")
	retry.Sleep(r.ctx, resumeLimit-time.Since(began))
	if kinds := lacking("new"); len(kinds) > 0 {
		r.Errorf("%v have not resumed", kinds)
	}
	writing.Wait()
	retry.Sleep(r.ctx, 20*time.Second) // outlasts the lock's TTL
}

func TestClient_WaitsOutAShortLossOfTheQuorum(t *testing.T) {
	for _, route := range []string{"list", "balancer"} {
		agenttest.Simulate(t, func(w *agenttest.World) {
			w.StartHome(3)
			withRoutes(w, "", w.Voters, func(r *routes) {
				r.spread.Store(true)
				w.Cut(w.Voters[:1], w.Voters[1:])
				w.Cut(w.Voters[1:2], w.Voters[2:])
				var writing sync.WaitGroup
				for i := range 4 {
					writing.Go(func() {
						if n, _, err := r.connect(route, nil).Increment(r.ctx, fmt.Sprint(i), 1); n != 1 || err != nil {
							t.Errorf("%s: the write after %d s gave %d, %v", route, i, n, err)
						}
					})
					retry.Sleep(r.ctx, time.Second)
				}
				w.Heal()
				writing.Wait()
			})
		})
	}
}

func TestTrackers_WarnWithoutAQuorumAndRarelyReconnect(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3).Put("app/k", "old")
		withRoutes(w, "", w.Voters, func(r *routes) {
			var warnings atomic.Int64
			lacking := r.follow("balancer", func(h client.FollowerHealth) {
				if h.Stale {
					warnings.Add(1)
				}
			})
			w.Within(time.Second, "the trackers start", func() bool { return len(lacking("old")) == 0 })
			w.Cut(w.Voters[:1], w.Voters[1:])
			retry.Sleep(r.ctx, time.Minute)
			if warnings.Load() != 3 || r.dials.Load() > 3*35 {
				t.Errorf("three trackers gave %d warnings, and opened %d connections in a minute", warnings.Load(), r.dials.Load())
			}
		})
	})
}

func TestTrackers_SearchAgainSoonIfABalancerFirstChoosesTheStrandedNode(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		home.Put("app/k", "old")
		withRoutes(w, "", []*agenttest.Host{w.StartLearner("east"), w.StartLearner("west")}, func(r *routes) {
			lacking := r.follow("balancer", nil)
			w.Within(time.Second, "the trackers start", func() bool { return len(lacking("old")) == 0 })
			w.Cut(r.pool[:1], []*agenttest.Host{home, r.pool[1]})
			home.Put("app/k", "new")
			retry.Sleep(r.ctx, resumeLimit)
			r.spread.Store(true)
			retry.Sleep(r.ctx, 2*resumeLimit) // The balancer's next choice is wrong once more.
			if kinds := lacking("new"); len(kinds) > 0 {
				t.Errorf("%v have not resumed", kinds)
			}
		})
	})
}

// A balancer that alternates sends the connection after a successful search to the stranded node again.
func TestRenewSession_UsesTheConnectionThatItsSearchHasFound(t *testing.T) {
	for name, requests := range map[string]int{"plain": 1, "shared": 50} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				home := w.StartHome(1)
				withRoutes(w, "", []*agenttest.Host{w.StartLearner("east"), w.StartLearner("west")}, func(r *routes) {
					c := r.connect("balancer", nil)
					id, _, err := c.CreateSession(r.ctx, client.Session{TTL: "60s"})
					r.Must(err)
					for range requests {
						_, _, err = c.RenewSession(r.ctx, id)
						r.Must(err)
					}
					w.Cut(r.pool[:1], []*agenttest.Host{home, r.pool[1]})
					retry.Sleep(r.ctx, resumeLimit)
					r.spread.Store(true)

					for renewal := range 3 {
						began, dials := time.Now(), r.dials.Load()
						if _, _, err := c.RenewSession(r.ctx, id); err != nil || time.Since(began) > time.Second {
							t.Errorf("renewal %d took %v: %v", renewal, time.Since(began), err)
						}
						if opened := r.dials.Load() - dials; renewal > 0 && name == "plain" && opened > 0 {
							t.Errorf("renewal %d has opened %d connections", renewal, opened)
						}
						retry.Sleep(r.ctx, 5*time.Second)
					}
				})
			})
		})
	}
}

// Once the client's search has reached the working node, a round-robin proxy sends the next request to a stranded one.
func TestClient_ResumesThroughARoundRobinProxy(t *testing.T) {
	long.Skip(t)
	const route = "nginx"
	for _, sites := range [][]string{{"east", "west"}, {"east", "west", "north"}} {
		t.Run(fmt.Sprint(len(sites), " nodes"), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				home := w.StartHome(1)
				home.Put("app/k", "old")
				var pool []*agenttest.Host
				for _, site := range sites {
					pool = append(pool, w.StartLearner(site))
				}
				withRoutes(w, "", pool, func(r *routes) {
					lacking, writer := r.follow(route, nil), r.connect(route, nil)
					lock, err := r.connect(route, nil).Lock(r.ctx, "lock", client.LockOptions{})
					r.Must(err)
					w.Within(time.Second, "the trackers start", func() bool { return len(lacking("old")) == 0 })
					last := len(pool) - 1
					w.Cut(pool[:last], []*agenttest.Host{home, pool[last]})
					r.spread.Store(true)
					retry.Sleep(r.ctx, resumeLimit)

					for i := range 10 {
						value, began := fmt.Sprint(i), time.Now()
						if _, _, err := writer.Put(r.ctx, "app/k", []byte(value)); err != nil || time.Since(began) > time.Second {
							t.Errorf("write %d took %v: %v", i, time.Since(began), err)
							home.Put("app/k", value)
						}
						retry.Sleep(r.ctx, resumeLimit)
						if kinds := lacking(value); len(kinds) > 0 {
							t.Errorf("%v lack write %d", kinds, i)
						}
					}
					r.Must(lock.Unlock(r.ctx))
				})
			})
		})
	}
}

// slowConn carries 10 KiB per second.
type slowConn struct {
	net.Conn
	ctx context.Context
}

func (c slowConn) Read(b []byte) (int, error) {
	retry.Sleep(c.ctx, 100*time.Millisecond)
	return c.Conn.Read(b[:min(len(b), 1<<10)])
}

func (c slowConn) Write(b []byte) (int, error) {
	for packet := range slices.Chunk(b, 1<<10) {
		retry.Sleep(c.ctx, 100*time.Millisecond)
		if _, err := c.Conn.Write(packet); err != nil {
			return 0, err
		}
	}
	return len(b), nil
}

func TestClient_StaysOnASlowLink(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHome(1)
		withRoutes(w, "far", []*agenttest.Host{home, w.StartLearner("far")}, func(r *routes) {
			c := r.connect("list", nil)
			setDial(c, func(ctx context.Context, address string, _ netdial.Order) (net.Conn, error) {
				conn, err := r.host.Dial(ctx, address)
				if err == nil && address == home.Config.HTTP {
					conn = slowConn{conn, r.ctx}
				}
				return conn, err
			})
			for range 50 {
				_, _, err := c.Put(r.ctx, "k", nil)
				w.Must(err)
			}
			for _, size := range []int{60 << 10, 100 << 10} { // on a shared and on a plain connection
				began := time.Now()
				_, meta, err := c.Put(r.ctx, "k", make([]byte, size))
				if err != nil || meta.Address != home.Config.HTTP || time.Since(began) < resumeLimit {
					t.Errorf("a write of %d bytes ended at %q after %v: %v", size, meta.Address, time.Since(began), err)
				}
			}
			if _, meta, err := c.Get(r.ctx, "k"); err != nil || meta.Address != home.Config.HTTP {
				t.Errorf("the read ended at %q: %v", meta.Address, err)
			}
		})
	})
}

func TestWatch_KeepsItsStreamDuringASlowCallbackAndAnElection(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3).Put("k", "v")
		voters := leaderFirst(w)
		withRoutes(w, "", voters[1:], func(r *routes) {
			go r.connect("balancer", nil).Watch(r.ctx, "k", client.Start{Init: true}, func(client.Event) error {
				retry.Sleep(r.ctx, 10*time.Second)
				return nil
			})
			retry.Sleep(r.ctx, 25*time.Second)
			voters[0].PowerOff()
			retry.Sleep(r.ctx, 10*time.Second)
			if n := r.dials.Load(); n != 1 {
				t.Errorf("the watch has opened %d connections", n)
			}
		})
	})
}

func TestWrite_ThatWasNeverSentFailsOverDespiteHealthChecks(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		withRoutes(w, "", w.Voters, func(r *routes) {
			w.Voters[0].Hang() // It accepts the connection, and the TLS handshake times out.
			defer w.Voters[0].Process.Resume()
			c, err := client.New(client.Config{Addresses: []string{"https://" + w.Voters[0].Config.HTTP, "http://" + w.Voters[1].Config.HTTP}})
			w.Must(err)
			setDial(c, func(ctx context.Context, address string, _ netdial.Order) (net.Conn, error) {
				return r.host.Dial(ctx, address)
			})
			_, _, err = c.Put(r.ctx, "k", nil)
			w.Must(err)
		})
	})
}

func TestClient_ReconnectsWhenABalancerClosesTheConnection(t *testing.T) {
	for name, c := range map[string]struct {
		write, secure, succeeds bool
		closes, connections     int64
	}{
		"a read":                      {closes: 1, connections: 2, succeeds: true},
		"a write in its handshake":    {write: true, secure: true, closes: 1, connections: 2, succeeds: true},
		"a write that has been sent":  {write: true, closes: 1, connections: 1},
		"a server that closes always": {closes: 9, connections: 2},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("X-Holdfast-Node", "n1")
				_, _ = io.WriteString(w, map[string]string{"GET": `"n1:8300"`, "PUT": "true"}[r.Method])
			}))
			listener := &closingListener{Listener: server.Listener, closes: c.closes}
			server.Listener = listener
			defer server.Close()
			if c.secure {
				server.StartTLS()
			} else {
				server.Start()
			}
			app, err := client.New(client.Config{Addresses: []string{server.URL}, HTTP: server.Client()})
			if err != nil {
				t.Fatal(err)
			}
			if c.write {
				_, _, err = app.Put(t.Context(), "a", nil)
			} else {
				_, _, err = app.Leader(t.Context())
			}
			if (err == nil) != c.succeeds || listener.accepted.Load() != c.connections {
				t.Errorf("after %d connections: %v", listener.accepted.Load(), err)
			}
		})
	}
}

// closingListener closes its first connections once the client has sent something, as a load balancer does when it drops a node.
type closingListener struct {
	net.Listener
	closes   int64
	accepted atomic.Int64
}

func (l *closingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.accepted.Add(1) > l.closes {
			return conn, err
		}
		_, _ = conn.Read(make([]byte, 1<<16))
		_ = conn.Close()
	}
}
