package holdfasttest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/cutnet"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/transport"
)

// node is one agent, which runs in the test's process.
type node struct {
	config     agent.Config
	http, raft port
	links      *cutnet.Switch
	log        *os.File
	client     *client.Client

	cancel  context.CancelFunc // nil while the node is stopped
	exited  chan error
	sockets *sockets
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

	n.config = agent.DefaultConfig(p.role)
	n.config.Node, n.config.Site, n.config.Home, n.config.DataDir, n.config.Version = name, p.site, p.site == Home, dir, "test"
	n.config.SetAddresses(n.http.address, n.raft.address)
	n.config.Disk = disk.Limits{Stall: awaitLimit, Slow: awaitLimit, Reserve: 2 << 20}
	return n, nil
}

func (n *node) String() string { return n.config.Node }

// join makes the node find the voters when it starts.
func (n *node) join(voters []*node) {
	for _, v := range voters {
		if v == n {
			n.config.BootstrapExpect = len(voters)
			n.config.StartAnyway = true // its ports are new, so no earlier cluster can call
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
	n.cancel, n.exited, n.sockets = cancel, exited, new(sockets)
	go func() {
		exited <- agent.Run(ctx, n.config, agent.Host{Listen: n.listen, Dial: n.sockets.dial, Between: n.links.Over, Log: n.log})
	}()
}

func (n *node) listen(address string) (net.Listener, error) {
	if address == n.config.HTTP {
		return n.sockets.listen(n.http)
	}
	return n.sockets.listen(n.raft)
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

// kill stops the node after it has lost all means to tell anyone.
func (n *node) kill() {
	if !n.isStopped() {
		n.sockets.kill()
		_ = n.stop() // The node may have failed for lack of its ports.
	}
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

func (n *node) checkCutOff() error { return n.checkStatus(command.ReplicaCutOff) }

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
	return n.checkStatus(command.ReplicaCaughtUp)
}
