package node

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// candidate is what nodes tell each other before one of them belongs to a
// cluster.
type candidate struct {
	Member command.Member `json:"member"`
	// ClusterID is the cluster the node belongs to, or has promised to; empty
	// for none.
	ClusterID string `json:"cluster_id"`
	// Expect is the number of first voters the node waits for; 0 when it forms
	// no cluster, or no longer.
	Expect int `json:"expect"`
	// Met are the node ports of first voters that it has heard of: --join of another may lack them.
	Met []string `json:"met,omitempty"`
}

// formed reports whether the node belongs to a cluster that exists.
func (c candidate) formed() bool { return c.ClusterID != "" && c.Expect == 0 }

// promisedEpoch is the epoch of a node that has promised to belong to a cluster
// that is not known to exist yet.
const promisedEpoch = 0

// promise asks a candidate to be one of the first voters of a cluster.
type promise struct {
	ClusterID string           `json:"cluster_id"`
	Members   []command.Member `json:"members"`
}

// self is this node as a candidate.
func (n *Node) self() candidate {
	id, epoch := n.parts.Identity.Cluster()
	c := candidate{Member: n.cfg.Self, ClusterID: id}
	if (id == "" || epoch == promisedEpoch) && n.raft.LastIndex() == 0 {
		c.Expect = n.cfg.BootstrapExpect
		c.Met = n.firstVoters.list()
	}
	return c
}

// addressBook keeps where first voters are that others speak of.
type addressBook struct {
	mu sync.Mutex
	at map[string]bool // guarded by mu
}

// mostAddresses bounds an addressBook: who says that it is a first voter may be anybody.
const mostAddresses = 16

func (b *addressBook) add(addresses ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.at == nil {
		b.at = map[string]bool{}
	}
	for _, a := range addresses {
		if len(b.at) < mostAddresses {
			b.at[a] = true
		}
	}
}

func (b *addressBook) remove(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.at, address)
}

func (b *addressBook) list() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Sorted(maps.Keys(b.at))
}

// hello answers a candidate with this node's own standing.
func (n *Node) hello(c candidate) candidate {
	n.parts.Transport.Learn(c.Member.ID, c.Member.RaftAddr)
	if c.Expect > 0 {
		n.firstVoters.add(c.Member.RaftAddr)
	}
	return n.self()
}

// initCluster gives a newly formed cluster its identity, or this leader its entry.
func (n *Node) initCluster(ctx context.Context) error {
	n.forming.Lock()
	c := n.forming.init
	n.forming.Unlock()
	if c == nil {
		id, epoch := n.parts.Identity.Cluster()
		c = &command.Init{Cluster: command.Cluster{ID: id, Datacenter: n.cfg.Datacenter, HomeSite: n.cfg.Self.Site, Epoch: max(epoch, 1)}}
	}
	// Changes nothing if the cluster has its identity already.
	if _, err := n.Propose(ctx, c); err != nil {
		return err
	}
	return n.setMember(ctx, n.cfg.Self)
}

// greetTimeout is how long one address of Config.Join may keep the others waiting. The attempt to
// connect goes on after it, so a distant node responds to a later greeting.
const greetTimeout = 2 * time.Second

// greet introduces this node to the node at addr, and returns that node's standing.
func greet(ctx context.Context, t Transport, addr string, me candidate) (candidate, error) {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(t, greetTimeout))
	defer cancel()
	return ask[candidate](ctx, t, addr, methodHello, me)
}

// discover finds a cluster to join, or forms one with the other candidates.
func (n *Node) discover(ctx context.Context) error {
	candidates := map[string]command.Member{n.id: n.cfg.Self}
	promised, _ := n.parts.Identity.Cluster() // what this node or a candidate has promised to belong to
	var problems []string                     // why who is at the addresses given is no help
	me := n.self()
	for i, addr := range slices.Concat(n.cfg.Join, me.Met) {
		given := i < len(n.cfg.Join)
		if addr == n.cfg.Self.RaftAddr || !given && slices.Contains(n.cfg.Join, addr) {
			continue
		}
		they, err := greet(ctx, n.parts.Transport, addr, me)
		if err != nil {
			if permanent(err) {
				return err
			}
			if !given {
				n.firstVoters.remove(addr) // it introduces itself again when it is back
				continue
			}
			problems = append(problems, err.Error())
			continue
		}
		if they.Member.ID == n.id {
			continue
		}
		n.parts.Transport.Learn(they.Member.ID, they.Member.RaftAddr)
		switch {
		case they.formed():
			if err := n.joinAt(ctx, addr); err == nil || permanent(err) {
				return err
			} else {
				problems = append(problems, err.Error())
			}
		case they.Member.Name == n.cfg.Self.Name:
			return command.ErrNameInUse.With("%s runs at %s", they.Member.Name, addr)
		case they.ClusterID != "" && promised != "" && they.ClusterID != promised:
			problems = append(problems, fmt.Sprintf("%s has promised to belong to cluster %s, another of the first voters to %s; empty the data directory of one of them", they.Member.Name, they.ClusterID, promised))
		case n.cfg.BootstrapExpect == 0:
			problems = append(problems, fmt.Sprintf("%s is in no cluster yet", they.Member.Name))
		case they.Expect == 0:
			problems = append(problems, fmt.Sprintf("%s was started without --bootstrap-expect", they.Member.Name))
		case they.Expect != n.cfg.BootstrapExpect:
			problems = append(problems, fmt.Sprintf("%s was started with --bootstrap-expect %d, this node with %d", they.Member.Name, they.Expect, n.cfg.BootstrapExpect))
		case they.Member.Site != n.cfg.Self.Site:
			problems = append(problems, fmt.Sprintf("%s is at site %s, this node at %s", they.Member.Name, they.Member.Site, n.cfg.Self.Site))
		default:
			n.firstVoters.add(they.Met...)
			if other, ok := sameName(candidates, they.Member); ok {
				problems = append(problems, fmt.Sprintf("two first voters are called %s, at %s and %s; give one another --node", other.Name, other.RaftAddr, they.Member.RaftAddr))
				delete(candidates, other.ID)
				continue
			}
			candidates[they.Member.ID] = they.Member
			if they.ClusterID != "" {
				promised = they.ClusterID
			}
		}
	}
	if n.self().Expect > 0 && len(candidates) == n.cfg.BootstrapExpect {
		return n.formCluster(ctx, promised, candidates)
	}
	about := "no cluster found yet"
	if n.cfg.BootstrapExpect > 0 {
		var names []string
		for _, m := range candidates {
			names = append(names, m.Name)
		}
		slices.Sort(names)
		about = fmt.Sprintf("%d of %d first voters have met: %s", len(candidates), n.cfg.BootstrapExpect, strings.Join(names, ", "))
	}
	return errors.New(strings.Join(append([]string{about}, problems...), "; "))
}

// sameName finds another member of the same name.
func sameName(among map[string]command.Member, m command.Member) (command.Member, bool) {
	for _, o := range among {
		if o.Name == m.Name && o.ID != m.ID {
			return o, true
		}
	}
	return command.Member{}, false
}

// formCluster makes a cluster of exactly these first voters. Only the candidate with
// the lowest id does so, and only after each of them, itself first, has promised,
// durably, to belong to it. A candidate promises itself to one cluster at most,
// so two groups of candidates cannot both form one with the same member; and what
// a former that failed half-way has begun is gone on with: id is the cluster that
// any of them has promised to, empty when none has.
func (n *Node) formCluster(ctx context.Context, id string, candidates map[string]command.Member) error {
	members := slices.SortedFunc(maps.Values(candidates), func(a, b command.Member) int { return strings.Compare(a.ID, b.ID) })
	if members[0].ID != n.id {
		return fmt.Errorf("waiting for %s to form the cluster", members[0].Name)
	}
	n.forming.Lock()
	defer n.forming.Unlock()
	if id == "" {
		id = newClusterID()
	}
	if err := n.parts.Identity.SetCluster(id, promisedEpoch); err != nil {
		return err
	}
	p := promise{ClusterID: id, Members: members}
	req := mustEncode(p)
	var servers []raft.Server
	for _, m := range members {
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.ID)})
		if m.ID == n.id {
			continue
		}
		if _, err := n.parts.Transport.Call(ctx, m.ID, methodPromise, req); err != nil {
			return fmt.Errorf("%s did not promise to belong to the cluster: %v", m.Name, err) // not %w: it is never permanent
		}
	}
	n.forming.init = &command.Init{
		Cluster: command.Cluster{ID: p.ClusterID, Datacenter: n.cfg.Datacenter, HomeSite: n.cfg.Self.Site, Epoch: 1},
		Members: members,
	}
	n.log.Info("forming a cluster", "cluster", p.ClusterID, "voters", len(servers))
	if err := n.wait(n.raft.BootstrapCluster(raft.Configuration{Servers: servers})); err != nil {
		return fmt.Errorf("form a cluster: %w", err)
	}
	n.electFirstLeader(ctx)
	return nil
}

// accept makes this node a first voter of the cluster, durably. It may be asked
// for the same promise again, and never gives another one.
func (n *Node) accept(p promise) error {
	n.forming.Lock()
	defer n.forming.Unlock()
	if n.forming.init != nil || n.raft.LastIndex() > 0 || n.raft.GetConfiguration().Index() > 0 {
		id, _ := n.parts.Identity.Cluster()
		return command.ErrWrongCluster.With("%s belongs to cluster %s", n.cfg.Self.Name, id)
	}
	if !slices.ContainsFunc(p.Members, func(m command.Member) bool { return m.ID == n.id }) {
		return command.ErrWrongIdentity.With("%s was not meant", n.cfg.Self.Name)
	}
	for _, m := range p.Members {
		n.parts.Transport.Learn(m.ID, m.RaftAddr)
	}
	return n.parts.Identity.SetCluster(p.ClusterID, promisedEpoch)
}

func newClusterID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// electFirstLeader makes the node that has formed a cluster its first leader: nobody
// else has the configuration yet, and there is nothing to wait for.
func (n *Node) electFirstLeader(ctx context.Context) {
	if err := n.parts.Transport.InjectTimeoutNow(ctx); err != nil {
		n.log.Debug("the first election is left to Raft's timers", "error", err)
	}
}
