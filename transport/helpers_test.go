package transport

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// testTimeout limits the wait for events that should happen promptly.
const testTimeout = 30 * time.Second

func TestMain(m *testing.M) {
	code := m.Run()
	// The goroutines of the last test may still be returning.
	for end := time.Now().Add(testTimeout); code == 0 && len(ownGoroutines()) > 0 && time.Now().Before(end); {
		runtime.Gosched()
	}
	if left := ownGoroutines(); code == 0 && len(left) > 0 {
		fmt.Fprintf(os.Stderr, "goroutines left after all tests:\n\n%s\n", strings.Join(left, "\n\n"))
		code = 1
	}
	os.Exit(code)
}

// ownGoroutines returns the stacks of all goroutines that a transport started.
func ownGoroutines() []string {
	buf := make([]byte, 4<<20)
	buf = buf[:runtime.Stack(buf, true)]
	var own []string
	for _, g := range strings.Split(string(buf), "\n\n") {
		if strings.Contains(g, "holdfast/transport.(*") && !strings.Contains(g, "_test.go") {
			own = append(own, g)
		}
	}
	return own
}

// addrBook maps server IDs to addresses. It stands in for the members table.
type addrBook struct {
	mu    sync.Mutex
	addrs map[string]string
}

func newAddrBook() *addrBook { return &addrBook{addrs: make(map[string]string)} }

func (b *addrBook) set(id, addr string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.addrs[id] = addr
}

func (b *addrBook) resolve(id string) (string, bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	a, ok := b.addrs[id]
	return a, ok
}

// handlerFuncs implements Handler with optional functions. The default is to echo the request.
type handlerFuncs struct {
	call func(ctx context.Context, from command.Hello, method uint8, req []byte) ([]byte, error)
	copy func(ctx context.Context, from command.Hello, req []byte, w io.Writer) error
}

func (h handlerFuncs) Call(ctx context.Context, from command.Hello, method uint8, req []byte) ([]byte, error) {
	if h.call == nil {
		return req, nil // echo
	}
	return h.call(ctx, from, method, req)
}

func (h handlerFuncs) ServeTransfer(ctx context.Context, from command.Hello, req []byte, w io.Writer) error {
	if h.copy == nil {
		_, err := w.Write(req)
		return err
	}
	return h.copy(ctx, from, req, w)
}

// hello returns the identity of a member of cluster "c" at epoch 1, whose ID equals its name.
func hello(name string) command.Hello {
	return command.Hello{ID: name, Name: name, Site: "home", ClusterID: "c", Epoch: 1}
}

// testNode is a Node whose methods a test can override. Methods whose function is nil fall back to
// the embedded Node.
type testNode struct {
	nopNode
	resolve       func(id string) (addr string, ok bool)
	check         func(peer command.Hello) error
	forks         func() []epochs.Fork
	newer         func(forks []epochs.Fork)
	mayStand      func() bool
	votes         func(id string) bool
	paused        func() bool
	condition     func() peerproto.Condition
	muted         func() bool
	inTerm        func(term uint64, fn func()) bool
	entryTerm     func(index uint64) (term uint64, ok bool)
	holdsEntry    func(index, term uint64) bool
	beforeInstall func(ctx context.Context, to string) error
}

// or returns *f, or standIn if *f is nil.
func or[F any](f *F, standIn F) F {
	if reflect.ValueOf(*f).IsNil() {
		return standIn
	}
	return *f
}

func (n *testNode) Resolve(id string) (string, bool) { return or(&n.resolve, n.nopNode.Resolve)(id) }
func (n *testNode) Check(peer command.Hello) error   { return or(&n.check, n.nopNode.Check)(peer) }
func (n *testNode) Forks() []epochs.Fork             { return or(&n.forks, n.nopNode.Forks)() }
func (n *testNode) Newer(forks []epochs.Fork)        { or(&n.newer, n.nopNode.Newer)(forks) }
func (n *testNode) MayStand() bool                   { return or(&n.mayStand, n.nopNode.MayStand)() }
func (n *testNode) Votes(id string) bool             { return or(&n.votes, n.nopNode.Votes)(id) }
func (n *testNode) Paused() bool                     { return or(&n.paused, n.nopNode.Paused)() }
func (n *testNode) Condition() peerproto.Condition   { return or(&n.condition, n.nopNode.Condition)() }
func (n *testNode) Muted() bool                      { return or(&n.muted, n.nopNode.Muted)() }
func (n *testNode) InTerm(term uint64, fn func()) bool {
	return or(&n.inTerm, n.nopNode.InTerm)(term, fn)
}
func (n *testNode) EntryTerm(index uint64) (uint64, bool) {
	return or(&n.entryTerm, n.nopNode.EntryTerm)(index)
}
func (n *testNode) HoldsEntry(index, term uint64) bool {
	return or(&n.holdsEntry, n.nopNode.HoldsEntry)(index, term)
}
func (n *testNode) BeforeInstall(ctx context.Context, to string) error {
	return or(&n.beforeInstall, n.nopNode.BeforeInstall)(ctx, to)
}

// simulation is the network of a test that runs in virtual time. All listeners are on one host,
// and are dialed from another, because connections within a host have no latency.
type simulation struct {
	server, client *simnet.Process
	port           atomic.Int32 // the last port that was assigned
}

// simulations holds the network of each running simulated test.
var simulations sync.Map // from testing.TB to *simulation

// simulated runs a test in virtual time, where a busy machine does not affect the result. Use it
// for every test that depends on a timeout or measures a duration.
func simulated(t *testing.T, test func(t *testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(seed.Value(), func(_, _ *simnet.Host) simnet.Link { return simnet.Link{Latency: 50 * time.Microsecond} })
		simulations.Store(t, &simulation{server: network.AddHost("127.0.0.1", "home").Begin(), client: network.AddHost("127.0.0.2", "home").Begin()})
		defer simulations.Delete(t)
		test(t)
	})
}

// networkOf returns the functions that listen and dial on the test's simulated network, or on the
// real one if the test is not simulated.
func networkOf(tb testing.TB) (listen func(string) (net.Listener, error), dial func(context.Context, string) (net.Conn, error)) {
	if v, ok := simulations.Load(tb); ok {
		s := v.(*simulation)
		return func(addr string) (net.Listener, error) {
			if host, anyPort := strings.CutSuffix(addr, ":0"); anyPort {
				addr = fmt.Sprint(host, ":", 1024+s.port.Add(1))
			}
			return s.server.Listen(addr)
		}, s.client.Dial
	}
	return func(addr string) (net.Listener, error) { return net.Listen("tcp", addr) },
		func(ctx context.Context, addr string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", addr)
		}
}

// testConfig returns a configuration that the test may modify. Its timeouts are short in a
// simulated test. Otherwise they outlast testTimeout, so a test cannot pass by waiting for one.
func testConfig(tb testing.TB, b *addrBook, h command.Hello) Config {
	cfg := Config{
		Listen:       "127.0.0.1:0",
		Node:         &testNode{nopNode: nopNode{h}, resolve: b.resolve},
		Timeout:      2 * testTimeout,
		DialTimeout:  2 * testTimeout,
		IdleTimeout:  2 * testTimeout,
		PingInterval: 100 * time.Millisecond,
		DeadAfter:    2 * testTimeout,
	}
	if _, ok := simulations.Load(tb); ok {
		cfg.Listener, cfg.Dial = networkOf(tb)
		cfg.Timeout, cfg.DialTimeout, cfg.IdleTimeout, cfg.DeadAfter = 2*time.Second, time.Second, 2*time.Second, 500*time.Millisecond
	}
	if testing.Verbose() {
		if _, bench := tb.(*testing.B); !bench {
			cfg.Log = hclog.New(&hclog.LoggerOptions{Name: h.Name, Level: hclog.Debug, Output: testWriter{tb}})
		}
	}
	return cfg
}

type testWriter struct{ tb testing.TB }

func (w testWriter) Write(b []byte) (int, error) {
	fmt.Fprintf(os.Stderr, "%s", b)
	return len(b), nil
}

// start starts a transport, adds it to b, and closes it when the test finishes.
func start(tb testing.TB, b *addrBook, cfg Config, h Handler) *Transport {
	tb.Helper()
	t, err := Listen(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { t.Close() })
	b.set(t.self, t.Addr())
	if h == nil {
		h = handlerFuncs{}
	}
	t.Serve(h)
	return t
}

// eventually polls ok until it returns true, and fails the test after testTimeout.
func eventually(tb testing.TB, what string, ok func() bool) {
	tb.Helper()
	for end := time.Now().Add(testTimeout); !ok(); time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			tb.Fatalf("never: %s", what)
		}
	}
}

// soon receives a value from ch, and fails the test after testTimeout.
func soon[T any](tb testing.TB, what string, ch <-chan T) T {
	tb.Helper()
	select {
	case v := <-ch:
		return v
	case <-time.After(testTimeout):
		tb.Fatalf("never: %s", what)
		panic("unreachable")
	}
}

// later runs f on a new goroutine and returns a channel for its error.
func later(f func() error) <-chan error {
	ch := make(chan error, 1)
	go func() { ch <- f() }()
	return ch
}

func within(tb testing.TB, d time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	tb.Cleanup(cancel)
	return ctx
}

// relay is a TCP proxy between two nodes. Its pass function may modify or delay the data from
// either side, and returns the number of bytes to forward. If that is less than len(b), the relay
// closes the connection.
type relay struct {
	l    net.Listener
	pass func(toServer bool, b []byte) int
	wg   sync.WaitGroup
}

func newRelay(tb testing.TB, to string, pass func(toServer bool, b []byte) int) *relay {
	listen, _ := networkOf(tb)
	l, err := listen("127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	return relayOn(tb, l, to, pass)
}

func relayOn(tb testing.TB, l net.Listener, to string, pass func(toServer bool, b []byte) int) *relay {
	_, dial := networkOf(tb)
	r := &relay{l: l, pass: pass}
	ctx, cancel := context.WithCancel(context.Background())
	r.wg.Go(func() {
		for {
			a, err := l.Accept()
			if err != nil {
				return
			}
			b, err := dial(ctx, to)
			if err != nil {
				a.Close()
				continue
			}
			context.AfterFunc(ctx, func() { a.Close(); b.Close() })
			r.wg.Go(func() { r.pump(b, a, true) })
			r.wg.Go(func() { r.pump(a, b, false) })
		}
	})
	tb.Cleanup(func() { cancel(); l.Close(); r.wg.Wait() })
	return r
}

func (r *relay) addr() string { return r.l.Addr().String() }

func (r *relay) pump(dst, src net.Conn, toServer bool) {
	defer dst.Close()
	defer src.Close()
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		if n > 0 {
			on := r.pass(toServer, buf[:n])
			if _, err := dst.Write(buf[:on]); err != nil || on < n {
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// nopNode is a Node that belongs to no cluster and has no log. It only provides an identity for
// the handshake, and its other methods return neutral values.
type nopNode struct{ Self command.Hello }

func (s nopNode) Hello() command.Hello                      { return s.Self }
func (nopNode) Resolve(string) (addr string, ok bool)       { return "", false }
func (nopNode) CheckProtocol(command.Hello) error           { return nil }
func (nopNode) Check(command.Hello) error                   { return nil }
func (nopNode) Forks() []epochs.Fork                        { return nil }
func (nopNode) Newer([]epochs.Fork)                         {}
func (nopNode) Mistaken(command.Hello, string, bool)        {}
func (nopNode) Refused(command.Hello, error)                {}
func (nopNode) MayStand() bool                              { return false }
func (nopNode) Votes(string) bool                           { return true }
func (nopNode) Paused() bool                                { return false }
func (nopNode) Condition() peerproto.Condition              { return peerproto.Condition{} }
func (nopNode) Muted() bool                                 { return false }
func (nopNode) InTerm(_ uint64, fn func()) bool             { fn(); return true }
func (nopNode) EntryTerm(uint64) (term uint64, ok bool)     { return 0, false }
func (nopNode) HoldsEntry(_, _ uint64) bool                 { return false }
func (nopNode) BeforeAppend(string, uint64) error           { return nil }
func (nopNode) BeforeInstall(context.Context, string) error { return nil }
