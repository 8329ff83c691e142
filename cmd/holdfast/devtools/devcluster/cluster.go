package devcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// Timeouts and polling intervals.
const (
	// readyWait is how long AwaitReady waits for all nodes.
	readyWait = 30 * time.Second
	// pollPeriod is the time between two status requests to a node, and pollTimeout is the timeout
	// of each.
	pollPeriod  = 250 * time.Millisecond
	pollTimeout = time.Second
	// stopWait is how long nodes have to stop before they are killed. It applies once to all
	// followers and learners together, and then again to the leader.
	stopWait = 10 * time.Second
	// upWait is how long StartNode waits for the node to respond.
	upWait = 15 * time.Second
)

// Cluster supervises the node processes. It starts them, reports their events, executes actions
// such as Cut and Kill, which can also arrive on its control socket, and stops them. It never
// restarts a node by itself, so that the user can see the effect of an exit.
//
// A Cluster runs one goroutine per node to poll it, one per process to wait for it, the goroutines
// of the control server, and the spawner.
type Cluster struct {
	cfg     Config
	nodes   []Node
	claim   *os.File // the locked file that reserves the directory
	control *socketServer
	spawn   *spawner
	clients map[string]*client.Client // by node name

	ctx     context.Context // cancelled when Close begins, so that actions stop waiting
	cancel  context.CancelFunc
	polling sync.WaitGroup
	token   string // the management token; empty without ACLs

	// actions is held during each action, such as Cut or Kill, and during the shutdown, so that
	// they do not overlap. It must be locked before mu.
	actions sync.Mutex

	mu       sync.Mutex // guards the fields below, and calls of cfg.OnEvent
	procs    map[string]*process
	killed   map[string]bool // nodes that were stopped by Kill
	cut      map[string]bool // by site name
	watch    *watcher
	stopping bool
	// failed receives a description of the first process that exits before all nodes are ready.
	failed  chan string
	started bool // AwaitReady has returned
}

// Open reserves the cluster's directory, and starts serving the control socket in it. It starts no
// nodes.
func Open(cfg Config) (*Cluster, error) {
	if cfg.Edges < 0 || cfg.Edges > MaxEdges {
		return nil, problem.New(fmt.Sprintf("use 0 to %d", MaxEdges), "--edges %d is out of range", cfg.Edges)
	}

	dir, err := absDir(cfg.Dir)
	if err != nil {
		return nil, err
	}
	cfg.Dir = dir
	claim, err := cfg.claimDir()
	if err != nil {
		return nil, err
	}

	if cfg.TLS {
		err = cfg.prepareTLS()
	}
	token := ""
	if err == nil && cfg.ACL {
		token, err = cfg.prepareToken()
	}
	if err != nil {
		_ = claim.Close()
		return nil, err
	}

	c := &Cluster{
		token: token, cfg: cfg, nodes: cfg.Nodes(), claim: claim,
		clients: map[string]*client.Client{},
		procs:   map[string]*process{}, killed: map[string]bool{},
		cut:    map[string]bool{},
		failed: make(chan string, 1),
	}
	c.watch = newWatcher(c.nodes, c.announceLocked)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.spawn = newSpawner()

	for _, n := range c.nodes {
		toNode, err := client.New(client.Config{Addresses: []string{n.HTTP}, Token: token, Timeout: pollTimeout})
		if err != nil {
			c.release()
			return nil, err
		}
		c.clients[n.Name] = toNode
	}

	if c.control, err = listen(controlSocket(dir), "--dir"); err != nil {
		c.release()
		return nil, err
	}
	c.control.serve(c.respond)
	return c, nil
}

// release frees everything that Open has acquired, except the control socket.
func (c *Cluster) release() {
	c.cancel()
	c.spawn.close()
	for _, toNode := range c.clients {
		toNode.Close()
	}
	_ = c.claim.Close()
}

// Close stops all nodes and releases the directory.
func (c *Cluster) Close() error {
	c.cancel()
	err := c.stop()
	c.polling.Wait()
	_ = c.control.Close() // a socket that is left behind is replaced at the next start
	c.release()
	return err
}

// Dir returns the absolute path of the cluster's directory.
func (c *Cluster) Dir() string { return c.cfg.Dir }

// TokenFile returns the path of the file with the management token's secret, or "" without ACLs.
func (c *Cluster) TokenFile() string {
	if !c.cfg.ACL {
		return ""
	}
	return c.cfg.TokenFile()
}

// CAFile returns the path of the file with the CA of the nodes' certificates, or "" without TLS.
func (c *Cluster) CAFile() string {
	if !c.cfg.TLS {
		return ""
	}
	return c.cfg.CAFile()
}

// Start starts all nodes with empty log files. The edges start in the background, once the members
// have a leader. If Start fails, some nodes may be running, and Close stops them.
func (c *Cluster) Start() error {
	c.actions.Lock()
	defer c.actions.Unlock()
	for _, n := range c.nodes {
		log := c.cfg.log(n)
		if err := os.Remove(log); err != nil && !errors.Is(err, os.ErrNotExist) {
			return problem.File(log, err)
		}
		if n.Role == command.RoleEdge {
			continue
		}
		if err := c.start(n); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		c.polling.Go(func() { c.poll(n) })
	}
	if c.token != "" {
		c.polling.Go(func() { c.bootstrapACL(c.nodes[0]) })
	}
	if c.cfg.Edges > 0 {
		c.polling.Go(c.startEdges)
	}
	return nil
}

// start starts the process of n. The caller must hold c.actions.
func (c *Cluster) start(n Node) error {
	c.mu.Lock()
	tokens := c.cutTokens()
	c.mu.Unlock()
	if err := c.writeInitialCut(n, tokens); err != nil {
		return err
	}
	p, err := c.spawn.spawn(c.cfg.Binary, c.cfg.AgentArgs(n), c.cfg.Env, c.cfg.log(n), func(p *process) { c.exited(n, p) })
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.procs[n.Name] = p
	return nil
}

// exited records that the process of n has exited.
func (c *Cluster) exited(n Node, p *process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping {
		return
	}
	c.watch.exited(n.Name, time.Now())
	if !c.started && !c.killed[n.Name] {
		wake.TrySend(c.failed, fmt.Sprintf("%s %s", n.Name, p.describeExit()))
		return
	}
	c.announceLocked("%s (pid %d) %s; restart it with holdfast dev start %s", n.Name, p.pid, p.describeExit(), n.Name)
}

// AwaitReady waits until all nodes are ready and have found a leader, or until ctx is cancelled. It
// gives up after readyWait, and the slice unready then holds one error for each node that is not
// ready. err is non-nil if a node exits.
func (c *Cluster) AwaitReady(ctx context.Context) (unready []error, err error) {
	defer func() {
		c.mu.Lock()
		c.started = true
		c.mu.Unlock()
	}()
	late := time.After(readyWait)
	tick := time.NewTicker(pollPeriod)
	defer tick.Stop()
	for {
		unready = nil
		for _, n := range c.nodes {
			if err := c.clients[n.Name].Ready(ctx); err != nil {
				unready = append(unready, fmt.Errorf("%s is not ready: %w", n.Name, err))
			}
		}
		if len(unready) == 0 && c.allReady() {
			return nil, nil
		}
		select {
		case how := <-c.failed:
			if strings.Contains(how, "; ") { // the node's message already has a remedy
				return nil, errors.New(how)
			}
			return nil, problem.New("see the logs in "+c.cfg.Dir, "%s", how)
		case <-late:
			return unready, nil
		case <-ctx.Done():
			return nil, nil
		case <-tick.C:
		}
	}
}

func (c *Cluster) allReady() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.watch.allReady()
}

// poll requests the status of n periodically until Close, and reports changes.
func (c *Cluster) poll(n Node) {
	retry.Every(c.ctx, pollPeriod, func() {
		c.mu.Lock()
		p := c.procs[n.Name]
		c.mu.Unlock()
		if p == nil || !p.running() {
			return
		}
		status, _, err := c.clients[n.Name].ReplicaStatus(c.ctx)
		if c.ctx.Err() != nil {
			return
		}
		c.mu.Lock()
		if c.procs[n.Name] == p && p.running() && !c.stopping {
			c.watch.observe(n.Name, observation{err: err, status: status}, time.Now())
		}
		c.mu.Unlock()
	})
}

// handleRequest executes a request from the control socket.
func (c *Cluster) handleRequest(r request) (response reply, err error) {
	switch r.Do {
	case "status":
		response.Nodes = c.Nodes()
	case "cut":
		response.Text, err = c.Cut(r.What)
	case "heal":
		response.Text, err = c.Heal(r.What)
	case "kill":
		response.Text, err = c.Kill(r.What)
	case "start":
		response.Text, err = c.StartNode(r.What)
	default:
		err = problem.New("use the same version of holdfast in both terminals", "the dev cluster does not support %q", r.Do)
	}
	return response, err
}

// beginAction locks c.actions, which the caller must unlock. If the cluster is stopping, it returns
// an error and does not hold the lock.
func (c *Cluster) beginAction() error {
	c.actions.Lock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping {
		c.actions.Unlock()
		return problem.New("start it again with holdfast dev", "the dev cluster is stopping")
	}
	return nil
}

// Cut isolates a site from the others by silently dropping all traffic between them. Like all
// actions, it returns a sentence that describes what it did.
func (c *Cluster) Cut(site string) (string, error) { return c.setCut(site, true) }

// Heal undoes Cut.
func (c *Cluster) Heal(site string) (string, error) { return c.setCut(site, false) }

func (c *Cluster) setCut(site string, cut bool) (string, error) {
	if err := c.beginAction(); err != nil {
		return "", err
	}
	defer c.actions.Unlock()
	var sites []string
	for _, n := range c.nodes {
		if !slices.Contains(sites, n.Site) {
			sites = append(sites, n.Site)
		}
	}
	if !slices.Contains(sites, site) {
		return "", problem.New("use one of "+strings.Join(sites, ", "), "there is no site %q", site)
	}
	c.mu.Lock()
	was := c.cut[site]
	c.cut[site] = cut
	tokens := c.cutTokens()
	procs := maps.Clone(c.procs)
	c.mu.Unlock()

	var failed []string
	for _, n := range c.nodes {
		if err := c.writeInitialCut(n, tokens); err != nil {
			return "", err
		}
		if err := c.updateSwitch(n, procs[n.Name], tokens); err != nil {
			failed = append(failed, fmt.Sprintf("%s (%v)", n.Name, err))
		}
	}
	if len(failed) > 0 {
		return "", problem.New("try again, or kill and restart the node", "cannot apply the change to every node: %s", strings.Join(failed, ", "))
	}
	text := fmt.Sprintf("%s is cut off from the other sites", site)
	switch {
	case cut && was:
		text = fmt.Sprintf("%s is already cut off", site)
	case !cut && was:
		text = fmt.Sprintf("%s is reconnected", site)
	case !cut:
		text = fmt.Sprintf("%s was not cut off", site)
	}
	if cut != was {
		c.announce("%s", text)
	}
	return text, nil
}

// updateSwitch sets the fault switch of a running node. It retries for a while, because a node that
// has just started may not be listening yet.
func (c *Cluster) updateSwitch(n Node, p *process, tokens []string) error {
	deadline := time.Now().Add(5 * time.Second)
	for {
		if p == nil || !p.running() {
			return nil
		}
		if err := c.ctx.Err(); err != nil {
			return err
		}
		err := setFaultSwitch(c.cfg.faultSocket(n), tokens)
		if err == nil || time.Now().After(deadline) {
			return err
		}
		select {
		case <-p.done:
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// cutTokens returns the sites that are cut off and the firewall, in the form that fault switches
// take. The caller must hold c.mu.
func (c *Cluster) cutTokens() []string {
	tokens := []string{}
	if c.cfg.Edges > 0 {
		tokens = append(tokens, "firewall:"+FirewalledSite)
	}
	for site, cut := range c.cut {
		if cut {
			tokens = append(tokens, site)
		}
	}
	slices.Sort(tokens)
	return tokens
}

// writeInitialCut writes the fault switch setting for the next start of n. The caller must hold
// c.actions.
func (c *Cluster) writeInitialCut(n Node, tokens []string) error {
	b, err := json.Marshal(switchRequest{Cut: tokens})
	if err != nil {
		return err
	}
	path := initialCut(c.cfg.faultSocket(n))
	next := path + ".next"
	if err := os.WriteFile(next, b, 0o644); err != nil {
		return problem.File(next, err)
	}
	if err := os.Rename(next, path); err != nil {
		return problem.File(path, err)
	}
	return nil
}

func (c *Cluster) find(name string) (Node, *process, error) {
	var names []string
	for _, n := range c.nodes {
		if n.Name == name {
			c.mu.Lock()
			defer c.mu.Unlock()
			return n, c.procs[name], nil
		}
		names = append(names, n.Name)
	}
	return Node{}, nil, problem.New("use one of "+strings.Join(names, ", "), "there is no node %q", name)
}

// Kill sends SIGKILL to a node's process, and waits for it to exit.
func (c *Cluster) Kill(name string) (string, error) {
	if err := c.beginAction(); err != nil {
		return "", err
	}
	defer c.actions.Unlock()
	n, p, err := c.find(name)
	if err != nil {
		return "", err
	}
	if p == nil || !p.running() {
		return "", problem.New("start it with holdfast dev start "+n.Name, "%s is not running", n.Name)
	}
	c.mu.Lock()
	c.killed[n.Name] = true
	c.mu.Unlock()
	if err := p.signal(syscall.SIGKILL); err != nil {
		return "", fmt.Errorf("kill %s (pid %d): %w", n.Name, p.pid, err)
	}
	<-p.done
	return fmt.Sprintf("%s (pid %d) was killed", n.Name, p.pid), nil
}

// StartNode restarts a node that has exited, with its existing data, and returns once the node
// responds.
func (c *Cluster) StartNode(name string) (string, error) {
	if err := c.beginAction(); err != nil {
		return "", err
	}
	defer c.actions.Unlock()
	n, p, err := c.find(name)
	if err != nil {
		return "", err
	}
	if p != nil && p.running() {
		return "", problem.New("kill it first with holdfast dev kill "+n.Name, "%s is already running (pid %d)", n.Name, p.pid)
	}
	if err := c.start(n); err != nil {
		return "", err
	}
	_, p, err = c.find(name)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(c.ctx, upWait)
	defer cancel()
	for {
		// Any response means that the node is up, even "not ready".
		if err := c.clients[n.Name].Ready(ctx); err == nil || (ctx.Err() == nil && !errors.As(err, new(*client.UnreachableError))) {
			text := fmt.Sprintf("%s is running again (pid %d)", n.Name, p.pid)
			c.announce("%s", text)
			return text, nil
		}
		select {
		case <-p.done:
			return "", problem.New("see "+c.cfg.log(n), "%s %s", n.Name, p.describeExit())
		case <-ctx.Done():
			return "", problem.New("see "+c.cfg.log(n), "%s (pid %d) is running but has not responded after %v", n.Name, p.pid, upWait)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// stop stops all processes. It stops the leader last, so that the shutdown causes no election. A
// process that is still running after stopWait is killed.
func (c *Cluster) stop() error {
	c.actions.Lock()
	defer c.actions.Unlock()
	c.mu.Lock()
	c.stopping = true
	leader := c.procs[c.watch.leader]
	var others []*process
	for _, p := range c.procs {
		if p != leader && p.running() {
			others = append(others, p)
		}
	}
	c.mu.Unlock()

	var errs []error
	end := func(ps []*process) {
		grace, cancel := context.WithTimeout(context.Background(), stopWait)
		defer cancel()
		for _, p := range ps {
			if err := p.signal(syscall.SIGTERM); err != nil {
				errs = append(errs, err)
			}
		}
		for _, p := range ps {
			select {
			case <-p.done:
			case <-grace.Done():
				if err := p.signal(syscall.SIGKILL); err != nil {
					errs = append(errs, err)
					continue
				}
				<-p.done
			}
			_ = p.stdin.Close()
		}
	}
	end(others)
	if leader != nil {
		end([]*process{leader})
	}
	return errors.Join(errs...)
}

// Nodes returns the current state of each node.
func (c *Cluster) Nodes() []NodeState {
	c.mu.Lock()
	defer c.mu.Unlock()
	var nodes []NodeState
	for _, n := range c.nodes {
		v := NodeState{
			Name: n.Name, Site: n.Site, Role: n.Role, URL: "http://" + n.HTTP, HTTP: n.HTTP, Raft: n.Raft,
			Cut: c.cut[n.Site], Log: c.cfg.log(n), State: "not started",
		}
		if p := c.procs[n.Name]; p != nil {
			if p.running() {
				v.PID, v.State, v.Upstream = p.pid, c.watch.state(n.Name), upstreamOf(c.watch.nodes[n.Name].status)
			} else {
				v.State = strings.TrimPrefix(p.describeExit(), "was ")
			}
		}
		if v.Role == command.RoleVoter && v.State == command.ReplicaCaughtUp {
			v.State = "follower"
		}
		nodes = append(nodes, v)
	}
	return nodes
}

// announce reports an event to cfg.OnEvent.
func (c *Cluster) announce(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.announceLocked(format, args...)
}

func (c *Cluster) announceLocked(format string, args ...any) {
	c.cfg.OnEvent(fmt.Sprintf(format, args...))
}
