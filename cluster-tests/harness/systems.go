package harness

import (
	"debug/buildinfo"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// System is a cluster of three voters under measurement, of either Holdfast or another product. It
// runs with default settings and one process per node until the test ends.
type System interface {
	Target() bench.Target
	// Addresses returns the client addresses of the nodes, voters first.
	Addresses() []string
	// PIDs returns the process IDs of the nodes, in the same order.
	PIDs() []int
	// Leader waits until all nodes are healthy and in sync, and returns the index of the leader.
	Leader() int
	// Put returns the request that writes a key at a node.
	Put(node int, key, value string) *http.Request
	// Disrupt kills a voter, pauses it, or asks it to transfer leadership. The parameter how
	// selects the action, and the second index names the new leader for a transfer. Restore
	// restarts or resumes the voter.
	Disrupt(voter, to int, how string)
	Restore(voter int, how string)
}

// Product is a kind of system that can be started on this machine.
type Product struct {
	Name, Version string // version may be empty
	Start         func(t *testing.T) System
	// StartTLS starts the system with TLS between the nodes and for its Go client. It is nil if the
	// product is not measured with TLS.
	StartTLS func(t *testing.T) System
}

const OwnName = "Holdfast"

// Products returns Holdfast with the given nodes, and the other products whose binaries are in
// bin/peers or in the PATH. absent has a message for each product that was not found.
func Products(specs []Spec) (found []Product, absent []string) {
	found = append(found, Product{Name: OwnName, Start: func(t *testing.T) System { return &OwnSystem{Cluster: StartCluster(t, specs)} }, StartTLS: func(t *testing.T) System { return NewOwnWithTLS(t, specs) }})
	for _, p := range []struct {
		name, binary string
		start        func(t *testing.T, binary string) System
	}{
		{"etcd", "etcd", newEtcd},
		{"Consul", "consul", newConsul},
	} {
		path, version, err := FindPeer(p.binary)
		if err != nil {
			absent = append(absent, fmt.Sprintf("%s: %v", p.name, err))
			continue
		}
		one := Product{Name: p.name, Version: version, Start: func(t *testing.T) System { return p.start(t, path) }}
		if p.name == "etcd" {
			one.StartTLS = func(t *testing.T) System { return startEtcd(t, path, "https") }
		}
		found = append(found, one)
	}
	return found, absent
}

// FindPeer returns the path of a binary in bin/peers or in the PATH, and its version if that is known.
func FindPeer(binary string) (path, version string, err error) {
	if path, err = exec.LookPath(filepath.Join(root, "bin", "peers", binary)); err != nil {
		path, err = exec.LookPath(binary)
	}
	if err != nil {
		return "", "", fmt.Errorf("%s is neither in bin/peers nor in the PATH", binary)
	}
	if info, err := buildinfo.ReadFile(path); err == nil && strings.HasPrefix(info.Main.Version, "v") {
		version = info.Main.Version
	}
	return path, version, nil
}

// OwnSystem implements System for Holdfast.
type OwnSystem struct {
	*Cluster
	HTTPS []string // HTTPS URL of each node; nil without TLS
}

func NewOwnWithTLS(t *testing.T, specs []Spec) System {
	s := &OwnSystem{Cluster: NewCluster(t, specs, WithTLSOn)}
	for _, n := range s.Nodes {
		address := FreePort(t)
		s.HTTPS, n.Args = append(s.HTTPS, "https://"+address), append(n.Args, "--https", address)
		s.Start(n)
	}
	return s
}

func (*OwnSystem) Target() bench.Target { return bench.Holdfast }

func (s *OwnSystem) Addresses() []string {
	var all []string
	for _, n := range s.Nodes {
		all = append(all, n.HTTP)
	}
	return all
}

func (s *OwnSystem) PIDs() (all []int) {
	for _, n := range s.Nodes {
		all = append(all, n.Proc.Pid)
	}
	return all
}

func (s *OwnSystem) Leader() int {
	for _, n := range s.Nodes {
		s.WaitReady(n)
	}
	s.WaitInSync(30 * time.Second)
	return slices.Index(s.Nodes, s.WaitLeader())
}

func (s *OwnSystem) Put(node int, key, value string) *http.Request {
	return Request(s.T, http.MethodPut, "http://"+s.Nodes[node].HTTP+"/v1/kv/"+key, value)
}

func (s *OwnSystem) Disrupt(voter, to int, how string) {
	switch how {
	case "killed":
		s.Must(s.Nodes[voter].Signal(syscall.SIGKILL, nil))
	case "paused":
		s.Pause(s.Nodes[voter])
	default:
		DoJSON(s.T, Request(s.T, http.MethodPost, "http://"+s.Nodes[voter].HTTP+"/v1/operator/raft/transfer-leader?id="+s.Nodes[to].Name, ""), nil)
	}
}

func (s *OwnSystem) Restore(voter int, how string) {
	switch how {
	case "killed":
		s.Must(s.Nodes[voter].AwaitExit(10 * time.Second))
		s.Start(s.Nodes[voter])
	case "paused":
		s.Resume(s.Nodes[voter])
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
		p.clients[i] = FreePort(t)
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
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = log, log, DieWithParent()
	if err := Spawn(cmd.Start); err != nil {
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
			p.t.Logf("end of %s:\n%s", p.log(i), LastLines(p.log(i), 12))
		}
	}
	if err := os.RemoveAll(p.dir); err != nil {
		p.t.Error(err)
	}
}

func (p *peers) Addresses() []string { return p.clients[:] }

func (p *peers) PIDs() (all []int) {
	for _, cmd := range p.procs {
		all = append(all, cmd.Process.Pid)
	}
	return all
}

func (p *peers) Disrupt(voter, _ int, how string) {
	if how == "killed" {
		p.signal(voter, syscall.SIGKILL)
	} else {
		p.signal(voter, syscall.SIGSTOP)
	}
}

func (p *peers) Restore(voter int, how string) {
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
	return Request(p.t, method, "http://"+p.clients[node]+path, body)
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
	if !Eventually(time.Minute, func() bool {
		leaders, caughtUp := 0, true
		for i := range all {
			if all[i], last = ask(i); last != nil {
				return false
			}
			if all[i].leads {
				leader = i
				leaders++
			}
			caughtUp = caughtUp && all[i].applied == all[0].applied
		}
		return leaders == 1 && caughtUp
	}) {
		p.t.Fatalf("%s: no leader that all follow: %+v, %v", p.binary, all, last)
	}
	for i, m := range all {
		p.ids[i] = m.id
	}
	return leader
}

// Etcd implements System for etcd, which is measured through both its HTTP gateway and its Go
// client.
type Etcd struct {
	*peers
	Grpc [3]string // URLs
}

func newEtcd(t *testing.T, binary string) System { return startEtcd(t, binary, "http") }

// startEtcd starts three etcd nodes. It gives gRPC its own port, as etcd's documentation advises,
// because a port shared with HTTP is slower.
func startEtcd(t *testing.T, binary, scheme string) System {
	e := Etcd{peers: newPeers(t, binary)}
	var raft [3]string
	var initial []string
	for i := range raft {
		raft[i], e.Grpc[i] = scheme+"://"+FreePort(t), scheme+"://"+FreePort(t)
		initial = append(initial, fmt.Sprintf("m%d=%s", i, raft[i]))
	}
	for i, client := range e.clients {
		e.args[i] = []string{
			"--name", fmt.Sprintf("m%d", i), "--data-dir", e.data(i), "--log-level", "error",
			"--listen-client-urls", e.Grpc[i], "--advertise-client-urls", e.Grpc[i], "--listen-client-http-urls", "http://" + client,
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

func (Etcd) Target() bench.Target { return bench.Etcd }

func (e Etcd) Leader() int {
	return e.settled(func(i int) (member, error) {
		var s struct {
			Header struct {
				ID string `json:"member_id"`
			}
			Leader           string
			RaftAppliedIndex uint64 `json:",string"`
		}
		err := DoJSON(nil, e.request(http.MethodPost, i, "/v3/maintenance/status", "{}"), &s)
		if err == nil && (s.Leader == "" || s.Leader == "0") {
			err = errNoLeader
		}
		return member{s.Header.ID, s.Header.ID == s.Leader, s.RaftAppliedIndex}, err
	})
}

func (e Etcd) Put(node int, key, value string) *http.Request {
	b64 := base64.StdEncoding.EncodeToString
	return e.request(http.MethodPost, node, "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, b64([]byte(key)), b64([]byte(value))))
}

func (e Etcd) Disrupt(voter, to int, how string) {
	if how == "handed over" {
		DoJSON(e.t, e.request(http.MethodPost, voter, "/v3/maintenance/transfer-leadership", fmt.Sprintf(`{"targetID":%q}`, e.ids[to])), nil)
		return
	}
	e.peers.Disrupt(voter, to, how)
}

// consulServers implements System for three Consul servers, without client agents.
type consulServers struct{ *peers }

func newConsul(t *testing.T, binary string) System {
	c := consulServers{newPeers(t, binary)}
	serf := []string{FreePort(t), FreePort(t), FreePort(t)}
	for i, client := range c.clients {
		c.args[i] = []string{
			"agent", "-server", "-bootstrap-expect", "3", "-node", fmt.Sprintf("m%d", i), "-bind", "127.0.0.1",
			"-data-dir", c.data(i), "-log-level", "error",
			"-hcl", fmt.Sprintf("ports { http = %s, server = %s, serf_lan = %s, serf_wan = -1, dns = -1, grpc = -1, grpc_tls = -1 }",
				port(client), port(FreePort(t)), port(serf[i])),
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

func (consulServers) Target() bench.Target { return bench.Consul }

func (c consulServers) Leader() int {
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
		err := DoJSON(nil, c.request(http.MethodGet, i, "/v1/agent/self", ""), &s)
		if err == nil && s.Stats.Consul.Leader == "" {
			err = errNoLeader
		}
		return member{s.Config.NodeID, s.Stats.Raft.State == "Leader", s.Stats.Raft.Applied}, err
	})
}

func (c consulServers) Put(node int, key, value string) *http.Request {
	return c.request(http.MethodPut, node, "/v1/kv/"+key, value)
}

func (c consulServers) Disrupt(voter, to int, how string) {
	if how == "handed over" {
		DoJSON(c.t, c.request(http.MethodPost, voter, "/v1/operator/raft/transfer-leader?id="+c.ids[to], ""), nil)
		return
	}
	c.peers.Disrupt(voter, to, how)
}

var errNoLeader = errors.New("it knows no leader")
