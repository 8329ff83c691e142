package devcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Node is one of the nodes of a cluster.
type Node struct {
	Name, Site string
	Role       command.Role
	HTTP, Raft string // listen addresses
	HTTPS      string // empty without TLS
}

// Config describes a cluster.
type Config struct {
	// Dir holds the nodes' data and logs. It may be relative; its absolute path must be
	// short enough for the sockets in it.
	Dir string
	// HTTPPort and RaftPort are each the first of a range with one port per node, for clients and
	// for traffic between nodes.
	HTTPPort, RaftPort int
	// HTTPPortChosen and RaftPortChosen report whether the user has asked for these ports
	// explicitly. Otherwise the ports of the directory's last run take precedence.
	HTTPPortChosen, RaftPortChosen bool
	// Edges is the number of edges that run in addition to the five members.
	Edges int
	// LogStore is passed to each member, and LogLevel to each node.
	LogStore, LogLevel string
	// TLS encrypts the connections of all nodes.
	TLS bool
	// ACL enables authorization by tokens. The management token is in TokenFile.
	ACL    bool
	tokens map[string]string // the join tokens of learners and edges, by site
	// Binary is the executable whose "agent" command runs a node, and Env is its environment.
	Binary string
	Env    []string
	// OnEvent is called with a description of each event, as a sentence without a period. Calls
	// never overlap. OnEvent must not call the Cluster.
	OnEvent func(sentence string)
}

// Nodes lists the members of the cluster, followed by its edges.
func (c Config) Nodes() []Node {
	const home = "home"
	nodes := []Node{
		{Name: "n1", Site: home, Role: command.RoleVoter},
		{Name: "n2", Site: home, Role: command.RoleVoter},
		{Name: "n3", Site: home, Role: command.RoleVoter},
		{Name: "e1", Site: "east", Role: command.RoleLearner},
		{Name: "w1", Site: "west", Role: command.RoleLearner},
	}
	nodes = append(nodes, c.edges()...)
	for i := range nodes {
		nodes[i].HTTP = net.JoinHostPort("127.0.0.1", strconv.Itoa(c.HTTPPort+i))
		nodes[i].Raft = net.JoinHostPort("127.0.0.1", strconv.Itoa(c.RaftPort+i))
		if c.TLS {
			nodes[i].HTTPS = net.JoinHostPort("127.0.0.1", strconv.Itoa(c.HTTPPort+httpsOffset+i))
		}
	}
	return nodes
}

// httpsOffset is the distance from a node's HTTP port to its HTTPS port.
const httpsOffset = 100

// AgentArgs returns the command-line arguments of a node.
func (c Config) AgentArgs(n Node) []string {
	args := []string{
		"agent", "--node", n.Name, "--site", n.Site, "--role", string(n.Role),
		"--data-dir", filepath.Join(c.Dir, n.Name), "--http", n.HTTP, "--raft", n.Raft,
		"--log-level", c.LogLevel, "--fault-switch", c.faultSocket(n), "--with-parent",
	}
	if n.Role != command.RoleEdge {
		args = append(args, "--log-store", c.LogStore)
	}
	if c.TLS {
		args = append(args, "--tls", "auto", "--https", n.HTTPS)
		if n.Role.MayVote() {
			args = append(args, "--tls-secret-file", c.secretFile())
		} else {
			args = append(args, "--join-token", c.tokens[n.Site])
		}
	} else {
		args = append(args, "--tls", "off") // the directory may be from a run with TLS
	}
	if c.ACL {
		args = append(args, "--acl")
	}
	var voters []string
	for _, o := range c.Nodes() {
		if o.Role == command.RoleVoter {
			voters = append(voters, o.Raft)
		}
	}
	if n.Role == command.RoleVoter {
		// No earlier cluster calls these voters, so they need not listen for one.
		args = append(args, "--home", "--bootstrap-expect", strconv.Itoa(len(voters)), "--strict=false")
	}
	join := slices.DeleteFunc(voters, func(a string) bool { return a == n.Raft })
	return append(args, "--join", strings.Join(join, ","))
}

func (c Config) faultSocket(n Node) string { return filepath.Join(c.Dir, n.Name+".sock") }
func (c Config) log(n Node) string         { return filepath.Join(c.Dir, n.Name+".log") }

// maxSocketPath is the maximum length of the cluster directory's path. It is the longest Unix
// socket path that all systems accept, minus the longest socket name in the directory.
const maxSocketPath = 103 - len("/control.sock")

// absDir returns the absolute path of a cluster's directory. It rejects a path that is too long for
// sockets.
func absDir(dir string) (string, error) {
	abs, err := filepath.Abs(dir)
	if err != nil {
		return "", problem.New("use an absolute path", "--dir %s cannot be resolved: %w", dir, err)
	}
	if len(abs) > maxSocketPath {
		return "", problem.New(fmt.Sprintf("choose a --dir of at most %d bytes", maxSocketPath), "the path %s is too long for the sockets in it", abs)
	}
	return abs, nil
}

// recordFile is the name of the file that marks a directory as belonging to a dev cluster. The file
// stores the cluster's ports, because the nodes' data refers to them. It is locked while the
// cluster runs.
const recordFile = "dev.json"

type record struct {
	HTTPPort int `json:"http_port"`
	RaftPort int `json:"raft_port"`
}

// claimDir checks that the cluster can run, and locks its directory until the returned file is
// closed or the process exits. It changes nothing on disk if the cluster cannot run.
func (c *Config) claimDir() (claim *os.File, err error) {
	path := filepath.Join(c.Dir, recordFile)
	defer func() {
		if err != nil && claim != nil {
			_ = claim.Close()
			claim = nil
		}
	}()

	claim, err = os.OpenFile(path, os.O_RDWR, 0)
	isNew := errors.Is(err, os.ErrNotExist)
	switch {
	case isNew:
		claim = nil
		if err := checkEmpty(c.Dir); err != nil {
			return nil, err
		}
	case err != nil:
		return nil, problem.File(path, err)
	default:
		if err := lockFile(claim, c.Dir); err != nil {
			return claim, err
		}
		if err := c.takePorts(claim); err != nil {
			return claim, err
		}
	}

	if err := c.checkPorts(); err != nil {
		return claim, err
	}

	if isNew {
		if err := os.MkdirAll(c.Dir, 0o755); err != nil {
			return nil, problem.File(c.Dir, err)
		}
		if claim, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644); err != nil {
			return nil, problem.File(path, err)
		}
		if err := lockFile(claim, c.Dir); err != nil {
			return claim, err
		}
	}
	return claim, c.writeRecord(claim)
}

// checkEmpty rejects a directory that is not empty. A missing directory is accepted.
func checkEmpty(dir string) error {
	entries, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return problem.File(dir, err)
	case len(entries) > 0:
		return problem.New("choose an empty --dir", "%s is not empty and does not hold a dev cluster", dir)
	}
	return nil
}

func (c *Config) writeRecord(f *os.File) error {
	b, err := json.Marshal(record{HTTPPort: c.HTTPPort, RaftPort: c.RaftPort})
	if err != nil {
		return err
	}
	if err := f.Truncate(0); err != nil {
		return problem.File(f.Name(), err)
	}
	if _, err := f.WriteAt(append(b, '\n'), 0); err != nil {
		return problem.File(f.Name(), err)
	}
	return nil
}

// takePorts uses the ports of the directory's last run, unless the user has chosen others. It
// rejects a change of the Raft ports.
func (c *Config) takePorts(f *os.File) error {
	var last record
	b, err := io.ReadAll(f)
	if err != nil {
		return problem.File(f.Name(), err)
	}
	if len(b) == 0 { // the first run was interrupted
		return nil
	}
	if err := json.Unmarshal(b, &last); err != nil {
		return problem.New("remove the directory, or choose another --dir", "%s is corrupt: %w", f.Name(), err)
	}
	if !c.HTTPPortChosen {
		c.HTTPPort = last.HTTPPort
	}
	if !c.RaftPortChosen {
		c.RaftPort = last.RaftPort
	}
	if c.RaftPort != last.RaftPort {
		return problem.New(fmt.Sprintf("use --raft-port %d, or another --dir", last.RaftPort),
			"the cluster in %s was created with peer ports starting at %d", c.Dir, last.RaftPort)
	}
	return nil
}

// checkPorts rejects ports that are out of range or in use.
func (c *Config) checkPorts() error {
	nodes := c.Nodes()
	last := len(nodes) - 1
	for _, first := range []struct {
		flag string
		port int
	}{{"--http-port", c.HTTPPort}, {"--raft-port", c.RaftPort}} {
		if first.port < 1 || first.port+last > 65535 {
			return problem.New(fmt.Sprintf("use 1 to %d", 65535-last), "%s %d leaves no room for %d ports", first.flag, first.port, len(nodes))
		}
	}
	if d := c.HTTPPort - c.RaftPort; d <= last && d >= -last {
		return problem.New(fmt.Sprintf("choose ports that are at least %d apart", len(nodes)),
			"the %d ports from --http-port %d and from --raft-port %d overlap", len(nodes), c.HTTPPort, c.RaftPort)
	}

	var held []net.Listener
	defer func() {
		for _, l := range held {
			_ = l.Close()
		}
	}()
	for _, n := range nodes {
		ports := []struct{ address, use, flag string }{
			{n.HTTP, "clients", "--http-port"},
			{n.HTTPS, "HTTPS clients", "--http-port"},
			{n.Raft, "other nodes", "--raft-port"},
		}
		for _, a := range ports {
			if a.address == "" {
				continue
			}
			l, err := net.Listen("tcp", a.address)
			if errors.Is(err, syscall.EADDRINUSE) {
				_, port, _ := net.SplitHostPort(a.address)
				return problem.New("stop the program that uses it, or choose other ports with "+a.flag,
					"port %s, where %s would listen for %s, is in use", port, n.Name, a.use)
			}
			if err != nil {
				return problem.New("choose other ports with "+a.flag, "%s cannot listen on %s: %w", n.Name, a.address, err)
			}
			held = append(held, l)
		}
	}
	return nil
}

// lockFile locks f, and fails if another process holds the lock.
func lockFile(f *os.File, dir string) error {
	err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return problem.New("stop it, or choose another --dir", "another holdfast dev is running the cluster in %s", dir)
	}
	if err != nil {
		return problem.File(f.Name(), err)
	}
	return nil
}
