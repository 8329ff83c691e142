package edge

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/transport"
)

const (
	// dialStagger is how long an edge waits for one member before it also dials the next. If no member has
	// even accepted a connection, the edge dials all others, because they may be down too.
	dialStagger = 500 * time.Millisecond
	// settleAfter is how long an edge that has a usable link waits for a better one.
	settleAfter = 1500 * time.Millisecond
)

// The ranks of upstreams, from the worst to the best.
const (
	rankAvoided = iota
	rankStale
	rankLeader
	rankGood
)

func rankOf(r protocol.Route) int {
	switch {
	case !r.Fresh:
		return rankStale
	case r.Leads:
		return rankLeader
	}
	return rankGood
}

// rankOfWelcome returns the rank of a node that the edge does not follow yet.
func rankOfWelcome(w *protocol.Welcome) int {
	if w.Backfilling {
		return rankStale
	}
	return rankOf(w.Route)
}

// KnownCluster describes the cluster that a node followed before it lost its replica.
type KnownCluster struct {
	ID        string   `json:"cluster"`
	Epoch     uint64   `json:"epoch"`
	Addresses []string `json:"addresses"`
}

// known returns Config.Known, or nothing if the replica lists the members.
func (f *finder) known() KnownCluster {
	if len(f.edge.cluster().Members) > 0 {
		return KnownCluster{}
	}
	return f.edge.cfg.Known
}

// helloTo returns the handshake for an address. An edge without a replica joins any cluster that Config.Join
// names, but not one that has taken over a stored address.
func (f *finder) helloTo(address string) command.Hello {
	hello := f.edge.hello()
	if known := f.known(); !f.isListed(address) && slices.Contains(known.Addresses, address) {
		hello.ClusterID = known.ID
	}
	for _, m := range f.edge.cluster().Members {
		if m.RaftAddr == address {
			hello.Expects = m.ID
		}
	}
	return hello
}

// isListed reports whether Config.Join has an address.
func (f *finder) isListed(address string) bool { return slices.Contains(f.edge.cfg.Join, address) }

// mayVote reports whether an address is that of a voter or a spare.
func (f *finder) mayVote(address string) bool {
	return slices.ContainsFunc(f.edge.cluster().Members, func(m command.Member) bool { return m.RaftAddr == address && m.Role.MayVote() })
}

// candidates returns the addresses at which to look for an upstream outside the site, in the order
// in which to try them. The first are those of Config.Join, followed by the voters. The learners come
// last, because one of them is of use only if its site has been promoted.
func (f *finder) candidates() (addresses []string) {
	groups := [3][]string{slices.Clone(f.edge.cfg.Join), slices.DeleteFunc(slices.Clone(f.known().Addresses), f.isListed)}
	for _, m := range f.edge.cluster().Members {
		if !slices.Contains(groups[0], m.RaftAddr) {
			i := 2
			if m.Role.MayVote() {
				i = 1
			}
			groups[i] = append(groups[i], m.RaftAddr)
		}
	}
	for _, group := range groups {
		rand.Shuffle(len(group), func(i, j int) { group[i], group[j] = group[j], group[i] })
		addresses = append(addresses, group...)
	}
	return slices.DeleteFunc(addresses, func(a string) bool { return a == f.edge.cfg.Self.Address })
}

// attempt is the outcome of dialing one address.
type attempt struct {
	address string
	link    *uplink
	err     error
}

// dialMembers returns the best upstream among the given addresses. It stops at the first good one, so
// it usually opens a single connection. netdial.InTurn would dial every member whenever the first
// handshake is slow, which is normal on the link of an edge.
func (f *finder) dialMembers(ctx context.Context, waiting []string) (best *uplink, err error) {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	attempts, running := make(chan attempt, len(waiting)), 0
	defer func() {
		for cancel(); running > 0; running-- {
			(<-attempts).link.close()
		}
	}()

	var failures []attempt
	var settle <-chan time.Time
	var accepted atomic.Int32 // the running attempts that have a connection
	silent := false           // a dialStagger has ended without one
	for bestRank := -1; bestRank < rankGood && len(waiting)+running > 0; {
		next := time.After(dialStagger)
		switch {
		case len(waiting) > 0:
			batch := 1
			if silent {
				batch, next = len(waiting), time.After(dialStagger/2)
			}
			for _, address := range waiting[:batch] {
				go func() { attempts <- f.dialMember(ctx, address, &accepted) }()
			}
			waiting, running = waiting[batch:], running+batch
		case bestRank == rankLeader && silent && accepted.Load() == 0:
			return best, nil
		case best != nil && settle == nil:
			settle = time.After(settleAfter)
		}

		select {
		case a := <-attempts:
			running--
			rank := f.rank(a)
			if a.err != nil {
				failures = append(failures, a)
			} else if rank > bestRank {
				best.close()
				best, bestRank = a.link, rank
				if settle == nil && rank == rankLeader {
					settle = time.After(settleAfter + a.link.link.RoundTrip()*4)
				}
			} else {
				a.link.close()
			}
		case <-next:
			silent = accepted.Load() == 0
		case <-settle:
			return best, nil
		}
	}

	if best != nil {
		return best, nil
	}
	return nil, f.explain(failures)
}

func (f *finder) rank(a attempt) int {
	if a.err != nil || f.isAvoided(a.address) {
		return rankAvoided
	}
	return rankOfWelcome(&a.link.welcome)
}

// dialMember connects to a candidate, and checks that this edge may follow it. accepted is as for connect.
func (f *finder) dialMember(ctx context.Context, address string, accepted *atomic.Int32) attempt {
	u, err := f.connect(ctx, address, accepted)
	if err != nil {
		return attempt{address: address, err: err}
	}
	peer, epoch := u.link.Peer, f.edge.cfg.Replica.State().Head.Epoch
	if known := f.known(); known.ID == u.welcome.Cluster.ID {
		epoch = max(epoch, known.Epoch)
	}
	switch {
	case !f.isListed(address) && (peer.MayOnlyLearn || peer.Site != u.welcome.Cluster.HomeSite):
		err = fmt.Errorf("%s is neither in --join nor a voter", peer.Name)
	case u.welcome.Head.Epoch < epoch:
		err = fmt.Errorf("%s is in epoch %d, but this edge has followed epoch %d", peer.Name, u.welcome.Head.Epoch, epoch)
	case !f.leadsHome(u):
		err = fmt.Errorf("%s is an edge without a path to a member", peer.Name)
	default:
		return attempt{address: address, link: u}
	}
	u.close()
	return attempt{address: address, err: err}
}

// explain returns the error for a round in which every attempt has failed. A refusal says more than
// a network error, and the addresses of Config.Join are the ones that the operator expects to work.
func (f *finder) explain(failures []attempt) error {
	slices.SortFunc(failures, func(a, b attempt) int { return strings.Compare(a.address, b.address) })
	var refusal error
	var causes []string
	for _, a := range failures {
		if _, refused := errors.AsType[*transport.RefusedError](a.err); refused && (refusalIn(refusal) == "" || errors.Is(a.err, command.ErrRemoved)) {
			refusal = a.err
		}
		if f.isListed(a.address) {
			text := a.err.Error()
			if !strings.Contains(text, a.address) {
				text = a.address + ": " + text
			}
			causes = append(causes, text)
		}
	}
	if refusal != nil {
		return refusal
	}
	return fmt.Errorf("no node in --join is reachable: %s", strings.Join(causes, "; "))
}

// dialing is a call of dialMembers that runs in the background. Its methods accept nil, which stands
// for no such call.
type dialing struct {
	done chan struct{}
	link *uplink
	err  error
}

func (f *finder) startDialing(ctx context.Context) *dialing {
	d := &dialing{done: make(chan struct{})}
	go func() {
		defer close(d.done)
		d.link, d.err = f.dialMembers(ctx, f.candidates())
	}()
	return d
}

func (d *dialing) finished() <-chan struct{} {
	if d == nil {
		return nil
	}
	return d.done
}

func (d *dialing) result() (u *uplink, finished bool, err error) {
	select {
	case <-d.finished():
		return d.link, true, d.err
	default:
		return nil, false, nil
	}
}

// discard waits for a call whose context has been canceled, and closes its link.
func (d *dialing) discard() {
	if d != nil {
		<-d.done
		d.link.close()
	}
}
