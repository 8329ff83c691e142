package http

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	nethttp "net/http"
	"path"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// transportFor returns a transport that speaks HTTP/2 if the test's name mentions it, and otherwise HTTP/1.1.
func transportFor(t testing.TB) *nethttp.Transport {
	transport := &nethttp.Transport{Protocols: new(nethttp.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(strings.Contains(t.Name(), "HTTP2"))
	transport.Protocols.SetHTTP1(!transport.Protocols.UnencryptedHTTP2())
	return transport
}

// clientFor returns a client with transportFor(t).
func clientFor(t testing.TB) *nethttp.Client {
	c := &nethttp.Client{Transport: transportFor(t)}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

func TestHTTP2_PassesTheTestsOfHTTP1(t *testing.T) {
	long.Skip(t)
	for _, test := range []func(*testing.T){
		TestOversizedBody_GetsResponseInsteadOfReset, TestShutdown_ReportsStoppingToCanceledReads,
		TestPutBulk_AcknowledgesWithoutGaps, TestPutBulk_ReportsProgressDuringUpload, TestPutBulk_EndsWhenServerStops,
		TestGetBulk_ReportsFailureBeforeAndAfterFirstRecord, TestFeed_ReconnectingClientsMissNothing,
	} {
		t.Run(path.Ext(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name())[1:], test)
	}
}

// remote is a client at another host, in virtual time.
type remote struct {
	*guarded
	listener net.Listener
	client   *nethttp.Client
	dials    atomic.Int64
}

// serve starts the server, and writes the key a. A test must change the server's settings before it calls serve,
// because the server's background loops read them without a lock.
func (r *remote) serve() {
	r.t.Helper()
	go func() { _ = r.Serve(r.listener) }()
	r.expect(r.root, "PUT", "/v1/kv/a", strings.NewReader("v"), 200)
}

// inBothProtocols runs a test against a server with ACLs and the default timeouts, once with each protocol.
// The test starts the server with remote.serve.
func inBothProtocols(t *testing.T, test func(t *testing.T, r *remote)) {
	for _, protocol := range []string{"HTTP1", "HTTP2"} {
		t.Run(protocol, func(t *testing.T) { withRemote(t, test) })
	}
}

func withRemote(t *testing.T, test func(t *testing.T, r *remote)) {
	synctest.Test(t, func(t *testing.T) {
		r := &remote{guarded: newGuarded(t)}
		r.n.waits = true
		network := simnet.New(1, func(_, _ *simnet.Host) simnet.Link { return simnet.Link{} })
		node, app := network.AddHost("node", "").Begin(), network.AddHost("app", "").Begin()
		l, err := node.Listen("node:8500")
		if err != nil {
			t.Fatal(err)
		}
		r.listener = fromAfar{l}
		transport := transportFor(t)
		transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
			r.dials.Add(1)
			return app.Dial(ctx, address)
		}
		r.client = &nethttp.Client{Transport: transport}
		defer func() {
			if err := r.Shutdown(context.Background()); err != nil {
				t.Error(err)
			}
			app.Kill()
			node.Kill()
			time.Sleep(time.Minute) // virtual
			if held, _ := r.openConns.InUse(); held.Total() != 0 {
				t.Errorf("%d connections are still counted", held.Total())
			}
		}()
		test(t, r)
	})
}

// fromAfar gives its connections an address to which the limits apply.
type fromAfar struct{ net.Listener }

func (l fromAfar) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return afarConn{c}, err
}

type afarConn struct{ net.Conn }

func (afarConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1} }

func (r *remote) do(ctx context.Context, token, method, target string, body io.Reader) (*nethttp.Response, error) {
	req, _ := nethttp.NewRequestWithContext(ctx, method, "http://node:8500"+target, body)
	req.Header.Set("X-Consul-Token", token)
	return r.client.Do(req)
}

// open returns a response whose body is still to be read.
func (r *remote) open(token, method, target string, body io.Reader) *nethttp.Response {
	r.t.Helper()
	res, err := r.do(r.t.Context(), token, method, target, body)
	if err != nil {
		r.t.Fatalf("%s %s: %v", method, target, err)
	}
	return res
}

func (r *remote) expect(token, method, target string, body io.Reader, status int) (nethttp.Header, string) {
	r.t.Helper()
	res := r.open(token, method, target, body)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status {
		r.t.Errorf("%s %s: %d %.200q, %v; want %d", method, target, res.StatusCode, text, err, status)
	}
	return res.Header, string(text)
}

// block starts n blocking queries one after another. The result waits for them, and counts their statuses.
func (r *remote) block(ctx context.Context, token string, n int) (statuses func() map[int]int) {
	got := make(chan int, n)
	target := fmt.Sprintf("/v1/kv/a?index=%d", r.n.Status().Revision)
	for range n {
		go func() {
			res, err := r.do(ctx, token, "GET", target, nil)
			if err != nil {
				got <- 0
				return
			}
			_, _ = io.Copy(io.Discard, res.Body)
			got <- res.StatusCode
		}()
		time.Sleep(time.Millisecond) // virtual
	}
	return func() map[int]int {
		counts := map[int]int{}
		for range n {
			counts[<-got]++
		}
		return counts
	}
}

func TestBothProtocols_HoldAThousandBlockingQueries(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.openConns.capacity = func() int64 { return 10_000 }
		r.serve()
		statuses := r.block(t.Context(), r.root, 1000)
		time.Sleep(4 * time.Minute) // longer than every timeout
		r.expect(r.root, "PUT", "/v1/kv/a", strings.NewReader("w"), 200)
		if got := statuses(); got[200] != 1000 {
			t.Errorf("statuses: %v", got)
		}
		if strings.HasSuffix(t.Name(), "HTTP2") && r.dials.Load() > 3 {
			t.Errorf("the client has opened %d connections", r.dials.Load())
		}
	})
}

func TestBothProtocols_CountRequestsTowardTheShareOfTheirToken(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.openConns.capacity = func() int64 { return 20 }
		r.serve()
		const rules = `key_prefix "" { policy = "write" }`
		greedy, _ := r.token(rules)
		other, _ := r.token(rules)
		statuses := r.block(t.Context(), greedy, 30)
		r.expect(other, "GET", "/v1/kv/a", nil, 200)
		r.expect(greedy, "PUT", "/v1/kv/a", strings.NewReader("a release"), 200)
		if got := statuses(); got[200] < 15 || got[200] > 17 || got[200]+got[429] != 30 {
			t.Errorf("statuses: %v", got)
		}
	})
}

func TestBothProtocols_CountRequestsTowardTheLimitOfTheirAddress(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.cfg.Access().PerAddress = 5
		r.serve()
		ctx, cancel := context.WithCancel(t.Context())
		statuses := r.block(ctx, r.root, 5)
		if h, _ := r.expect(r.root, "GET", "/v1/kv/a", nil, 429); h.Get(headerError) != codeTooManyConns {
			t.Errorf("the rejection has the header %v", h)
		}
		if strings.HasSuffix(t.Name(), "HTTP2") { // with HTTP/1.1, a lock's holder keeps a second connection
			r.expect(r.root, "PUT", "/v1/kv/released", nil, 200)
		}
		cancel()
		if got := statuses(); got[0] != 5 {
			t.Errorf("statuses: %v", got)
		}
		time.Sleep(time.Second) // virtual
		if n := r.metrics.inFlight.Load(); n != 0 {
			t.Errorf("%d abandoned requests go on", n)
		}
		r.expect(r.root, "GET", "/v1/kv/a", nil, 200)
	})
}

func TestBothProtocols_EndWaitingRequestsOfARevokedToken(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.serve()
		secret, accessor := r.token(`key_prefix "" { policy = "write" }`)
		body, records := io.Pipe()
		defer records.Close()
		go func() { _, _ = io.WriteString(records, `{"key":"b"}`+"\n") }()
		upload, feed := r.open(secret, "PUT", "/v1/bulk/", body), r.open(secret, "GET", "/v1/changes/?stream", nil)
		statuses := r.block(t.Context(), secret, 2)
		began := time.Now()
		r.expect(r.root, "DELETE", "/v1/acl/token/"+accessor, nil, 200)
		progress, _ := io.ReadAll(upload.Body)
		_, _ = io.Copy(io.Discard, feed.Body)
		if got := statuses(); got[403] != 2 || !strings.Contains(string(progress), codeForbidden) || time.Since(began) > 2*drainPause {
			t.Errorf("after %v: statuses %v, and the upload has said %q", time.Since(began), got, progress)
		}
	})
}

func TestBothProtocols_KeepAnIdleFeedOpen(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.cfg.WriteTimeout = heartbeatInterval / 2
		r.serve()
		feed := r.open(r.root, "GET", "/v1/changes/?stream", nil)
		defer feed.Body.Close()
		time.Sleep(10 * time.Minute) // virtual
		r.expect(r.root, "PUT", "/v1/kv/late", strings.NewReader("v"), 200)
		for lines := bufio.NewScanner(feed.Body); lines.Scan(); {
			if strings.Contains(lines.Text(), `"late"`) {
				return
			}
		}
		t.Error("the feed has ended")
	})
}

func TestBothProtocols_DropASlowReaderWithoutDelayingOthers(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		putPages(r.n, 1000)
		r.serve()
		began, unread := time.Now(), r.open(r.root, "GET", "/v1/bulk/", nil)
		defer unread.Body.Close()
		time.Sleep(time.Second) // virtual
		r.expect(r.root, "GET", "/v1/kv/a", nil, 200)
		if time.Since(began) > 2*time.Second {
			t.Errorf("another request was served after %v", time.Since(began))
		}
		time.Sleep(2 * r.cfg.WriteTimeout) // virtual
		if n, err := io.Copy(io.Discard, unread.Body); err == nil {
			t.Errorf("the export has waited for its reader, and sent %d bytes", n)
		}
	})
}

// The node stops reading the uploads for longer than their senders may pause.
func TestBothProtocols_HoldUploadsBackWithoutDelayingOthers(t *testing.T) {
	long.Skip(t)
	inBothProtocols(t, func(t *testing.T, r *remote) {
		proceed := make(chan struct{})
		r.n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
			if c.Kind() != command.KindPut {
				<-proceed
			}
			return r.n.apply(c), nil
		}
		r.serve()
		var records strings.Builder
		for i := range 40 {
			fmt.Fprintf(&records, `{"key":"k%d","value":"%s"}`, i, strings.Repeat("A", 64<<10))
		}
		var uploads sync.WaitGroup
		for range 10 {
			uploads.Go(func() {
				if _, text := r.expect(r.root, "PUT", "/v1/bulk/", strings.NewReader(records.String()), 200); !strings.HasSuffix(text, `"Errors":[]}`+"\n") {
					t.Errorf("an upload has said %q", text)
				}
			})
			time.Sleep(time.Millisecond) // virtual
		}
		began := time.Now()
		r.expect(r.root, "PUT", "/v1/kv/a", strings.NewReader("w"), 200)
		if time.Since(began) > time.Second {
			t.Errorf("a small write took %v", time.Since(began))
		}
		time.Sleep(2 * r.cfg.BodyTimeout) // virtual
		close(proceed)
		uploads.Wait()
	})
}

func TestBothProtocols_RejectAStalledBody(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.serve()
		for _, target := range []string{"/v1/kv/a", "/v1/bulk/"} {
			body, sender := io.Pipe()
			go func() { _, _ = io.WriteString(sender, `{"key":`) }()
			began := time.Now()
			r.expect(r.root, "PUT", target, body, 408)
			if time.Since(began) < r.cfg.BodyTimeout {
				t.Errorf("%s was rejected after %v", target, time.Since(began))
			}
			_ = sender.Close()
		}
	})
}

func TestBothProtocols_RespondToWaitingRequestsAtAShutdown(t *testing.T) {
	inBothProtocols(t, func(t *testing.T, r *remote) {
		r.serve()
		statuses, began := r.block(t.Context(), r.root, 10), time.Now()
		if err := r.Shutdown(t.Context()); err != nil || time.Since(began) > 2*time.Second {
			t.Errorf("stopped after %v: %v", time.Since(began), err)
		}
		if got := statuses(); got[200] != 10 {
			t.Errorf("statuses: %v", got)
		}
	})
}

// curl 7 drops a response if the stream is reset while it is still sending.
func TestHTTP2_ReadsTheBodyOfARejectedRequest(t *testing.T) {
	withRemote(t, func(t *testing.T, r *remote) {
		r.serve()
		for token, target := range map[string]string{"unknown": "/v1/kv/a", r.root: "/v1/bulk/"} {
			began, body := time.Now(), strings.NewReader(strings.Repeat("v", 4*streamWindow))
			res := r.open(token, "PUT", target, body)
			if _, err := io.ReadAll(res.Body); err != nil || res.StatusCode < 400 || time.Since(began) > time.Second || body.Len() > 0 {
				t.Errorf("%s: %s after %v, with %d bytes unsent: %v", target, res.Status, time.Since(began), body.Len(), err)
			}
		}
	})
}
