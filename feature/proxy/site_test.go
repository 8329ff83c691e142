package proxy_test

import (
	"bufio"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/feature/proxy"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// site is a host with a proxy, and the programs that use it.
type site struct {
	*agenttest.World
	// host can be given to Cut.
	host *agenttest.Host
	url  string
	http *http.Client
	// stop returns when the proxy has stopped. Each test must call it.
	stop func()
}

func transportOf(p *simnet.Process) *http.Transport {
	return &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, client.DefaultDialTimeout)
		defer cancel()
		return p.Dial(ctx, address)
	}}
}

// startProxy starts a proxy for the nodes on a new host.
func startProxy(w *agenttest.World, name string, nodes ...*agenttest.Host) *site {
	host := &agenttest.Host{Host: w.Net.AddHost(name, ""), Name: name}
	process := host.Begin()
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	cfg := client.Config{HTTP: &http.Client{Transport: transportOf(process), CheckRedirect: noRedirect}}
	for _, n := range nodes {
		cfg.Addresses = append(cfg.Addresses, n.Config.HTTP)
	}
	c, err := client.New(cfg)
	w.Must(err)
	l, err := process.Listen(name + ":8500")
	w.Must(err)

	ctx, cancel := context.WithCancel(w.Ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		if err := proxy.Serve(ctx, l, proxy.Config{Client: c, Names: []string{name}, Log: hclog.NewNullLogger()}); err != nil {
			w.Error(err)
		}
		time.Sleep(time.Second) // virtual; the programs read the ends of their responses
		host.Kill()
	}()
	stop := func() { cancel(); <-ended }
	return &site{World: w, host: host, url: "http://" + name + ":8500", http: &http.Client{Transport: transportOf(process)}, stop: stop}
}

// at returns a site whose programs use a node directly.
func (s *site) at(n *agenttest.Host) *site {
	direct := *s
	direct.url = "http://" + n.Config.HTTP
	return &direct
}

// open sends a request. header has alternating names and values.
func (s *site) open(ctx context.Context, method, target, body string, header ...string) *http.Response {
	s.Helper()
	r, err := http.NewRequestWithContext(ctx, method, s.url+target, strings.NewReader(body))
	s.Must(err)
	if s.Token != "" {
		r.Header.Set("X-Consul-Token", s.Token)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	if host := r.Header.Get("Host"); host != "" {
		r.Host = host
	}
	res, err := s.http.Transport.RoundTrip(r)
	if err != nil { // Fatal would not do in another goroutine.
		return &http.Response{Body: io.NopCloser(strings.NewReader(err.Error()))}
	}
	return res
}

type response struct {
	status int
	body   string
	header http.Header
	took   time.Duration
}

func (s *site) do(method, target, body string, header ...string) response {
	began := time.Now()
	res := s.open(s.Ctx, method, target, body, header...)
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		text = append(text, "<interrupted>"...)
	}
	return response{res.StatusCode, string(text), res.Header, time.Since(began)}
}

// expect fails the test unless the response has the status, and its body has the text.
func (s *site) expect(r response, status int, text string) {
	s.Helper()
	if r.status != status || !strings.Contains(r.body, text) {
		s.Fatalf("got %d %.300q after %v, want %d with %q", r.status, r.body, r.took, status, text)
	}
}

// inBackground sends a GET request, and returns when it waits.
func (s *site) inBackground(target string, header ...string) <-chan response {
	done := make(chan response, 1)
	go func() { done <- s.do("GET", target, "", header...) }()
	time.Sleep(2 * time.Second) // virtual
	return done
}

// line has the fields of both of the proxy's streams.
type line struct {
	Index, Fence                uint64
	Staleness, FreshAsOf, Until int64
	Changes                     map[string]*struct{ Value []byte }
	Error                       string
}

// stream collects the lines of a response.
type stream struct {
	close func()
	mu    sync.Mutex
	text  []string
	ended time.Time
}

func (s *site) stream(method, target string, header ...string) *stream {
	s.Helper()
	ctx, cancel := context.WithCancel(s.Ctx)
	res := s.open(ctx, method, target, "", header...)
	if res.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(res.Body)
		s.Fatalf("%s: %d %s", target, res.StatusCode, text)
	}
	st := &stream{close: cancel}
	go func() {
		for in := bufio.NewScanner(res.Body); in.Scan(); {
			st.mu.Lock()
			st.text = append(st.text, in.Text())
			st.mu.Unlock()
		}
		st.mu.Lock()
		defer st.mu.Unlock()
		st.ended = time.Now()
	}()
	s.Within(time.Second, "the stream begins", func() bool { return st.String() != "" })
	return st
}

func (st *stream) String() string {
	st.mu.Lock()
	defer st.mu.Unlock()
	return strings.Join(st.text, "\n")
}

func (st *stream) hasEnded() bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	return !st.ended.IsZero()
}

func (st *stream) lines() (all []line) {
	for text := range strings.Lines(st.String()) {
		var l line
		if err := json.Unmarshal([]byte(text), &l); err != nil {
			panic(err)
		}
		all = append(all, l)
	}
	return all
}

func (st *stream) last() line {
	all := st.lines()
	return all[len(all)-1]
}

// leaderFirst returns the voters, beginning with the leader.
func leaderFirst(w *agenttest.World) []*agenttest.Host {
	var address string
	w.Within(agenttest.SettleTime, "the leader is a member", func() bool {
		address, _, _ = w.Voters[0].KV().Leader(w.Ctx)
		return address != ""
	})
	for i, h := range w.Voters {
		if h.Config.Raft == address {
			return append(w.Voters[i:len(w.Voters):len(w.Voters)], w.Voters[:i]...)
		}
	}
	w.Fatalf("%q is no voter", address)
	return nil
}

// faults make the first of the voters fail.
var faults = map[string]func(w *agenttest.World, voters []*agenttest.Host){
	"killed":      func(_ *agenttest.World, v []*agenttest.Host) { v[0].KillProcess() },
	"frozen":      func(_ *agenttest.World, v []*agenttest.Host) { v[0].Hang() },
	"powered off": func(_ *agenttest.World, v []*agenttest.Host) { v[0].PowerOff() },
	"cut off":     func(w *agenttest.World, v []*agenttest.Host) { w.Cut(v[:1], v[1:]) },
	"stopped":     func(_ *agenttest.World, v []*agenttest.Host) { agenttest.Stop(v[0]) },
}

// underEachFault runs a test once for each fault, with a proxy for three voters. The first voter is the leader, and fail
// applies the fault to it.
func underEachFault(t *testing.T, test func(s *site, voters []*agenttest.Host, fault string, fail func())) {
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.StartHome(3)
				voters := leaderFirst(w)
				s := startProxy(w, "app", voters...)
				defer s.stop()
				test(s, voters, name, func() { fault(w, voters) })
			})
		})
	}
}
