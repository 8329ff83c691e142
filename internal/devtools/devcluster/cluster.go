package devcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// How patient a cluster is.
const (
	// readyWait is how long AwaitReady waits for all nodes.
	readyWait = 30 * time.Second
	// lookEvery is the time between two looks at a node, lookTimeout how long
	// one may take.
	lookEvery   = 250 * time.Millisecond
	lookTimeout = time.Second
	// stopWait is how long nodes may take to stop before they are killed: the
	// leader, and before it all others together.
	stopWait = 10 * time.Second
	// upWait is how long an order to start a node waits until it listens.
	upWait = 15 * time.Second
)

// Cluster runs five nodes. It starts them, reports what becomes of them, does what it is told,
// also at its control socket, and stops them. It restarts nothing by itself: a node that ended is
// something to see.
//
// Its goroutines: one per node that looks at it; one per process that waits for it; those of the
// control server; the spawner.
type Cluster struct {
	cfg     Config
	nodes   []Node
	claim   *os.File // the locked file that makes the directory ours
	control *controlServer
	spawn   *spawner
	clients map[string]*client.Client // by node

	ctx     context.Context // ends when Close begins: orders give up waiting
	cancel  context.CancelFunc
	looking sync.WaitGroup
	token   string // that may do everything; empty without access control

	// orders lets one order, or the shutdown, run at a time. It is taken
	// before mu.
	orders sync.Mutex

	mu       sync.Mutex // guards all below, and the calls of cfg.News
	procs    map[string]*process
	ordered  map[string]bool // nodes whose process was killed by an order
	cut      map[string]bool // sites
	watch    *watcher
	stopping bool
	// failed gets the first process that ends before all were ready.
	failed  chan string
	started bool // all were ready, or the wait for that is over
}

// Open takes the directory for a cluster, and listens for orders there. No node runs yet.
func Open(cfg Config) (*Cluster, error) {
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
		if err := cfg.prepareTLS(); err != nil {
			_ = claim.Close()
			return nil, err
		}
	}
	token := ""
	if cfg.ACL {
		if token, err = cfg.prepareToken(); err != nil {
			_ = claim.Close()
			return nil, err
		}
	}
	c := &Cluster{
		token: token, cfg: cfg, nodes: cfg.Nodes(), claim: claim,
		clients: map[string]*client.Client{},
		procs:   map[string]*process{}, ordered: map[string]bool{},
		cut:    map[string]bool{},
		failed: make(chan string, 1),
	}
	c.watch = newWatcher(c.nodes, c.newsLocked)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.spawn = newSpawner()
	for _, n := range c.nodes {
		toNode, err := client.New(client.Config{Addresses: []string{n.HTTP}, Token: token, Timeout: lookTimeout})
		if err != nil {
			c.release()
			return nil, err
		}
		c.clients[n.Name] = toNode
	}
	if c.control, err = serveControl(controlSocket(dir), c.handleRequest); err != nil {
		c.release()
		return nil, err
	}
	return c, nil
}

// release gives back what Open has taken, but for the control socket.
func (c *Cluster) release() {
	c.cancel()
	c.spawn.close()
	for _, toNode := range c.clients {
		toNode.Close()
	}
	_ = c.claim.Close()
}

// Close stops all nodes, and gives the directory back.
func (c *Cluster) Close() error {
	c.cancel()
	err := c.stop()
	c.looking.Wait()
	c.control.close()
	c.release()
	return err
}

// Dir is the absolute path of the cluster's directory.
func (c *Cluster) Dir() string { return c.cfg.Dir }

// TokenFile has the secret of a token that may do everything; empty without access control.
func (c *Cluster) TokenFile() string {
	if !c.cfg.ACL {
		return ""
	}
	return c.cfg.TokenFile()
}

// AuthorityFile has the authority of the nodes' certificates; empty without TLS.
func (c *Cluster) AuthorityFile() string {
	if !c.cfg.TLS {
		return ""
	}
	return c.cfg.AuthorityFile()
}

// Start starts all nodes, with new logs. Some may run when it fails: Close stops them.
func (c *Cluster) Start() error {
	c.orders.Lock()
	defer c.orders.Unlock()
	for _, n := range c.nodes {
		log := c.cfg.log(n)
		if err := os.Remove(log); err != nil && !errors.Is(err, os.ErrNotExist) {
			return problem.File(log, err)
		}
		if err := c.start(n); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		c.looking.Go(func() { c.look(n) })
	}
	if c.token != "" {
		c.looking.Go(func() { c.makeToken(c.nodes[0]) })
	}
	return nil
}

// start runs the process of n. orders is held.
func (c *Cluster) start(n Node) error {
	c.mu.Lock()
	tokens := c.cutTokens()
	c.mu.Unlock()
	if err := c.writeInitialCut(n, tokens); err != nil {
		return err
	}
	p, err := c.spawn.spawn(c.cfg.Binary, c.cfg.AgentArgs(n), c.cfg.Env, c.cfg.log(n), func(p *process) { c.ended(n, p) })
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.procs[n.Name] = p
	return nil
}

// ended takes note of the end of a process.
func (c *Cluster) ended(n Node, p *process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping {
		return
	}
	c.watch.ended(n.Name, time.Now())
	if !c.started && !c.ordered[n.Name] {
		select {
		case c.failed <- fmt.Sprintf("%s %s", n.Name, p.end()):
		default:
		}
		return
	}
	c.newsLocked("%s (pid %d) %s; holdfast dev start %s brings it back", n.Name, p.pid, p.end(), n.Name)
}

// AwaitReady returns when all nodes may serve and have found a leader, or when ctx ends. If that
// takes too long, it returns an error for each node that is not ready. If a node has ended, it fails.
func (c *Cluster) AwaitReady(ctx context.Context) (unready []error, err error) {
	defer func() {
		c.mu.Lock()
		c.started = true
		c.mu.Unlock()
	}()
	late := time.After(readyWait)
	tick := time.NewTicker(lookEvery)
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
			if strings.Contains(how, "; ") { // it named a remedy itself
				return nil, errors.New(how)
			}
			return nil, problem.Refuse("see the logs in "+c.cfg.Dir, "%s", how)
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

// look looks at n until Close, and reports what is new.
func (c *Cluster) look(n Node) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-tick.C:
		}
		c.mu.Lock()
		p := c.procs[n.Name]
		c.mu.Unlock()
		if p == nil || !p.running() {
			continue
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
	}
}

// handleRequest does what a request of the control socket says.
func (c *Cluster) handleRequest(r request) (answer reply, err error) {
	switch r.Do {
	case "status":
		answer.Nodes = c.Nodes()
	case "cut":
		answer.Text, err = c.Cut(r.What)
	case "heal":
		answer.Text, err = c.Heal(r.What)
	case "kill":
		answer.Text, err = c.Kill(r.What)
	case "start":
		answer.Text, err = c.StartNode(r.What)
	default:
		err = problem.Refuse("use the same version of holdfast for both", "the dev cluster does not know %q", r.Do)
	}
	return answer, err
}

// beginOrder takes orders for an order, which gives it back. A cluster that stops takes none.
func (c *Cluster) beginOrder() error {
	c.orders.Lock()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopping {
		c.orders.Unlock()
		return problem.Refuse("start it again with holdfast dev", "the dev cluster is stopping")
	}
	return nil
}

// Cut cuts a site off from the others: all traffic between them stops, silently. Like all orders
// it returns a sentence that says what was done.
func (c *Cluster) Cut(site string) (string, error) { return c.setCut(site, true) }

// Heal undoes Cut.
func (c *Cluster) Heal(site string) (string, error) { return c.setCut(site, false) }

func (c *Cluster) setCut(site string, cut bool) (string, error) {
	if err := c.beginOrder(); err != nil {
		return "", err
	}
	defer c.orders.Unlock()
	var sites []string
	for _, n := range c.nodes {
		if !slices.Contains(sites, n.Site) {
			sites = append(sites, n.Site)
		}
	}
	if !slices.Contains(sites, site) {
		return "", problem.Refuse("give one of "+strings.Join(sites, ", "), "there is no site %q", site)
	}
	c.mu.Lock()
	was := c.cut[site]
	c.cut[site] = cut
	tokens := c.cutTokens()
	procs := map[string]*process{}
	for name, p := range c.procs {
		procs[name] = p
	}
	c.mu.Unlock()

	var untold []string
	for _, n := range c.nodes {
		if err := c.writeInitialCut(n, tokens); err != nil {
			return "", err
		}
		if err := c.tellSwitch(n, procs[n.Name], tokens); err != nil {
			untold = append(untold, fmt.Sprintf("%s (%v)", n.Name, err))
		}
	}
	if len(untold) > 0 {
		return "", problem.Refuse("repeat it, or kill and start the node", "not every node could be told: %s", strings.Join(untold, ", "))
	}
	text := fmt.Sprintf("%s is cut off from the other sites", site)
	switch {
	case cut && was:
		text = fmt.Sprintf("%s was cut off already", site)
	case !cut && was:
		text = fmt.Sprintf("%s can be reached again", site)
	case !cut:
		text = fmt.Sprintf("%s was not cut off", site)
	}
	if cut != was {
		c.news("%s", text)
	}
	return text, nil
}

// tellSwitch sets the fault switch of a node that runs. One that has just been
// started may not listen yet.
func (c *Cluster) tellSwitch(n Node, p *process, tokens []string) error {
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

// cutTokens is the order all fault switches are given. mu is held.
func (c *Cluster) cutTokens() []string {
	tokens := []string{}
	for site, cut := range c.cut {
		if cut {
			tokens = append(tokens, site)
		}
	}
	slices.Sort(tokens)
	return tokens
}

// writeInitialCut writes what n is cut off from at its next start. orders is held.
func (c *Cluster) writeInitialCut(n Node, tokens []string) error {
	b, err := json.Marshal(switchOrder{Cut: tokens})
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
	return Node{}, nil, problem.Refuse("give one of "+strings.Join(names, ", "), "there is no node %q", name)
}

// Kill ends a node's process at once (SIGKILL).
func (c *Cluster) Kill(name string) (string, error) {
	if err := c.beginOrder(); err != nil {
		return "", err
	}
	defer c.orders.Unlock()
	n, p, err := c.find(name)
	if err != nil {
		return "", err
	}
	if p == nil || !p.running() {
		return "", problem.Refuse("start it with holdfast dev start "+n.Name, "%s does not run", n.Name)
	}
	c.mu.Lock()
	c.ordered[n.Name] = true
	c.mu.Unlock()
	if err := p.signal(syscall.SIGKILL); err != nil {
		return "", fmt.Errorf("kill %s (pid %d): %w", n.Name, p.pid, err)
	}
	<-p.done
	return fmt.Sprintf("%s (pid %d) is killed", n.Name, p.pid), nil
}

// StartNode starts a node that has ended, with the data it had, and returns once it answers.
func (c *Cluster) StartNode(name string) (string, error) {
	if err := c.beginOrder(); err != nil {
		return "", err
	}
	defer c.orders.Unlock()
	n, p, err := c.find(name)
	if err != nil {
		return "", err
	}
	if p != nil && p.running() {
		return "", problem.Refuse("kill it first with holdfast dev kill "+n.Name, "%s runs already (pid %d)", n.Name, p.pid)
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
		// It is up when it answers, also if the answer is that it is not ready.
		var nowhere *client.UnreachableError
		if err := c.clients[n.Name].Ready(ctx); err == nil || (ctx.Err() == nil && !errors.As(err, &nowhere)) {
			text := fmt.Sprintf("%s runs again (pid %d)", n.Name, p.pid)
			c.news("%s", text)
			return text, nil
		}
		select {
		case <-p.done:
			return "", problem.Refuse("see "+c.cfg.log(n), "%s %s", n.Name, p.end())
		case <-ctx.Done():
			return "", problem.Refuse("see "+c.cfg.log(n), "%s (pid %d) runs but does not answer after %v", n.Name, p.pid, upWait)
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// stop ends all processes: learners and followers first, the leader last, so
// that no election is held on the way down. What is left after stopWait is
// killed.
func (c *Cluster) stop() error {
	c.orders.Lock()
	defer c.orders.Unlock()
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
		patience, cancel := context.WithTimeout(context.Background(), stopWait)
		defer cancel()
		for _, p := range ps {
			if err := p.signal(syscall.SIGTERM); err != nil {
				errs = append(errs, err)
			}
		}
		for _, p := range ps {
			select {
			case <-p.done:
			case <-patience.Done():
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

// Nodes lists the nodes and what has become of them.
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
				v.PID, v.State = p.pid, c.watch.state(n.Name)
			} else {
				v.State = strings.TrimPrefix(p.end(), "was ")
			}
		}
		if v.Role == command.RoleVoter && v.State == "level" {
			v.State = "follower"
		}
		nodes = append(nodes, v)
	}
	return nodes
}

// news tells what has happened to the nodes.
func (c *Cluster) news(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newsLocked(format, args...)
}

func (c *Cluster) newsLocked(format string, args ...any) { c.cfg.News(fmt.Sprintf(format, args...)) }
