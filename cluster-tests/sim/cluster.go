//go:build linux

package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
)

const (
	httpPort = 8500
	nodePort = 8300
	home     = "home"
)

func at(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// member is one node of the cluster, together with its simulated machine.
type member struct {
	Name, Site         string
	Voter, Spare, Edge bool

	host        *simnet.Host
	clock       *clock
	hw          hardware
	diskFailing atomic.Bool  // while set, the process is allowed to exit by itself
	syncDelay   atomic.Int64 // extra nanoseconds per sync
	cfg         agent.Config
	log         *os.File
	// images counts the node's data directories. After each kill, the node continues in a new copy.
	images int
	moves  int  // number of times that the peer port has changed
	run    *run // the current run, or nil if the node is stopped
	// reverts is the value of Cluster.reverts in the member's timeline. justReverted is set
	// from a revert of its disk until any member starts.
	reverts      int64
	justReverted bool
}

// run is one execution of a node's process, from start to exit.
type run struct {
	process      *simnet.Process
	dir          string
	stop         context.CancelCauseFunc
	ended        chan struct{} // closed after err is set
	err          error
	exitExpected atomic.Bool // if set, an exit is not reported as a failure

	parts     atomic.Pointer[node.Parts] // nil until the node has opened its files
	delivered atomic.Uint64              // see trackedFSM
}

// running reports whether the member's process exists.
func (m *member) running() bool {
	if m.run == nil {
		return false
	}
	select {
	case <-m.run.ended:
		return false
	default:
		return true
	}
}

// Cluster is a simulated cluster. It must be used inside the synctest bubble that created it, and
// by one goroutine at a time.
type Cluster struct {
	dir     string
	seed    uint64
	net     *simnet.Network
	members []*member
	clients *simnet.Process
	api     *http.Client // used by the workloads
	// operator sends operator requests, each on a new connection. A pooled connection may have died
	// with its member, and these requests are not retried.
	operator *http.Client
	// disks, if set, holds the members' data directories. Otherwise they are under dir.
	disks *disks
	// snapshotter, if set, saves and restores snapshot files on behalf of faults, because the
	// checker of the restores workload must know about every restore.
	snapshotter *workload.Snapshotter
	// onStateLoss, if set, is called for a member that may restart with older state than it has
	// shown to clients.
	onStateLoss func(name string)
	// encrypted says that the members use TLS.
	encrypted bool
	// enrolled is as in plan, and rotations counts the calls of NewSecret.
	enrolled  bool
	rotations int
	// rolledBack is set once a fault has rolled any disk back to a backup.
	reverted bool
	// voterRejoined is set once a voter has lost its data. It has no vote until it has caught up.
	voterRejoined bool
	// copies counts the results of copyMembers.
	copies int
	// zombies are runs that were killed but whose goroutines have not exited yet.
	zombies []*run
	// died receives a message for each node that exits unexpectedly.
	died chan string

	invariants  *invariants
	reverts     atomic.Int64 // how often a majority of the voters has been rolled back
	leaderStall atomic.Int64 // in nanoseconds; see StallNextLeader
}

// plan is the configuration of a simulated cluster.
type plan struct {
	dir      string
	seed     uint64
	voters   int
	spare    bool // whether the cluster has a spare
	logStore string
	tls      bool
	// enrolled gives the secret only to the home site, in files. It needs tls.
	enrolled bool
	// shortLog retains little of the log, so that members must catch up by rate-limited state
	// transfers. shortHistory makes members compact their history early.
	shortLog, shortHistory bool

	sites    map[string]int // number of learners in each remote site
	edges    edgePlan
	links    func(a, b *simnet.Host) simnet.Link
	hardware func(name string) hardware
	edit     func(*agent.Config)
	disks    *disks
	level    hclog.Level

	// net, if set, is a network shared with another cluster. prefix then keeps the host and site
	// names of the two clusters distinct.
	net    *simnet.Network
	prefix string
}

// members returns new members for the plan, voters first and edges last.
func (p *plan) members() []*member {
	var members []*member
	for i := range p.voters {
		members = append(members, &member{Name: fmt.Sprintf("n%d", i+1), Site: home, Voter: true})
	}
	if p.spare {
		members = append(members, &member{Name: "s1", Site: home, Spare: true})
	}
	for _, site := range slices.Sorted(maps.Keys(p.sites)) {
		for i := range p.sites[site] {
			members = append(members, &member{Name: fmt.Sprintf("%c%d", site[0], i+1), Site: site})
		}
	}
	members = append(members, p.edges.members()...)
	for _, m := range members {
		m.Name = p.prefix + m.Name
	}
	return members
}

func newCluster(p plan) (*Cluster, error) {
	if replaying {
		p.level = hclog.Debug // always, because a change of the level would change the run
	}
	c := &Cluster{dir: p.dir, seed: p.seed, disks: p.disks, net: p.net, encrypted: p.tls, enrolled: p.enrolled, died: make(chan string, 64), invariants: newInvariants()}
	if c.net == nil {
		c.net = simnet.New(p.seed, p.links)
	}
	c.clients = c.net.AddHost(p.prefix+"clients", "").Begin()
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return c.clients.Dial(ctx, addr) }
	c.api = &http.Client{Transport: &http.Transport{
		DialContext: dial, MaxIdleConnsPerHost: 64, IdleConnTimeout: 30 * time.Second, DisableCompression: true,
	}}
	c.operator = &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true, DisableCompression: true}}
	c.members = p.members()
	var voters []string
	for _, m := range c.members[:p.voters] {
		voters = append(voters, at(m.Name, nodePort))
	}
	for _, m := range c.members {
		m.host = c.net.AddHost(m.Name, p.prefix+m.Site)
		m.clock = newClock()
		m.hw = p.hardware(m.Name)
		m.cfg = agent.DefaultConfig(command.RoleLearner)
		m.cfg.Node, m.cfg.Site, m.cfg.Home, m.cfg.DataDir = m.Name, m.Site, m.Site == home, filepath.Join(p.dir, m.Name+".0")
		m.cfg.SetAddresses(at(m.Name, httpPort), at(m.Name, nodePort))
		m.cfg.Join, m.cfg.LogStore, m.cfg.LogLevel, m.cfg.Version = voters, p.logStore, p.level, "sim"
		m.cfg.SessionTTLMin, m.cfg.ScrubPeriod = time.Second, 0
		// Use the smallest possible reserve, because the ballast and log files are preallocated
		// and are copied on every kill.
		m.cfg.Disk.Reserve = 2 << 20
		if p.disks != nil {
			m.cfg.DataDir = p.disks.dataDir(m.Name)
		}
		if m.Spare {
			m.cfg.Role = command.RoleSpare
		}
		if m.Voter {
			m.cfg.Role = command.RoleVoter
			m.cfg.BootstrapExpect = p.voters
			m.cfg.Join = slices.DeleteFunc(slices.Clone(voters), func(a string) bool { return a == m.cfg.Raft })
		}
		if m.Edge {
			p.edges.configure(m, c.members)
		}
		if p.tls {
			m.cfg.TLS = agent.TLS{Mode: agent.TLSAuto, Secret: "the secret of a simulated cluster"}
		}
		if p.enrolled {
			if err := c.enroll(m); err != nil {
				return nil, err
			}
		}
		if p.edit != nil {
			p.edit(&m.cfg)
		}
		log, err := os.Create(filepath.Join(p.dir, m.Name+".log"))
		if err != nil {
			return nil, err
		}
		m.log = log
	}
	return c, nil
}

// start starts the process of a stopped node.
func (c *Cluster) start(m *member) { c.startRun(m, false) }

// startRun is like start. If exitExpected is set, the process may end by itself.
func (c *Cluster) startRun(m *member, exitExpected bool) {
	m.host.Boot()
	ctx, stop := context.WithCancelCause(context.Background())
	r := &run{process: m.host.Begin(), dir: m.cfg.DataDir, stop: stop, ended: make(chan struct{})}
	r.exitExpected.Store(exitExpected)
	m.run = r
	cfg, host := m.cfg, c.hostFor(ctx, m, r)
	fmt.Fprintf(m.log, "---- %v start in %s\n", time.Now().UTC().Format(time.TimeOnly), filepath.Base(cfg.DataDir))
	go func() {
		defer close(r.ended)
		r.err = agent.Run(ctx, cfg, host)
		if ctx.Err() == nil && !r.exitExpected.Load() && !m.diskFailing.Load() {
			c.died <- fmt.Sprintf("%s ended by itself: %v", m.Name, r.err)
		}
	}()
}

var errStop = errors.New("the simulation stops it")

// stop shuts a node down gracefully.
func (c *Cluster) stop(m *member) error {
	r := m.run
	if r == nil {
		return nil
	}
	r.process.Resume()
	r.stop(errStop)
	<-r.ended
	m.run = nil
	m.host.Kill() // the process exits, which closes any remaining connections
	return r.err
}

// kill stops processes simultaneously, as kill -9 does. The next run of each finds the data that
// the process had handed to the operating system by then.
func (c *Cluster) kill(members ...*member) error {
	return c.crash(false, members, func(m *member) (string, error) {
		if c.disks != nil {
			return c.disks.copy(m.Name), nil
		}
		m.images++
		image := filepath.Join(c.dir, fmt.Sprintf("%s.%d", m.Name, m.images))
		return image, copyTree(m.cfg.DataDir, image)
	})
}

// crash stops processes simultaneously. For each member it calls the function image to copy the
// data directory, and the member's next run uses that copy. If silent is set, the hosts lose power,
// so their peers see no connection resets.
func (c *Cluster) crash(silent bool, members []*member, image func(*member) (dir string, err error)) error {
	var killed []*member
	for _, m := range members {
		if m.run == nil {
			continue
		}
		killed = append(killed, m)
		m.run.exitExpected.Store(true)
		if silent {
			m.host.LosePower()
		} else {
			m.host.Kill()
		}
	}
	// Once all goroutines are blocked, no disk operation is in progress.
	synctest.Wait()
	for _, m := range killed {
		dir, err := image(m)
		if err != nil {
			return fmt.Errorf("image of the disk of %s: %w", m.Name, err)
		}
		fmt.Fprintf(m.log, "---- %v killed, power lost: %v\n", time.Now().UTC().Format(time.TimeOnly), silent)
		m.cfg.DataDir = dir
		m.run.stop(errStop)
		c.zombies = append(c.zombies, m.run)
		m.run = nil
	}
	c.reap()
	return nil
}

// reap removes the old data directories of killed runs that have exited.
func (c *Cluster) reap() {
	c.zombies = slices.DeleteFunc(c.zombies, func(r *run) bool {
		select {
		case <-r.ended:
			_ = os.RemoveAll(r.dir)
			return true
		default:
			return false
		}
	})
}

// close stops all members. When it returns, the cluster's goroutines have exited. The error
// includes any violations of Raft's invariants.
func (c *Cluster) close() error {
	errs := []error{c.invariants.takeViolations()}
	for _, m := range c.members {
		if m.run != nil {
			m.run.process.Resume()
			m.run.stop(errStop)
		}
	}
	for _, m := range c.members {
		if m.run != nil {
			<-m.run.ended
			if m.run.err != nil {
				errs = append(errs, fmt.Errorf("%s ended with: %w", m.Name, m.run.err))
			}
		}
		_ = m.log.Close()
	}
	for _, r := range c.zombies {
		<-r.ended
	}
	c.api.CloseIdleConnections()
	c.clients.Kill()
	return errors.Join(errs...)
}

// wentBack reports the members that restarted with an older disk than their peers remember,
// although none of the faults rolled a disk back or tore its files. Such a member acknowledged data
// that was not durable.
func (c *Cluster) wentBack(faults []fault.Record) (found []string) {
	for _, m := range c.members {
		if slices.ContainsFunc(faults, func(r fault.Record) bool { return fault.IsBlackout(r.Fault) && slices.Contains(r.Nodes, m.Name) }) {
			continue
		}
		if log, err := os.ReadFile(m.log.Name()); err == nil && !c.reverted && strings.Contains(string(log), command.ErrWentBack.Message) {
			found = append(found, fmt.Sprintf("the disk of %s is older than what peers have seen", m.Name))
		}
	}
	return found
}

// nodes returns all members as workload nodes.
func (c *Cluster) nodes() []*workload.Node {
	var nodes []*workload.Node
	for _, m := range c.members {
		nodes = append(nodes, c.client(m))
	}
	return nodes
}

// client returns one member as a workload node.
func (c *Cluster) client(m *member) *workload.Node {
	return &workload.Node{Name: m.Name, Site: m.Site, Voter: m.Voter, Edge: m.Edge, URL: "http://" + m.cfg.AdvertiseHTTP, Client: c.api}
}

// awaitInSync waits until all nodes hold the same data, or the time limit passes. The error also
// mentions a node that has exited unexpectedly.
func (c *Cluster) awaitInSync(within time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	_, err := workload.AwaitInSync(ctx, workload.Members(c.nodes()))
	if err == nil {
		err = workload.AwaitEdges(ctx, c.nodes())
	}
	select {
	case what := <-c.died:
		if _, ok := errors.AsType[*workload.Divergence](err); !ok {
			err = errors.Join(errors.New(what), err)
		}
	default:
	}
	return err
}
