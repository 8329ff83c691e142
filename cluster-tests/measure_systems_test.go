package clustertests

import (
	"bytes"
	"debug/buildinfo"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/devtools/bench"
)

// system is a cluster of three voters under measurement, of either Holdfast or another product. It
// runs with default settings and one process per node until the test ends.
type system interface {
	target() bench.Target
	// addresses returns the client addresses of the nodes, voters first.
	addresses() []string
	// leader waits until all nodes are healthy and in sync, and returns the index of the leader.
	leader() int
	// put returns the request that writes a key at a node.
	put(node int, key, value string) *http.Request
	// disrupt kills a voter, pauses it, or asks it to transfer leadership. The parameter how
	// selects the action, and the second index names the new leader for a transfer. restore
	// restarts or resumes the voter.
	disrupt(voter, to int, how string)
	restore(voter int, how string)
}

// product is a kind of system that can be started on this machine.
type product struct {
	name, version string // version may be empty
	start         func(t *testing.T) system
	// startTLS starts the system with TLS between the nodes and for its Go client. It is nil if the
	// product is not measured with TLS.
	startTLS func(t *testing.T) system
}

const ownName = "Holdfast"

// products returns Holdfast with the given nodes, and the other products whose binaries are in
// bin/peers or in the PATH. absent has a message for each product that was not found.
func products(specs []spec) (found []product, absent []string) {
	found = append(found, product{name: ownName, start: func(t *testing.T) system { return &ownSystem{cluster: startCluster(t, specs)} }, startTLS: func(t *testing.T) system { return newOwnWithTLS(t, specs) }})
	for _, p := range []struct {
		name, binary string
		start        func(t *testing.T, binary string) system
	}{
		{"etcd", "etcd", newEtcd},
		{"Consul", "consul", newConsul},
	} {
		path, err := exec.LookPath(filepath.Join("..", "bin", "peers", p.binary))
		if err != nil {
			path, err = exec.LookPath(p.binary)
		}
		if err != nil {
			absent = append(absent, fmt.Sprintf("%s: %s is neither in bin/peers nor in the PATH", p.name, p.binary))
			continue
		}
		version := ""
		if info, err := buildinfo.ReadFile(path); err == nil && strings.HasPrefix(info.Main.Version, "v") {
			version = info.Main.Version
		}
		one := product{name: p.name, version: version, start: func(t *testing.T) system { return p.start(t, path) }}
		if p.name == "etcd" {
			one.startTLS = func(t *testing.T) system { return startEtcd(t, path, "https") }
		}
		found = append(found, one)
	}
	return found, absent
}

// ownSystem implements system for Holdfast.
type ownSystem struct {
	*cluster
	https []string // HTTPS URL of each node; nil without TLS
}

func newOwnWithTLS(t *testing.T, specs []spec) system {
	s := &ownSystem{cluster: newCluster(t, specs, withTLSOn)}
	for _, n := range s.nodes {
		address := freePort(t)
		s.https, n.args = append(s.https, "https://"+address), append(n.args, "--https", address)
		s.start(n)
	}
	return s
}

func (*ownSystem) target() bench.Target { return bench.Holdfast }

func (s *ownSystem) addresses() []string {
	var all []string
	for _, n := range s.nodes {
		all = append(all, n.http)
	}
	return all
}

func (s *ownSystem) leader() int {
	for _, n := range s.nodes {
		s.waitReady(n)
	}
	s.waitInSync(30 * time.Second)
	return slices.Index(s.nodes, s.waitLeader())
}

func (s *ownSystem) put(node int, key, value string) *http.Request {
	return request(s.t, http.MethodPut, "http://"+s.nodes[node].http+"/v1/kv/"+key, value)
}

func (s *ownSystem) disrupt(voter, to int, how string) {
	switch how {
	case "killed":
		s.must(s.nodes[voter].signal(syscall.SIGKILL, nil))
	case "paused":
		s.pause(s.nodes[voter])
	default:
		doJSON(s.t, request(s.t, http.MethodPost, "http://"+s.nodes[voter].http+"/v1/operator/raft/transfer-leader?id="+s.nodes[to].name, ""), nil)
	}
}

func (s *ownSystem) restore(voter int, how string) {
	switch how {
	case "killed":
		s.must(s.nodes[voter].awaitExit(10 * time.Second))
		s.start(s.nodes[voter])
	case "paused":
		s.resume(s.nodes[voter])
	}
}

// peers manages three processes of another product. The type for each product embeds it.
type peers struct {
	t       *testing.T
	binary  string
	dir     string
	args    [3][]string
	clients [3]string // host:port that requests are sent to
	ids     [3]string // member IDs for leadership transfers; set by settled
	procs   [3]*exec.Cmd
}

// newPeers prepares a directory and ports for three nodes. The caller must set args before it calls
// run.
func newPeers(t *testing.T, binary string) *peers {
	dir, err := os.MkdirTemp(*keepFlag, "hf-peers-") // on the same disk as Holdfast's data
	if err != nil {
		t.Fatal(err)
	}
	p := &peers{t: t, binary: binary, dir: dir}
	for i := range p.clients {
		p.clients[i] = freePort(t)
	}
	t.Cleanup(p.close)
	return p
}

func (p *peers) data(i int) string { return filepath.Join(p.dir, fmt.Sprint(i)) }

func (p *peers) log(i int) string { return filepath.Join(p.dir, fmt.Sprintf("%d.log", i)) }

func (p *peers) run() {
	for i := range p.procs {
		p.start(i)
	}
}

func (p *peers) start(i int) {
	log, err := os.OpenFile(p.log(i), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close() // the child has its own descriptor
	cmd := exec.Command(p.binary, p.args[i]...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, dieWithParent()
	if err := spawn(cmd.Start); err != nil {
		p.t.Fatal(err)
	}
	p.procs[i] = cmd
}

func (p *peers) close() {
	for i, cmd := range p.procs {
		if cmd == nil {
			continue
		}
		_ = cmd.Process.Kill() // fails if it has already exited
		_ = cmd.Wait()
		if p.t.Failed() {
			p.t.Logf("end of %s:\n%s", p.log(i), lastLines(p.log(i), 12))
		}
	}
	if err := os.RemoveAll(p.dir); err != nil {
		p.t.Error(err)
	}
}

func (p *peers) addresses() []string { return p.clients[:] }

func (p *peers) disrupt(voter, _ int, how string) {
	if how == "killed" {
		p.signal(voter, syscall.SIGKILL)
	} else {
		p.signal(voter, syscall.SIGSTOP)
	}
}

func (p *peers) restore(voter int, how string) {
	switch how {
	case "killed":
		_ = p.procs[voter].Wait() // the error only says that it was killed
		p.start(voter)
	case "paused":
		p.signal(voter, syscall.SIGCONT)
	}
}

func (p *peers) signal(i int, sig syscall.Signal) {
	if err := p.procs[i].Process.Signal(sig); err != nil {
		p.t.Fatal(err)
	}
}

func (p *peers) request(method string, node int, path, body string) *http.Request {
	return request(p.t, method, "http://"+p.clients[node]+path, body)
}

// member is the status that a node reports about itself.
type member struct {
	id      string
	leads   bool
	applied uint64 // Raft index
}

// settled polls all nodes with the given function until exactly one is the leader and all have the
// same applied index, and returns the index of the leader. The function must return an error for a
// node that knows no leader.
func (p *peers) settled(ask func(node int) (member, error)) int {
	var all [3]member
	var leader int
	var last error
	if !eventually(time.Minute, func() bool {
		leaders, level := 0, true
		for i := range all {
			if all[i], last = ask(i); last != nil {
				return false
			}
			if all[i].leads {
				leader = i
				leaders++
			}
			level = level && all[i].applied == all[0].applied
		}
		return leaders == 1 && level
	}) {
		p.t.Fatalf("%s: no leader that all follow: %+v, %v", p.binary, all, last)
	}
	for i, m := range all {
		p.ids[i] = m.id
	}
	return leader
}

// etcd implements system for etcd, which is measured through both its HTTP gateway and its Go
// client.
type etcd struct {
	*peers
	grpc [3]string // URLs
}

func newEtcd(t *testing.T, binary string) system { return startEtcd(t, binary, "http") }

// startEtcd starts three etcd nodes. It gives gRPC its own port, as etcd's documentation advises,
// because a port shared with HTTP is slower.
func startEtcd(t *testing.T, binary, scheme string) system {
	e := etcd{peers: newPeers(t, binary)}
	var raft [3]string
	var initial []string
	for i := range raft {
		raft[i], e.grpc[i] = scheme+"://"+freePort(t), scheme+"://"+freePort(t)
		initial = append(initial, fmt.Sprintf("m%d=%s", i, raft[i]))
	}
	for i, client := range e.clients {
		e.args[i] = []string{
			"--name", fmt.Sprintf("m%d", i), "--data-dir", e.data(i), "--log-level", "error",
			"--listen-client-urls", e.grpc[i], "--advertise-client-urls", e.grpc[i], "--listen-client-http-urls", "http://" + client,
			"--listen-peer-urls", raft[i], "--initial-advertise-peer-urls", raft[i],
			"--initial-cluster", strings.Join(initial, ","), "--initial-cluster-state", "new",
		}
		if scheme == "https" {
			e.args[i] = append(e.args[i], "--auto-tls", "--peer-auto-tls")
		}
	}
	e.run()
	return e
}

func (etcd) target() bench.Target { return bench.Etcd }

func (e etcd) leader() int {
	return e.settled(func(i int) (member, error) {
		var s struct {
			Header struct {
				ID string `json:"member_id"`
			}
			Leader           string
			RaftAppliedIndex uint64 `json:",string"`
		}
		err := doJSON(nil, e.request(http.MethodPost, i, "/v3/maintenance/status", "{}"), &s)
		if err == nil && (s.Leader == "" || s.Leader == "0") {
			err = errNoLeader
		}
		return member{s.Header.ID, s.Header.ID == s.Leader, s.RaftAppliedIndex}, err
	})
}

func (e etcd) put(node int, key, value string) *http.Request {
	b64 := base64.StdEncoding.EncodeToString
	return e.request(http.MethodPost, node, "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, b64([]byte(key)), b64([]byte(value))))
}

func (e etcd) disrupt(voter, to int, how string) {
	if how == "handed over" {
		doJSON(e.t, e.request(http.MethodPost, voter, "/v3/maintenance/transfer-leadership", fmt.Sprintf(`{"targetID":%q}`, e.ids[to])), nil)
		return
	}
	e.peers.disrupt(voter, to, how)
}

// consulServers implements system for three Consul servers, without client agents.
type consulServers struct{ *peers }

func newConsul(t *testing.T, binary string) system {
	c := consulServers{newPeers(t, binary)}
	serf := []string{freePort(t), freePort(t), freePort(t)}
	for i, client := range c.clients {
		c.args[i] = []string{
			"agent", "-server", "-bootstrap-expect", "3", "-node", fmt.Sprintf("m%d", i), "-bind", "127.0.0.1",
			"-data-dir", c.data(i), "-log-level", "error",
			"-hcl", fmt.Sprintf("ports { http = %s, server = %s, serf_lan = %s, serf_wan = -1, dns = -1, grpc = -1, grpc_tls = -1 }",
				port(client), port(freePort(t)), port(serf[i])),
			// By default Consul accepts only 200 connections from one address.
			"-hcl", "limits { http_max_conns_per_client = 1000 }",
			"-hcl", "disable_update_check = true",
		}
		for _, s := range serf {
			c.args[i] = append(c.args[i], "-retry-join", s)
		}
	}
	c.run()
	return c
}

func (consulServers) target() bench.Target { return bench.Consul }

func (c consulServers) leader() int {
	return c.settled(func(i int) (member, error) {
		var s struct {
			Config struct{ NodeID string }
			Stats  struct {
				Consul struct {
					Leader string `json:"leader_addr"`
				}
				Raft struct {
					State   string
					Applied uint64 `json:"applied_index,string"`
				}
			}
		}
		err := doJSON(nil, c.request(http.MethodGet, i, "/v1/agent/self", ""), &s)
		if err == nil && s.Stats.Consul.Leader == "" {
			err = errNoLeader
		}
		return member{s.Config.NodeID, s.Stats.Raft.State == "Leader", s.Stats.Raft.Applied}, err
	})
}

func (c consulServers) put(node int, key, value string) *http.Request {
	return c.request(http.MethodPut, node, "/v1/kv/"+key, value)
}

func (c consulServers) disrupt(voter, to int, how string) {
	if how == "handed over" {
		doJSON(c.t, c.request(http.MethodPost, voter, "/v1/operator/raft/transfer-leader?id="+c.ids[to], ""), nil)
		return
	}
	c.peers.disrupt(voter, to, how)
}

var errNoLeader = errors.New("it knows no leader")

// port returns the port of a host:port address.
func port(address string) string {
	_, p, err := net.SplitHostPort(address)
	if err != nil {
		panic(err) // addresses from freePort are valid
	}
	return p
}

func request(t testing.TB, method, url, body string) *http.Request {
	r, err := http.NewRequest(method, url, bytes.NewBufferString(body))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// doJSON sends a request and decodes the JSON response into its last argument, unless that argument
// is nil. If t is not nil, an error fails the test.
func doJSON(t testing.TB, r *http.Request, into any) error {
	resp, err := (&http.Client{Timeout: 10 * time.Second}).Do(r)
	if err == nil {
		defer resp.Body.Close()
		var body []byte
		body, err = io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: status %d: %s", r.URL, resp.StatusCode, body)
		} else if err == nil && into != nil {
			err = json.Unmarshal(body, into)
		}
	}
	if err != nil && t != nil {
		t.Fatal(err)
	}
	return err
}
