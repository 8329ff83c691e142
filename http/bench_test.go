package http

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	nethttp "net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/testutil/cputime"
)

// instant is a node that does no work, so that benchmarks measure only the API.
type instant struct {
	*fakeNode
	record command.Record
}

func newInstant() *instant {
	return &instant{newFakeNode(), command.Record{Key: "app/config/key", Value: bytes.Repeat([]byte("v"), 256), CreateRevision: 1000, ModifyRevision: 123456}}
}

func (n *instant) Propose(context.Context, command.Command) (command.Result, error) {
	return command.Result{OK: true, Revision: 123457}, nil
}

func (n *instant) Read(_ context.Context, _ command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	return n.info, fn(instantView{n: n})
}

type instantView struct {
	command.View
	n *instant
}

func (instantView) BorrowValues() {}

func (instantView) Cluster() command.Cluster { return command.Cluster{} }

func (instantView) Settings(string, string, func(command.Setting) bool) error { return nil }

func (v instantView) Get(string) (command.Record, error) { return v.n.record, nil }

// sink is a ResponseWriter that discards the body. Its only cost is the header map.
type sink struct {
	header nethttp.Header
	status int
}

func (s *sink) Header() nethttp.Header      { return s.header }
func (s *sink) Write(b []byte) (int, error) { return len(b), nil }
func (s *sink) WriteHeader(status int)      { s.status = status }

// SetReadDeadline and SetWriteDeadline exist because real connections support deadlines.
func (s *sink) SetReadDeadline(time.Time) error  { return nil }
func (s *sink) SetWriteDeadline(time.Time) error { return nil }

func (s *sink) reset()                         { clear(s.header); s.status = 0 }
func (s *sink) check(b *testing.B, status int) { b.Helper(); checkStatus(b, s.status, status) }

func checkStatus(b *testing.B, got, want int) {
	b.Helper()
	if got != want {
		b.Fatalf("status %d", got)
	}
}

// BenchmarkHandler measures the API alone: routing, parsing, headers and JSON.
func BenchmarkHandler(b *testing.B) {
	for _, row := range []struct {
		name, method, target string
		size                 int
	}{
		{"GetKey", "GET", "/v1/kv/app/config/key", 0},
		{"GetKeyStale", "GET", "/v1/kv/app/config/key?stale&max_stale=5s", 0},
		{"GetKeyRaw", "GET", "/v1/kv/app/config/key?raw", 0},
		{"PutKey", "PUT", "/v1/kv/app/config/key", 256},
		{"PutKeyCAS", "PUT", "/v1/kv/app/config/key?cas=123456&flags=42", 256},
	} {
		b.Run(row.name, func(b *testing.B) {
			s := newTestServer(b, newInstant())
			body := bytes.NewReader(make([]byte, row.size))
			req := httptest.NewRequest(row.method, row.target, body)
			w := &sink{header: nethttp.Header{}}
			b.ReportAllocs()
			for b.Loop() {
				_, _ = body.Seek(0, io.SeekStart)
				w.reset()
				s.ServeHTTP(w, req)
			}
			w.check(b, 200)
		})
	}
}

// BenchmarkLoopback measures a request on a persistent connection, served by fastconn and by
// net/http. The client does nothing but system calls.
func BenchmarkLoopback(b *testing.B) {
	for _, row := range []struct{ name, method, target, body string }{
		{"GetKey", "GET", "/v1/kv/app/config/key", ""},
		{"GetKeyStale", "GET", "/v1/kv/app/config/key?stale", ""},
		{"GetKeyConsistent", "GET", "/v1/kv/app/config/key?consistent", ""},
		{"PutKey", "PUT", "/v1/kv/app/config/key", strings.Repeat("v", 256)},
	} {
		for _, server := range []struct{ name, field string }{{"fastconn", ""}, {"net-http", "X-Unknown: 1\r\n"}} {
			b.Run(row.name+"/"+server.name, func(b *testing.B) {
				l, _ := listen(b, newTestServer(b, newInstant()))
				request := fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: localhost\r\nUser-Agent: bench\r\nAccept: application/json\r\nAccept-Encoding: gzip\r\n%sContent-Length: %d\r\n\r\n%s",
					row.method, row.target, server.field, len(row.body), row.body)
				c := dial(b, l)
				_ = c.SetDeadline(time.Time{})
				_, _ = c.Write(request)
				first, err := nethttp.ReadResponse(bufio.NewReader(c), nil)
				if err != nil {
					b.Fatal(err)
				}
				checkStatus(b, first.StatusCode, 200)
				_, _ = c.Write(request)
				reply := make([]byte, 4096) // larger than any response
				size, err := c.Read(reply)
				if err != nil {
					b.Fatal(err)
				}
				b.ReportAllocs()
				before := cputime.Used()
				for b.Loop() {
					if _, err = c.Write(request); err == nil {
						_, err = io.ReadFull(c, reply[:size])
					}
					if err != nil {
						b.Fatal(err)
					}
				}
				b.ReportMetric(float64((cputime.Used()-before).Nanoseconds())/float64(b.N), "cpu-ns/op")
			})
		}
	}
}

// BenchmarkIdle measures the memory of an idle connection after one request, including both ends.
func BenchmarkIdle(b *testing.B) {
	for _, server := range []struct{ name, field string }{{"fastconn", ""}, {"net-http", "X-Unknown: 1\r\n"}} {
		b.Run(server.name, func(b *testing.B) {
			l, _ := listen(b, newTestServer(b, newInstant()))
			request := "GET /v1/kv/app/config/key HTTP/1.1\r\nHost: localhost\r\n" + server.field + "\r\n"
			reply := make([]byte, 4096)
			before := memoryInUse()
			for b.Loop() {
				c := dial(b, l)
				_, _ = io.WriteString(c, request)
				if _, err := c.Read(reply); err != nil {
					b.Fatal(err)
				}
			}
			b.ReportMetric(float64(memoryInUse()-before)/float64(b.N), "bytes/conn")
		})
	}
}

// memoryInUse returns the bytes used by the heap and the stacks.
func memoryInUse() int64 {
	var m runtime.MemStats
	for range 3 { // repeated collections empty the pools and shrink stacks
		runtime.GC()
	}
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc + m.StackInuse)
}

// BenchmarkBulk measures the parsing of an upload, in bytes of JSON per second.
func BenchmarkBulk(b *testing.B) {
	var body bytes.Buffer
	for i := range 1000 {
		r := command.Record{Key: fmt.Sprintf("debian/package-%d/1.0", i), Value: bytes.Repeat([]byte{byte(i)}, 1500)}
		body.Write(append(appendPair(nil, &r, nil), '\n'))
	}
	s := newTestServer(b, newInstant())
	b.SetBytes(int64(body.Len()))
	b.ReportAllocs()
	for b.Loop() {
		w := httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/bulk/", bytes.NewReader(body.Bytes())))
		checkStatus(b, w.Code, 200)
	}
}

// BenchmarkGuard is BenchmarkHandler with a token of 1,000 rules.
func BenchmarkGuard(b *testing.B) {
	rules := `key_prefix "app/" { policy = "write" }`
	for i := range 999 {
		rules += fmt.Sprintf(` key_prefix "app/%d/" { policy = "read" }`, i)
	}
	for method, size := range map[string]int{"GET": 0, "PUT": 256} {
		b.Run(method, func(b *testing.B) {
			tokens := newGuarded(b)
			secret, _ := tokens.token(rules)
			n := newInstant()
			n.fakeNode = tokens.n
			s := newTestServer(b, n)
			s.tokens, s.cfg.ACL = tokens.tokens, tokens.cfg.ACL
			body := bytes.NewReader(make([]byte, size))
			req := httptest.NewRequest(method, "/v1/kv/app/config/key", body)
			req.Header.Set("X-Consul-Token", secret)
			w := &sink{header: nethttp.Header{}}
			s.ServeHTTP(w, req) // the first request parses the rules
			b.ReportAllocs()
			for b.Loop() {
				_, _ = body.Seek(0, io.SeekStart)
				w.reset()
				s.ServeHTTP(w, req)
			}
			w.check(b, 200)
		})
	}
}

// BenchmarkAccounting reports the time that the accounting of an uncontended request takes, as a percentage of
// the whole request over loopback. The node behind the server takes no time.
func BenchmarkAccounting(b *testing.B) {
	const turn = 1000
	for method, body := range map[string]string{"GET": "", "PUT": strings.Repeat("v", 256)} {
		b.Run(method, func(b *testing.B) {
			tokens := newGuarded(b)
			secret, _ := tokens.token(`key_prefix "app/" { policy = "write" }`)
			n := newInstant()
			n.fakeNode = tokens.n
			s := newTestServer(b, n)
			s.tokens, s.cfg.ACL = tokens.tokens, tokens.cfg.ACL
			l, _ := listen(b, s)
			c := dial(b, l)
			_ = c.SetDeadline(time.Time{})
			request := fmt.Appendf(nil, "%s /v1/kv/app/config/key HTTP/1.1\r\nHost: localhost\r\nX-Consul-Token: %s\r\nContent-Length: %d\r\n\r\n%s", method, secret, len(body), body)
			who, err := s.tokens.Resolve(b.Context(), secret, nil)
			if err != nil {
				b.Fatal(err)
			}
			ctx := withConn(b.Context(), s.openConns.add(nil, nil))
			x := &Exchange{s: s, guard: &guard.Guard{}, Request: httptest.NewRequestWithContext(ctx, method, keyPath, nil), start: time.Now()}
			x.guard.SetIdentity(who)
			rt, put, reply := &route{rule: RuleData, fast: true}, &command.Put{Key: "app/config/key", Value: []byte(body)}, make([]byte, 4096)
			var whole, accounting time.Duration
			for b.Loop() {
				began := time.Now()
				for range turn {
					_, _ = c.Write(request)
					if _, err := c.Read(reply); err != nil || !bytes.HasPrefix(reply, []byte("HTTP/1.1 200")) {
						b.Fatalf("%.100s, %v", reply, err)
					}
				}
				whole, began = whole+time.Since(began), time.Now()
				for range turn {
					_ = x.openAccount(rt)
					if body != "" {
						_, _ = x.proposeShared(ctx, put, func() (command.Result, error) { return command.Result{}, nil })
					}
					x.account.ChargeResponse(512)
				}
				accounting += time.Since(began)
			}
			b.ReportMetric(100*float64(accounting)/float64(whole), "percent")
		})
	}
}
