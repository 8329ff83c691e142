package holdfasttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/cutnet"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams"
	"github.com/holdfast-db/holdfast/http"
	member "github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/transport"
)

// node is one agent, which runs in the test's process.
type node struct {
	config     agent.Config
	http, raft port
	links      *cutnet.Switch
	log        *os.File
	client     *client.Client

	cancel context.CancelFunc // nil while the node is stopped
	exited chan error
}

// newNode returns a stopped node. It has the agent's defaults, except that it tolerates a slow or nearly full disk.
func newNode(dir, name string, p placement) (*node, error) {
	n := &node{links: cutnet.New(cutnet.Config{Name: name, Site: p.site, Handshake: transport.ParseHandshake})}
	var httpErr, raftErr, logErr error
	n.http, httpErr = reservePort()
	n.raft, raftErr = reservePort()
	n.log, logErr = os.Create(dir + ".log")
	if err := errors.Join(httpErr, raftErr, logErr); err != nil {
		return nil, err
	}

	n.config = agent.Config{
		Node: name, Site: p.site, Home: p.site == Home, Role: p.role, DataDir: dir,
		HTTP: n.http.address, AdvertiseHTTP: n.http.address, Raft: n.raft.address, AdvertiseRaft: n.raft.address,
		Datacenter: "dc1", LogStore: raftlog.WAL, RaftMultiplier: 1, LeaderHoldOff: member.DefaultLeaderHoldOff,
		MaxValue: command.DefaultMaxValue, History: member.DefaultHistory, SessionTTLMin: http.DefaultSessionTTLMin,
		OnceRetention: http.DefaultOnceRetention, OnceBytes: http.DefaultOnceBytes, SessionBytes: teams.DefaultSessionBytes,
		LogRetention: member.DefaultLogRetention, LogOutage: member.DefaultLogOutage,
		Disk:     disk.Limits{Stall: awaitLimit, Slow: awaitLimit, Reserve: 2 << 20},
		LogLevel: hclog.Info, Version: "test",
	}
	return n, nil
}

func (n *node) String() string { return n.config.Node }

// join makes the node find the voters when it starts.
func (n *node) join(voters []*node) {
	for _, v := range voters {
		if v == n {
			n.config.BootstrapExpect = len(voters)
		} else {
			n.config.Join = append(n.config.Join, v.config.Raft)
		}
	}
}

func (n *node) isStopped() bool { return n.cancel == nil }

// hasFailed reports whether the node has exited although it was not stopped.
func (n *node) hasFailed() bool { return !n.isStopped() && len(n.exited) > 0 }

func (n *node) start() {
	if !n.isStopped() {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	exited := make(chan error, 1)
	n.cancel, n.exited = cancel, exited
	go func() {
		exited <- agent.Run(ctx, n.config, agent.Host{Listen: n.listen, Between: n.links.Over, Log: n.log})
	}()
}

func (n *node) listen(address string) (net.Listener, error) {
	if address == n.config.HTTP {
		return n.http.listen()
	}
	return n.raft.listen()
}

func (n *node) stop() error {
	if n.isStopped() {
		return nil
	}
	n.cancel()
	n.cancel = nil
	if err := <-n.exited; err != nil {
		return fmt.Errorf("%s has failed: %w", n, err)
	}
	return nil
}

func (n *node) close() error {
	n.client.Close()
	n.links.Cut(nil)
	defer n.http.release()
	defer n.raft.release()
	return errors.Join(n.stop(), n.log.Close())
}

func (n *node) readLog() []byte {
	text, _ := os.ReadFile(n.log.Name()) // the test has already failed
	return text
}

// probeLimit limits one check of a node.
const probeLimit = 2 * time.Second

func (n *node) status() (command.ReplicaStatus, error) {
	ctx, cancel := context.WithTimeout(context.Background(), probeLimit)
	defer cancel()
	status, _, err := n.client.ReplicaStatus(ctx)
	return status, err
}

// These are values of command.ReplicaStatus.Status.
const inSync, cutOff = "level", "cut-off"

func (n *node) checkCutOff() error { return n.checkStatus(cutOff) }

func (n *node) checkStatus(want string) error {
	status, err := n.status()
	if err == nil && status.Status != want {
		return fmt.Errorf("its status is %s", status.Status)
	}
	return err
}

// checkCaughtUp succeeds if the node is ready, and has all writes that were acknowledged before the call.
func (n *node) checkCaughtUp() error {
	ctx, cancel := context.WithTimeout(context.Background(), probeLimit)
	defer cancel()
	if err := n.client.Ready(ctx); err != nil {
		return err
	}
	if _, _, err := n.client.Sessions(ctx, client.Consistent()); err != nil {
		return err
	}
	return n.checkStatus(inSync)
}
