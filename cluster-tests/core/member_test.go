package core

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/readreplica"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/transport"
)

var voterNames = []string{"v1", "v2", "v3"}

type member struct {
	node *node.Node
	api  *http.Server
	stop func()
}

// start assembles a member from the bottom up: the disk, the transport, the node, the read modes and the API.
func start(t *testing.T, network *simnet.Network, name, site string, role command.Role) *member {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	path, id, log := t.TempDir(), datadir.NewIdentity(name, site), hclog.NewNullLogger()
	dir, err := datadir.Open(path, id, log)
	check(err)
	state, err := store.OpenState(store.StateConfig{Dir: path, Log: log})
	check(err)
	logs, err := dir.OpenLogs("boltdb")
	check(err)

	self := command.Member{ID: id.ID, Name: name, Site: site, Role: role, RaftAddr: name + ":8300", HTTPAddr: name + ":8500", Level: command.Protocol}
	process, side := network.AddHost(name, site).Begin(), &peerSide{self: self, dir: dir, logs: logs, state: state}
	wire, err := transport.Listen(transport.Config{Listen: self.RaftAddr, Listener: process.Listen, Dial: process.Dial, Node: side, Log: log})
	check(err)

	cfg := node.Config{Self: self, Datacenter: "dc1", Incarnation: name, Clock: virtualClock{time.Now()}, Log: log}
	if role == command.RoleVoter {
		cfg.Home, cfg.BootstrapExpect = true, len(voterNames)
	}
	for _, voter := range voterNames {
		cfg.Join = append(cfg.Join, voter+":8300")
	}
	n, err := node.New(t.Context(), cfg, node.Parts{
		State: state, FSM: fsm.New(state, func(err error) { t.Error(err) }), Snapshots: state.Snapshots(),
		Log: logs.Log, Stable: logs.Stable, Logs: logs, Identity: dir, Transport: wire,
	})
	check(err)
	side.Node = n
	replica := readreplica.New(readreplica.Config{}, n)
	wire.Serve(n)
	n.Start()
	replica.Start()

	stop := sync.OnceFunc(func() {
		replica.Stop()
		check(errors.Join(n.Stop(), wire.Close(), state.Close(), logs.Close(), dir.Close()))
		process.Kill()
	})
	t.Cleanup(stop)
	return &member{n, http.New(http.Config{}, apiSide{n, replica}), stop}
}

// apiSide is the node as the API sees it. Reads go through the read modes.
type apiSide struct {
	*node.Node
	*readreplica.Replica
}

func (s apiSide) Resume(ctx context.Context) error { return s.Replica.Resume(ctx) }

// peerSide is the node as the transport sees it.
type peerSide struct {
	*node.Node
	self  command.Member
	dir   *datadir.Dir
	logs  *raftlog.Logs
	state *store.State
}

func (p *peerSide) Hello() command.Hello {
	id := p.dir.Identity()
	applied, _ := p.state.Applied()
	_, last, _ := p.logs.Bounds()
	return command.Hello{
		ClusterID: id.ClusterID, Epoch: id.Epoch, ID: id.ID, Name: id.Name, Site: id.Site, RaftAddr: p.self.RaftAddr,
		Incarnation: id.Name, Starts: id.Starts, Applied: applied, LastIndex: max(applied, last),
	}
}

func (p *peerSide) Resolve(id string) (string, bool) {
	for _, m := range p.state.Members() {
		if m.ID == id {
			return m.RaftAddr, true
		}
	}
	return "", false
}

func (p *peerSide) Forks() []epochs.Fork                  { return p.state.Forks() }
func (p *peerSide) CheckProtocol(command.Hello) error     { return nil }
func (p *peerSide) Votes(id string) bool                  { return p.IsVoter(id) }
func (p *peerSide) InTerm(term uint64, fn func()) bool    { return p.logs.InTerm(term, fn) }
func (p *peerSide) EntryTerm(index uint64) (uint64, bool) { return p.logs.EntryTerm(index) }

func (p *peerSide) BeforeInstall(ctx context.Context, to string) error {
	return p.OfferTransfer(ctx, to)
}

type virtualClock struct{ began time.Time }

func (c virtualClock) Monotonic() time.Duration { return time.Since(c.began) }
func (virtualClock) Wall() time.Time            { return time.Now() }
