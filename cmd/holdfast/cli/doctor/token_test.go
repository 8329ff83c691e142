package doctor_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/doctor"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// twoSites describes the state of the voter n1 and the learner e1.
type twoSites struct {
	plain, unlisted    bool // no TLS; --http-addr lacks e1
	noLeader, voterOff bool
	promoted           bool
	westFirst          bool          // the first address is that of another learner, w1
	voterSlow          bool          // it accepts no connection before e1 has had a request
	voterHidden        bool          // it never accepts a connection, as behind a firewall
	roundTrip          time.Duration // of the link to each node
	degraded           string        // e1's reason
	listed             []command.Condition
}

// start serves both nodes, and returns whether e1 has received a token.
func (s twoSites) start(t *testing.T) *atomic.Bool {
	var leaked atomic.Bool
	var sites []command.Site
	var addresses []string
	unblock := func() {}
	authorities, _ := pki.ParseSecrets([]byte(pki.NewSecret()))
	members := []pki.Name{{Site: "home", Role: command.RoleVoter, Node: "n1"}, {Site: "east", Role: command.RoleLearner, Node: "e1"}}
	if s.westFirst {
		members = slices.Insert(members, 0, pki.Name{Site: "west", Role: command.RoleLearner, Node: "w1"})
	}
	for _, m := range members {
		home, leader := m.Node == "n1", "n1:8300"
		if !home && s.promoted {
			m.Role, leader = command.RoleVoter, "e1:8300"
		}
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			unblock()
			token, path := r.Header.Get("X-Consul-Token"), r.URL.Path
			leaked.CompareAndSwap(false, m.Node == "e1" && token != "")
			w.Header().Set("X-Holdfast-Node", m.Node)
			w.Header().Set("X-Holdfast-Site", m.Site)
			if !s.noLeader && !s.voterOff {
				w.Header().Set("X-Consul-Knownleader", "true")
			}
			fail := func(status int, code, text string) {
				w.Header().Set("X-Holdfast-Error", code)
				http.Error(w, text, status)
			}
			body, known := map[string]any{
				"/v1/status/leader": leader, "/v1/sites": sites, "/v1/conditions": command.Conditions{Conditions: s.listed},
				"/v1/acl/token/self": client.Token{Policies: []client.Link{{ID: token}}},
				"/v1/agent/self":     map[string]any{"Config": map[string]string{"NodeName": m.Node}},
				"/v1/replica/status": command.ReplicaStatus{Running: true, Status: "level", Mode: map[bool]string{true: "leader", false: "learner"}[home]},
			}[path]
			isRead := path == "/v1/kv/a" || path == "/v1/bulk/a" || path == "/v1/snapshot"
			if path == "/v1/snapshot" && r.URL.Query().Has("stale") {
				t.Error("a snapshot file may be stale, although the user has not asked for that")
			}
			switch {
			case known:
				_ = json.NewEncoder(w).Encode(body)
			case path == "/readyz" && !home && s.degraded != "" && r.URL.Query().Has("strict"):
				fail(http.StatusServiceUnavailable, "not_ready", s.degraded)
			case path == "/readyz":
				_, _ = w.Write([]byte("ready\n"))
			case home && s.noLeader && isRead && !r.URL.Query().Has("stale"):
				fail(http.StatusInternalServerError, "no_leader", "No cluster leader")
			case path == "/v1/kv/a":
				_, _ = w.Write([]byte(`[{"Key": "a", "Value": "MQ=="}]`))
			case path == "/v1/bulk/a":
				_, _ = w.Write([]byte(`[{"key": "a", "value": "MQ=="}]`))
			case path != "/metrics":
				fail(http.StatusNotFound, "unknown_path", "")
			}
		}))
		t.Cleanup(server.Close)
		key, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		chain, err := authorities.Issue(key.Public(), m, []string{"127.0.0.1"}, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		address := server.Listener.Addr().String()
		server.TLS = (&tls.Config{Certificates: []tls.Certificate{{Certificate: chain, PrivateKey: key}}})
		if !s.plain {
			address = "https://" + address
		}
		if home || !s.unlisted {
			addresses = append(addresses, address)
		}
		sites = append(sites, command.Site{Name: m.Site, Home: home, Leader: home, Servers: []command.Server{
			{ID: m.Node, Name: m.Node, Address: m.Node + ":8300", HTTP: address, Voter: home, Leader: home},
		}})
		switch {
		case home && s.voterOff:
			server.Close()
		case home && s.voterHidden:
			fillBacklog(t, server.Listener)
		case s.roundTrip > 0:
			server.Listener = distantListener{server.Listener, s.roundTrip}
			defer server.StartTLS()
		case home && s.voterSlow:
			fillBacklog(t, server.Listener)
			unblock = sync.OnceFunc(server.StartTLS)
		case s.plain:
			defer server.Start()
		default:
			defer server.StartTLS()
		}
	}
	t.Setenv("HOLDFAST_HTTP_ADDR", strings.Join(addresses, ","))
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if !s.plain {
		_ = os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: authorities.Roots()[0].Raw}), 0o600)
		t.Setenv("HOLDFAST_CA_FILE", ca)
	}
	return &leaked
}

// distantListener delays all that its connections send by one round trip.
type distantListener struct {
	net.Listener
	roundTrip time.Duration
}

func (l distantListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return distantConn{conn, l.roundTrip}, err
}

type distantConn struct {
	net.Conn
	roundTrip time.Duration
}

func (c distantConn) Write(p []byte) (int, error) {
	<-time.After(c.roundTrip)
	return c.Conn.Write(p)
}

// fillBacklog makes l ignore new connections until it accepts one. Their clients try again after a second.
func fillBacklog(t *testing.T, l net.Listener) {
	if runtime.GOOS != "linux" {
		t.Skip("the size of a backlog is exact only on Linux")
	}
	raw, _ := l.(*net.TCPListener).SyscallConn()
	_ = raw.Control(func(fd uintptr) { _ = syscall.Listen(int(fd), 0) })
	filler, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = filler.Close() })
}

func TestCommands_KeepTheManagementTokenAtHomeWhileAVoterResponds(t *testing.T) {
	long.Skip(t)
	const management = acl.ManagementPolicy // the stubs give each token the policy of the same ID
	for name, c := range map[string]struct {
		twoSites
		line, token string
		sent        bool
	}{
		"doctor":                  {twoSites{}, "doctor", management, false},
		"an unlisted learner":     {twoSites{unlisted: true}, "doctor", management, false},
		"no TLS":                  {twoSites{plain: true}, "doctor", management, false},
		"no leader":               {twoSites{noLeader: true}, "doctor", management, false},
		"two homes":               {twoSites{promoted: true}, "doctor", management, false},
		"support bundle":          {twoSites{}, "support-bundle " + filepath.Join(t.TempDir(), "b.zip"), management, false},
		"failover":                {twoSites{noLeader: true}, "kv get a", management, false},
		"a slow voter":            {twoSites{voterSlow: true}, "doctor", management, false},
		"a slow voter, failover":  {twoSites{voterSlow: true}, "kv get a", management, false},
		"bench":                   {twoSites{}, "bench --mix get --count 4 --warm-up 0s --keys 1", management, false},
		"bench, another token":    {twoSites{}, "bench --mix get --count 4 --warm-up 0s --keys 1", "reader", true},
		"a learner first":         {twoSites{westFirst: true}, "bench --mix get --count 4 --warm-up 0s --keys 1", management, false},
		"a cut-off learner first": {twoSites{westFirst: true, noLeader: true}, "doctor", management, false},
		"another token":           {twoSites{}, "doctor", "reader", true},
		"another token, failover": {twoSites{noLeader: true}, "kv get a", "reader", true},
		"no voter":                {twoSites{voterOff: true}, "doctor", management, true},
		"no voter, failover":      {twoSites{voterOff: true}, "kv get a", management, true},
		"a new home":              {twoSites{noLeader: true, promoted: true}, "doctor", management, true},
		"a new home, failover":    {twoSites{noLeader: true, promoted: true}, "kv get a", management, true},
	} {
		t.Run(name, func(t *testing.T) {
			leaked := c.start(t)
			r := clitest.Run(t, "", append(strings.Fields(c.line), "--token", c.token)...)
			if leaked.Load() != c.sent {
				t.Errorf("the learner has received the token: %v; %+v", leaked.Load(), r)
			}
		})
	}
}

func TestAdminEnv_ReadsFromAnyNodeThatResponds(t *testing.T) {
	long.Skip(t)
	const wan = 200 * time.Millisecond
	for name, c := range map[string]struct {
		twoSites
		line         string
		fails, leaks bool
	}{
		"a distant voter":        {twoSites: twoSites{roundTrip: wan}, line: "kv get a"},
		"only a distant learner": {twoSites: twoSites{voterHidden: true, roundTrip: wan}, line: "kv get a", leaks: true},
		"a lone voter":           {twoSites: twoSites{noLeader: true, roundTrip: wan}, line: "kv get a"},
		"a lone voter, export":   {twoSites: twoSites{noLeader: true}, line: "kv export a"},
		"a snapshot file":        {twoSites: twoSites{noLeader: true}, line: "snapshot save " + filepath.Join(t.TempDir(), "s"), fails: true},
		"a consistent read":      {twoSites: twoSites{noLeader: true}, line: "kv get a --consistent", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			leaked := c.start(t)
			r := clitest.Run(t, "", append(strings.Fields(c.line), "--token", acl.ManagementPolicy)...)
			if (r.Status != 0) != c.fails || leaked.Load() != c.leaks {
				t.Errorf("the learner has received the token: %v; %+v", leaked.Load(), r)
			}
		})
	}
}

func TestDoctor_ReportsALearnersProblemsWithoutTheToken(t *testing.T) {
	cutOff := []command.Condition{condition.LearnerUnreachable.At(condition.Node("e1", "east"), "")}
	for name, c := range map[string]struct {
		twoSites
		want string
	}{
		"healthy":               {twoSites{}, ""},
		"unknown to the leader": {twoSites{degraded: "behind"}, "warning " + condition.Degraded.Code},
		"cut off":               {twoSites{degraded: "no leader", listed: cutOff}, "warning learner_unreachable"},
		"two homes":             {twoSites{promoted: true, listed: cutOff}, "critical two_homes"},
		"two homes, no TLS":     {twoSites{promoted: true, plain: true, unlisted: true, listed: cutOff}, "critical two_homes"},
		"promoted, but stalled": {twoSites{promoted: true, degraded: "no commits", listed: cutOff}, "warning learner_unreachable"},
	} {
		t.Run(name, func(t *testing.T) {
			c.start(t)
			var findings []doctor.Finding
			_ = json.Unmarshal([]byte(clitest.Run(t, "", "doctor", "--json", "--token", acl.ManagementPolicy).Out), &findings)
			var got []string
			for _, f := range findings {
				if f.Severity != command.SeverityNote {
					got = append(got, string(f.Severity), f.Code)
					if !strings.Contains(f.Problem, c.degraded) {
						t.Errorf("%+v lacks the learner's own reason", f)
					}
				}
			}
			if len(findings) == 0 || strings.Join(got, " ") != c.want {
				t.Errorf("got %+v, want %s", findings, c.want)
			}
		})
	}
}
