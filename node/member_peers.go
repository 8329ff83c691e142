package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// peers decides whether to accept the nodes that connect, and answers their pings.
type peers struct {
	*env
	state     StateReader
	logs      Logs
	transport interface {
		Caller
		LinkMonitor
	}
	traffic  *traffic
	cluster  *clusterView
	reports  *reports
	verifier interface{ voterStarted() }
	pauser   interface{ Paused() bool }
	watchdog interface {
		prune(gone func(id string) bool)
	}
	fence interface{ markOutdated(o command.Outdated) }
	disk  interface {
		Disk() command.Disk
		probeDisk() command.DiskState
	}

	refusal atomic.Pointer[refusal] // the last one
	// learnerCertificates maps the ID of each member that has connected with TLS to whether it has only ever presented
	// a learner's certificate, or to oldSecret.
	learnerCertificates sync.Map
	recordMu            sync.Mutex // held while what was seen of peers is looked at and recorded
	seen                struct {
		sync.Mutex
		incarnation map[string]string // by id: the run judged last
	}
}

// rememberPeers notes what each member has been seen to hold, so that a disk
// that is rolled back later is noticed (Check).
func (pe *peers) rememberPeers() {
	seen := pe.reports.all()
	pe.recordMu.Lock()
	defer pe.recordMu.Unlock()
	known := pe.logs.Peers()
	for id, r := range seen {
		p := known[id]
		if r.Applied > p.LastIndex {
			p.LastIndex = r.Applied
			if err := pe.logs.SetPeer(id, p); err != nil {
				pe.log.Warn("could not remember a peer", "id", id, "error", err)
			}
		}
	}
}

// prunePeriod is how often a node forgets what it keeps in memory about nodes that are not members.
const prunePeriod = 10 * time.Minute

// pruneNonMembers forgets former members, and nodes that have tried to join and gone away. A host
// that starts with an empty disk over and over has a new identity each time.
func (pe *peers) pruneNonMembers() {
	members := map[string]bool{}
	for _, m := range pe.state.Members() {
		members[m.ID] = true
	}
	for _, s := range pe.cluster.servers() {
		members[string(s.ID)] = true
	}
	pe.transport.Prune(func(id string) bool { return members[id] })
	gone := func(id string) bool { return !members[id] && pe.transport.Link(id).LastContact.IsZero() }
	pe.learnerCertificates.Range(func(id, _ any) bool {
		if gone(id.(string)) {
			pe.learnerCertificates.Delete(id)
		}
		return true
	})
	pruneMap(&pe.seen, &pe.seen.incarnation, gone)
	pe.traffic.prune(gone)
	pe.reports.prune(gone)
	pe.watchdog.prune(gone)
}

// pruneMap deletes the entries of nodes that are gone from a map that mu guards.
func pruneMap[V any](mu sync.Locker, m *map[string]V, gone func(id string) bool) {
	mu.Lock()
	defer mu.Unlock()
	maps.DeleteFunc(*m, func(id string, _ V) bool { return gone(id) })
}

// Check implements [Node.Check].
func (pe *peers) Check(peer command.Hello) error {
	if barred, err := pe.cluster.isRemoved(peer.ID); err == nil && barred {
		return command.ErrRemoved.With("%s", peer.Name)
	}
	if peer.MayOnlyLearn { // its certificate vouches for its site
		for _, m := range pe.state.Members() {
			if (m.ID == peer.ID || m.Name == peer.Name) && m.Site != peer.Site {
				return command.ErrOfAnotherSite(m)
			}
		}
	}
	if peer.Starts == 0 {
		return nil // it only asks, and has not opened its data directory yet
	}
	if peer.MayOnlyLearn {
		pe.learnerCertificates.LoadOrStore(peer.ID, true)
	} else if peer.TLS {
		pe.learnerCertificates.Store(peer.ID, false)
	}
	if pe.checkedBefore(peer) {
		return nil
	}
	// Else each try to connect would leave a goroutine and a connection behind, for as
	// long as the disk hangs.
	if d := pe.disk.Disk(); d.State.Down() {
		return fmt.Errorf("%s cannot be judged: the disk of %s is %s", peer.Name, pe.cfg.Self.Name, d.State)
	}
	doubt, err := pe.checkPeer(peer, false)
	if !doubt {
		return err
	}
	// What a process has said just before its end may be read after its successor's word.
	switch now, err := pe.transport.Identify(pe.ctx, peer.RaftAddr); {
	case err != nil:
		return fmt.Errorf("%s cannot be judged: %w", peer.Name, err)
	case now.Incarnation != peer.Incarnation:
		return command.ErrPeer.With("%s has started again since", peer.Name)
	}
	_, err = pe.checkPeer(peer, true)
	return err
}

// checkPeer judges a peer and remembers it. doubt: it seems to have gone back, and it is not sure
// that this is what it says now.
func (pe *peers) checkPeer(peer command.Hello, sure bool) (doubt bool, err error) {
	pe.recordMu.Lock()
	defer pe.recordMu.Unlock()
	if pe.checkedBefore(peer) {
		return false, nil
	}
	seen := pe.logs.Peers()[peer.ID]
	now := peerproto.PeerSeen{Starts: peer.Starts, Incarnation: peer.Incarnation, LastIndex: max(peer.Applied, seen.LastIndex)}
	if why := rollbackReason(peer, seen); why != "" {
		// Only a process that started earlier can have ended since. Two starts with one number
		// are never those of one disk.
		if seen.WentBack == "" && peer.Starts < seen.Starts && peer.RaftAddr != "" && !sure {
			return true, nil
		}
		if pe.mayReject(peer.ID) {
			seen.WentBack = why
			if err := pe.logs.SetPeer(peer.ID, seen); err != nil {
				pe.log.Warn("it is not remembered that the disk of a peer went back", "peer", peer.Name, "error", err)
			}
			return false, command.ErrWentBack.With("%s", why)
		}
		pe.log.Warn("the disk of a voter went back; that is for the voters to judge", "because", why)
		now.LastIndex = peer.Applied
	}
	if err := pe.logs.SetPeer(peer.ID, now); err != nil {
		return false, fmt.Errorf("remember %s: %w", peer.Name, err)
	}
	if pe.cluster.IsVoter(peer.ID) {
		pe.verifier.voterStarted()
	}
	pe.seen.Lock()
	defer pe.seen.Unlock()
	pe.seen.incarnation[peer.ID] = peer.Incarnation
	return false, nil
}

// checkedBefore reports whether this run of a peer has been judged. It does not wait for
// the disk: whoever connects again must not be kept out while that hangs.
func (pe *peers) checkedBefore(peer command.Hello) bool {
	pe.seen.Lock()
	defer pe.seen.Unlock()
	return pe.seen.incarnation[peer.ID] == peer.Incarnation
}

// rollbackReason says how a peer shows that its disk went back, "" when it does not. A disk that was
// found out once stays so: with each start it counts further, and looks better.
func rollbackReason(peer command.Hello, seen peerproto.PeerSeen) string {
	switch {
	case seen.WentBack != "":
		return seen.WentBack
	case peer.Starts < seen.Starts || peer.LastIndex < seen.LastIndex:
		return fmt.Sprintf("%s was seen at start %d with entry %d, now it is at start %d with entry %d",
			peer.Name, seen.Starts, seen.LastIndex, peer.Starts, peer.LastIndex)
	case peer.Starts == seen.Starts && seen.Incarnation != "" && peer.Incarnation != seen.Incarnation:
		return fmt.Sprintf("%s was seen at start %d, and this is another start %d: its disk is an older copy of what was started then",
			peer.Name, seen.Starts, peer.Starts)
	}
	return ""
}

// mayReject reports whether it is for this node to refuse a peer whose disk went back. Voters
// are judged by voters: when all of them were put back to one backup, they are the cluster,
// and a copy elsewhere that remembers more is what is wrong (ahead).
func (pe *peers) mayReject(id string) bool { return pe.cluster.isVoter() || !pe.cluster.IsVoter(id) }

// Refused implements [Node.Refused].
func (pe *peers) Refused(by command.Hello, reason error) {
	pe.refusal.Store(&refusal{fmt.Sprintf("%s at %s refuses this node: %v", by.Name, by.RaftAddr, reason), time.Now()})
	if !errors.Is(reason, command.ErrWentBack) {
		return
	}
	if s, known := pe.cluster.server(by.ID); known && s.Suffrage != raft.Voter && pe.cluster.isVoter() {
		pe.log.Warn("refused by a copy that remembers more than the voters", "by", by.Name, "because", reason)
		return
	}
	pe.fence.markOutdated(outdatedBy(reason))
}

// refusal is what the last peer said that would not talk to this node.
type refusal struct {
	why string
	at  time.Time
}

// refusedFor is how long a refusal is told: nodes that hear nothing else try again within that time.
const refusedFor = 10 * time.Second

// RefusedBecause implements [Node.RefusedBecause].
func (pe *peers) RefusedBecause() string {
	if r := pe.refusal.Load(); r != nil && time.Since(r.at) < refusedFor {
		return r.why
	}
	return ""
}

// refused is why no leader may be known.
func (pe *peers) refused() string {
	if why := pe.RefusedBecause(); why != "" {
		return ": " + why
	}
	return ""
}

// certificateOf returns a member's entry in learnerCertificates.
func (pe *peers) certificateOf(id string) (onlyLearns any, seen bool) {
	return pe.learnerCertificates.Load(id)
}

// pong says who answers at an address, and whom it follows.
type pong struct {
	ID          string `json:"id"`
	Incarnation string `json:"incarnation"`
	// Leader is the id of the leader that it follows, or is, in Term.
	Leader string `json:"leader"`
	Term   uint64 `json:"term"`
	// Disk and Kept answer an inquiry; empty and nil where none was made.
	Disk command.DiskState `json:"disk,omitempty"`
	Kept *bool             `json:"kept,omitempty"`
}

// run records the progress of the peers, until the node stops. While no leader is known it
// also contacts the voters, because a node learns that it is rejected only by connecting.
func (pe *peers) run() {
	retry.Every(pe.ctx, housekeepingPeriod, func() {
		pe.rememberPeers()
		if pe.cluster.leaderID() == "" && !pe.pauser.Paused() && pe.Failure() == nil {
			pe.pingVoters(pe.ctx)
		}
	})
}

// pruneLoop forgets nodes that are not members, until the node stops.
func (pe *peers) pruneLoop() { retry.Every(pe.ctx, prunePeriod, pe.pruneNonMembers) }

// pingVotersLimit bounds how long the voters are waited for. The leader asks once a second by
// itself.
const pingVotersLimit = time.Second

// pingVoters shows the voters that this node is there: one of them leads, or says why it is
// refused.
func (pe *peers) pingVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, pe.cluster.remoteTimeout(pingVotersLimit, 3))
	defer cancel()
	others, _ := pe.cluster.voters()
	var all sync.WaitGroup
	for _, id := range others {
		all.Go(func() {
			if err := pe.transport.Announce(ctx, id); err != nil {
				pe.log.Debug("a voter was not told that this node is there", "id", id, "error", err)
			}
		})
	}
	all.Wait()
}

// oldSecret is the value in Node.learnerCertificates for a member that has not connected since the secret was replaced.
type oldSecret struct{}

// NoteSecretReplaced implements [Node.NoteSecretReplaced].
func (pe *peers) NoteSecretReplaced() {
	for _, m := range pe.state.Members() {
		if onlyLearns, _ := pe.learnerCertificates.Load(m.ID); onlyLearns != true && m.ID != pe.id {
			pe.learnerCertificates.Store(m.ID, oldSecret{})
		}
	}
}
