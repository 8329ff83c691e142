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
func (jn *joiner) self() candidate {
	id, epoch := jn.identity.Cluster()
	c := candidate{Member: jn.cfg.Self, ClusterID: id}
	if (id == "" || epoch == promisedEpoch) && jn.cluster.LastIndex() == 0 {
		c.Expect = jn.cfg.BootstrapExpect
		c.Met = jn.firstVoters.list()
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
func (jn *joiner) hello(c candidate) candidate {
	jn.transport.Learn(c.Member.ID, c.Member.RaftAddr)
	if c.Expect > 0 {
		jn.firstVoters.add(c.Member.RaftAddr)
	}
	return jn.self()
}

// initCluster gives a newly formed cluster its identity, or this leader its entry.
func (jn *joiner) initCluster(ctx context.Context) error {
	jn.forming.Lock()
	c := jn.forming.init
	jn.forming.Unlock()
	if c == nil {
		id, epoch := jn.identity.Cluster()
		c = &command.Init{Cluster: command.Cluster{ID: id, Datacenter: jn.cfg.Datacenter, HomeSite: jn.cfg.Self.Site, Epoch: max(epoch, 1)}}
	}
	// Changes nothing if the cluster has its identity already.
	if _, err := jn.writes.Propose(ctx, c); err != nil {
		return err
	}
	return jn.roster.setMember(ctx, jn.cfg.Self)
}

// greetTimeout is how long one address of Config.Join may keep the others waiting. The attempt to
// connect goes on after it, so a distant node responds to a later greeting.
const greetTimeout = 2 * time.Second

// greet introduces this node to the node at addr, and returns that node's standing.
func greet(ctx context.Context, t Caller, addr string, me candidate) (candidate, error) {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(t, greetTimeout))
	defer cancel()
	return ask[candidate](ctx, t, addr, methodHello, me)
}

// discover finds a cluster to join, or forms one with the other candidates.
func (jn *joiner) discover(ctx context.Context) error {
	candidates := map[string]command.Member{jn.id: jn.cfg.Self}
	promised, _ := jn.identity.Cluster() // what this node or a candidate has promised to belong to
	var problems []string                // why who is at the addresses given is no help
	me := jn.self()
	for i, addr := range slices.Concat(jn.cfg.Join, me.Met) {
		given := i < len(jn.cfg.Join)
		if addr == jn.cfg.Self.RaftAddr || !given && slices.Contains(jn.cfg.Join, addr) {
			continue
		}
		they, err := greet(ctx, jn.transport, addr, me)
		if err != nil {
			if permanent(err) {
				return err
			}
			if !given {
				jn.firstVoters.remove(addr) // it introduces itself again when it is back
				continue
			}
			problems = append(problems, err.Error())
			continue
		}
		if they.Member.ID == jn.id {
			continue
		}
		jn.transport.Learn(they.Member.ID, they.Member.RaftAddr)
		switch {
		case they.formed():
			if err := jn.joinAt(ctx, addr); err == nil || permanent(err) {
				return err
			} else {
				problems = append(problems, err.Error())
			}
		case they.Member.Name == jn.cfg.Self.Name:
			return command.ErrNameInUse.With("%s runs at %s", they.Member.Name, addr)
		case they.ClusterID != "" && promised != "" && they.ClusterID != promised:
			problems = append(problems, fmt.Sprintf("%s has promised to belong to cluster %s, another of the first voters to %s; empty the data directory of one of them", they.Member.Name, they.ClusterID, promised))
		case jn.cfg.BootstrapExpect == 0:
			problems = append(problems, fmt.Sprintf("%s is in no cluster yet", they.Member.Name))
		case they.Expect == 0:
			problems = append(problems, fmt.Sprintf("%s was started without --bootstrap-expect", they.Member.Name))
		case they.Expect != jn.cfg.BootstrapExpect:
			problems = append(problems, fmt.Sprintf("%s was started with --bootstrap-expect %d, this node with %d", they.Member.Name, they.Expect, jn.cfg.BootstrapExpect))
		case they.Member.Site != jn.cfg.Self.Site:
			problems = append(problems, fmt.Sprintf("%s is at site %s, this node at %s", they.Member.Name, they.Member.Site, jn.cfg.Self.Site))
		default:
			jn.firstVoters.add(they.Met...)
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
	if jn.self().Expect > 0 && len(candidates) == jn.cfg.BootstrapExpect {
		return jn.formCluster(ctx, promised, candidates)
	}
	about := "no cluster found yet"
	if jn.cfg.BootstrapExpect > 0 {
		var names []string
		for _, m := range candidates {
			names = append(names, m.Name)
		}
		slices.Sort(names)
		about = fmt.Sprintf("%d of %d first voters have met: %s", len(candidates), jn.cfg.BootstrapExpect, strings.Join(names, ", "))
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
func (jn *joiner) formCluster(ctx context.Context, id string, candidates map[string]command.Member) error {
	members := slices.SortedFunc(maps.Values(candidates), func(a, b command.Member) int { return strings.Compare(a.ID, b.ID) })
	if members[0].ID != jn.id {
		return fmt.Errorf("waiting for %s to form the cluster", members[0].Name)
	}
	jn.forming.Lock()
	defer jn.forming.Unlock()
	if id == "" {
		id = newClusterID()
	}
	if err := jn.identity.SetCluster(id, promisedEpoch); err != nil {
		return err
	}
	p := promise{ClusterID: id, Members: members}
	req := mustEncode(p)
	var servers []raft.Server
	for _, m := range members {
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.ID)})
		if m.ID == jn.id {
			continue
		}
		if _, err := jn.transport.Call(ctx, m.ID, methodPromise, req); err != nil {
			return fmt.Errorf("%s did not promise to belong to the cluster: %v", m.Name, err) // not %w: it is never permanent
		}
	}
	jn.forming.init = &command.Init{
		Cluster: command.Cluster{ID: p.ClusterID, Datacenter: jn.cfg.Datacenter, HomeSite: jn.cfg.Self.Site, Epoch: 1},
		Members: members,
	}
	jn.log.Info("forming a cluster", "cluster", p.ClusterID, "voters", len(servers))
	if err := jn.raft.wait(jn.raft.BootstrapCluster(raft.Configuration{Servers: servers})); err != nil {
		return fmt.Errorf("form a cluster: %w", err)
	}
	jn.electFirstLeader(ctx)
	return nil
}

// accept makes this node a first voter of the cluster, durably. It may be asked
// for the same promise again, and never gives another one.
func (jn *joiner) accept(p promise) error {
	jn.forming.Lock()
	defer jn.forming.Unlock()
	if jn.forming.init != nil || jn.cluster.LastIndex() > 0 || jn.cluster.GetConfiguration().Index() > 0 {
		id, _ := jn.identity.Cluster()
		return command.ErrWrongCluster.With("%s belongs to cluster %s", jn.cfg.Self.Name, id)
	}
	if !slices.ContainsFunc(p.Members, func(m command.Member) bool { return m.ID == jn.id }) {
		return command.ErrWrongIdentity.With("%s was not meant", jn.cfg.Self.Name)
	}
	for _, m := range p.Members {
		jn.transport.Learn(m.ID, m.RaftAddr)
	}
	return jn.identity.SetCluster(p.ClusterID, promisedEpoch)
}

func newClusterID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// electFirstLeader makes the node that has formed a cluster its first leader: nobody
// else has the configuration yet, and there is nothing to wait for.
func (jn *joiner) electFirstLeader(ctx context.Context) {
	if err := jn.transport.InjectTimeoutNow(ctx); err != nil {
		jn.log.Debug("the first election is left to Raft's timers", "error", err)
	}
}
