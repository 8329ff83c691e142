package membership

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Candidate describes a node in the greetings that nodes exchange while one of them is looking for
// a cluster.
type Candidate struct {
	Member command.Member `json:"member"`
	// ClusterID is the cluster that the node belongs to or has promised to join. It is empty if
	// there is none.
	ClusterID string `json:"cluster_id"`
	// Expect is the number of initial voters that the node is waiting for. It is 0 if the node is
	// not trying to form a cluster.
	Expect int `json:"expect"`
	// Met holds the addresses of the initial voters that the node has heard of. They may be missing
	// from another node's --join list.
	Met []string `json:"met,omitempty"`
}

// formed reports whether the node belongs to a cluster that exists.
func (c Candidate) formed() bool { return c.ClusterID != "" && c.Expect == 0 }

// promisedEpoch is the epoch stored by a node that has promised to join a cluster, until the node
// knows that the cluster exists.
const promisedEpoch = 0

// Promise is the request that asks a candidate to become one of the initial voters of a cluster.
type Promise struct {
	ClusterID string           `json:"cluster_id"`
	Members   []command.Member `json:"members"`
}

// self describes this node as a candidate.
func (jn *Joiner) self() Candidate {
	id, epoch := jn.identity.Cluster()
	c := Candidate{Member: jn.Cfg.Self, ClusterID: id}
	if (id == "" || epoch == promisedEpoch) && jn.cluster.LastIndex() == 0 {
		c.Expect = jn.Cfg.BootstrapExpect
		c.Met = jn.firstVoters.list()
	}
	return c
}

// addressBook holds the addresses of initial voters that this node has learned from other nodes.
type addressBook struct {
	mu sync.Mutex
	at map[string]bool // guarded by mu
}

// maxAddresses limits the size of an addressBook, because any node can claim to be an initial
// voter.
const maxAddresses = 16

func (b *addressBook) add(addresses ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, a := range addresses {
		if len(b.at) < maxAddresses {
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

// Hello records a candidate's greeting, and returns this node's own description.
func (jn *Joiner) Hello(c Candidate) Candidate {
	jn.transport.Learn(c.Member.ID, c.Member.RaftAddr)
	if c.Expect > 0 {
		jn.firstVoters.add(c.Member.RaftAddr)
	}
	return jn.self()
}

// initCluster runs on the leader. It writes the identity of a newly formed cluster to the log, and
// adds or updates the leader's own entry in the members table.
func (jn *Joiner) initCluster(ctx context.Context) error {
	jn.forming.Lock()
	c := jn.forming.init
	jn.forming.Unlock()
	if c == nil {
		id, epoch := jn.identity.Cluster()
		c = &command.Init{Cluster: command.Cluster{ID: id, Datacenter: jn.Cfg.Datacenter, HomeSite: jn.Cfg.Self.Site, Epoch: max(epoch, 1)}}
	}
	// Init has no effect if the cluster already has an identity.
	if _, err := jn.writes.Propose(ctx, c); err != nil {
		return err
	}
	return jn.roster.setMember(ctx, jn.Cfg.Self)
}

// greetTimeout is how long one address in Config.Join may delay a round of greetings. The
// connection attempt continues after the timeout, so a distant node can respond to a later
// greeting.
const greetTimeout = 2 * time.Second

// greet sends this node's description to the node at addr, and returns that node's description.
func greet(ctx context.Context, t core.Caller, addr string, me Candidate) (Candidate, error) {
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(t, greetTimeout))
	defer cancel()
	return core.Ask[Candidate](ctx, t, addr, peerproto.MethodHello, me)
}

// greetInTurn greets the nodes at the addresses. Dead hosts do not delay the others.
func greetInTurn(ctx context.Context, t core.Caller, addresses []string, me Candidate) iter.Seq[netdial.Attempt[Candidate]] {
	return netdial.InTurn(ctx, addresses, netdial.Preference, func(ctx context.Context, addr string) (Candidate, error) { return greet(ctx, t, addr, me) }, nil)
}

// discover finds a cluster to join, or forms one with the other candidates.
func (jn *Joiner) discover(ctx context.Context) error {
	candidates := map[string]command.Member{jn.ID: jn.Cfg.Self}
	promised, _ := jn.identity.Cluster() // the cluster that this node or a candidate has promised to join
	var problems []string                // why the nodes at the configured addresses cannot be used
	me, formed := jn.self(), false

	isGiven := func(addr string) bool { return slices.Contains(jn.Cfg.Join, addr) }
	addresses := slices.Concat(jn.Cfg.Join, slices.DeleteFunc(slices.Clone(me.Met), isGiven))
	for a := range greetInTurn(ctx, jn.transport, slices.DeleteFunc(addresses, func(addr string) bool { return addr == jn.Cfg.Self.RaftAddr }), me) {
		addr, peer, err := a.Address, a.Result, a.Err
		if err != nil {
			if jn.mustExit(err) {
				return err
			}
			if !isGiven(addr) {
				jn.firstVoters.remove(addr) // the node greets this one again when it is back
				continue
			}
			problems = append(problems, err.Error())
			continue
		}
		if peer.Member.ID == jn.ID {
			continue
		}

		jn.transport.Learn(peer.Member.ID, peer.Member.RaftAddr)
		switch {
		case peer.formed():
			formed = true
			if err := jn.joinAt(ctx, addr); err == nil || jn.mustExit(err) {
				return err
			} else {
				problems = append(problems, err.Error())
			}
		case peer.Member.Name == jn.Cfg.Self.Name:
			return command.ErrNameInUse.With("%s is already running at %s", peer.Member.Name, addr)
		case peer.ClusterID != "" && promised != "" && peer.ClusterID != promised:
			problems = append(problems, fmt.Sprintf("%s has agreed to form cluster %s, but another initial voter has agreed to form %s; empty the data directory of one of them",
				peer.Member.Name, peer.ClusterID, promised))
		case jn.Cfg.BootstrapExpect == 0:
			problems = append(problems, fmt.Sprintf("%s is not in a cluster yet", peer.Member.Name))
		case peer.Expect == 0:
			problems = append(problems, fmt.Sprintf("%s was started without --bootstrap-expect", peer.Member.Name))
		case peer.Expect != jn.Cfg.BootstrapExpect:
			problems = append(problems, fmt.Sprintf("%s was started with --bootstrap-expect %d, this node with %d",
				peer.Member.Name, peer.Expect, jn.Cfg.BootstrapExpect))
		case peer.Member.Site != jn.Cfg.Self.Site:
			problems = append(problems, fmt.Sprintf("%s is at site %s, this node at %s", peer.Member.Name, peer.Member.Site, jn.Cfg.Self.Site))
		default:
			jn.firstVoters.add(peer.Met...)
			if other, ok := sameName(candidates, peer.Member); ok {
				problems = append(problems, fmt.Sprintf("two initial voters are named %s, at %s and %s; change --node on one of them",
					other.Name, other.RaftAddr, peer.Member.RaftAddr))
				delete(candidates, other.ID)
				continue
			}
			candidates[peer.Member.ID] = peer.Member
			if peer.ClusterID != "" {
				promised = peer.ClusterID
			}
		}
	}

	// All hosts in Config.Join may have been removed. The leader still calls the member that this node replaces.
	if addr := jn.caller.Load(); addr != nil && !formed && promised == "" && len(jn.Cfg.Join) > 0 {
		ctx, cancel := context.WithTimeout(jn.Ctx, jn.Cfg.Wait) // silent hosts may have used up ctx
		defer cancel()
		err := jn.joinAt(ctx, *addr)
		if err == nil {
			return nil
		}
		problems = append(problems, err.Error())
	}

	if jn.self().Expect > 0 && len(candidates) == jn.Cfg.BootstrapExpect {
		return jn.formCluster(ctx, promised, candidates)
	}

	about := jn.Cfg.Self.Name + " has not found a cluster to join"
	if formed {
		about = jn.Cfg.Self.Name + " cannot join the cluster yet"
	} else if jn.Cfg.BootstrapExpect > 0 {
		var names []string
		for _, m := range candidates {
			names = append(names, m.Name)
		}
		slices.Sort(names)
		about = fmt.Sprintf("the cluster has not formed yet: found %d of %d initial voters (%s)",
			len(candidates), jn.Cfg.BootstrapExpect, strings.Join(names, ", "))
	}
	return errors.New(strings.Join(append([]string{about}, slices.Compact(problems)...), "; "))
}

// sameName returns a member that has the same name as m but a different ID.
func sameName(among map[string]command.Member, m command.Member) (command.Member, bool) {
	for _, o := range among {
		if o.Name == m.Name && o.ID != m.ID {
			return o, true
		}
	}
	return command.Member{}, false
}

// formCluster forms a cluster whose voters are exactly the given candidates. Only the candidate
// with the lowest ID does so, and only after every candidate, starting with itself, has durably
// promised to join. A candidate makes that promise to at most one cluster, so two groups of
// candidates cannot both form a cluster that includes the same member.
//
// id is the cluster that any of the candidates has already promised to join, or "" if none has.
// Reusing it completes an earlier attempt that failed halfway.
func (jn *Joiner) formCluster(ctx context.Context, id string, candidates map[string]command.Member) error {
	if err := jn.checkNoPredecessor(); err != nil {
		return err
	}
	members := slices.SortedFunc(maps.Values(candidates), func(a, b command.Member) int { return strings.Compare(a.ID, b.ID) })
	if members[0].ID != jn.ID {
		return fmt.Errorf("%s has not formed the cluster yet", members[0].Name)
	}
	jn.forming.Lock()
	defer jn.forming.Unlock()
	if id == "" {
		id = newClusterID()
	}
	if err := jn.identity.SetCluster(id, promisedEpoch); err != nil {
		return err
	}
	p := Promise{ClusterID: id, Members: members}
	req := bytesutil.MustJSON(p)
	var servers []raft.Server
	for _, m := range members {
		servers = append(servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.ID)})
		if m.ID == jn.ID {
			continue
		}
		if _, err := jn.transport.Call(ctx, m.ID, peerproto.MethodPromise, req); err != nil {
			return fmt.Errorf("%s did not agree to form the cluster: %v", m.Name, err) // not %w, so that the error never counts as permanent
		}
	}
	jn.forming.at = time.Now()
	jn.forming.init = &command.Init{
		Cluster: command.Cluster{ID: p.ClusterID, Datacenter: jn.Cfg.Datacenter, HomeSite: jn.Cfg.Self.Site, Epoch: 1},
		Members: members,
	}
	jn.Log.Info("forming a cluster", "cluster", p.ClusterID, "voters", len(servers))
	if err := jn.raft.Wait(jn.raft.BootstrapCluster(raft.Configuration{Servers: servers})); err != nil {
		return fmt.Errorf("form a cluster: %w", err)
	}
	jn.electFirstLeader(ctx)
	return nil
}

// Accept durably records this node's promise to be an initial voter of the cluster. It accepts the
// same promise again, but never a promise to a different cluster.
func (jn *Joiner) Accept(p Promise) error {
	jn.forming.Lock()
	defer jn.forming.Unlock()
	if jn.forming.init != nil || jn.cluster.LastIndex() > 0 || jn.cluster.GetConfiguration().Index() > 0 {
		id, _ := jn.identity.Cluster()
		return command.ErrWrongCluster.With("%s belongs to cluster %s", jn.Cfg.Self.Name, id)
	}
	if !slices.ContainsFunc(p.Members, func(m command.Member) bool { return m.ID == jn.ID }) {
		return command.ErrWrongIdentity.With("%s is not one of the initial voters", jn.Cfg.Self.Name)
	}
	if err := jn.checkNoPredecessor(); err != nil {
		return err
	}
	for _, m := range p.Members {
		jn.transport.Learn(m.ID, m.RaftAddr)
	}
	jn.forming.at = time.Now()
	return jn.identity.SetCluster(p.ClusterID, promisedEpoch)
}

func newClusterID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// electFirstLeader starts an election on the node that has just formed a cluster. No other node has
// the configuration yet, so there is no reason to wait for Raft's election timeout.
func (jn *Joiner) electFirstLeader(ctx context.Context) {
	if err := jn.transport.InjectTimeoutNow(ctx); err != nil {
		jn.Log.Debug("cannot start the first election early; waiting for the election timeout", "error", err)
	}
}
