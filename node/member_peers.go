package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// rememberPeers notes what each member has been seen to hold, so that a disk
// that is rolled back later is noticed (Check).
func (n *Node) rememberPeers() {
	seen := n.reports.all()
	n.remembering.Lock()
	defer n.remembering.Unlock()
	known := n.parts.Logs.Peers()
	for id, r := range seen {
		p := known[id]
		if r.Applied > p.LastIndex {
			p.LastIndex = r.Applied
			if err := n.parts.Logs.SetPeer(id, p); err != nil {
				n.log.Warn("could not remember a peer", "id", id, "error", err)
			}
		}
	}
}

// prunePeriod is how often a node forgets what it keeps in memory about nodes that are not members.
const prunePeriod = 10 * time.Minute

// pruneStrangers forgets former members, and nodes that have tried to join and gone away. A host
// that starts with an empty disk over and over has a new identity each time.
func (n *Node) pruneStrangers() {
	members := map[string]bool{}
	for _, m := range n.parts.State.Members() {
		members[m.ID] = true
	}
	for _, s := range n.servers() {
		members[string(s.ID)] = true
	}
	n.parts.Transport.Prune(func(id string) bool { return members[id] })
	gone := func(id string) bool { return !members[id] && n.parts.Transport.Link(id).LastContact.IsZero() }
	n.learnerCertificates.Range(func(id, _ any) bool {
		if gone(id.(string)) {
			n.learnerCertificates.Delete(id)
		}
		return true
	})
	pruneMap(&n.seen, &n.seen.incarnation, gone)
	n.traffic.prune(gone)
	n.reports.prune(gone)
	n.watchdog.prune(gone)
}

// pruneMap deletes the entries of nodes that are gone from a map that mu guards.
func pruneMap[V any](mu sync.Locker, m *map[string]V, gone func(id string) bool) {
	mu.Lock()
	defer mu.Unlock()
	maps.DeleteFunc(*m, func(id string, _ V) bool { return gone(id) })
}

// Check judges a peer at connect: whether its disk went back. A peer that
// started less often, or holds less, than was seen of it may have forgotten a
// vote or a write it acknowledged. A start is counted durably before anybody hears of
// it, so two starts with one number are those of a disk and of an older copy of it.
//
// Only a new process can have gone back, so each incarnation is judged once, at
// its first connection. Later introductions may overtake one another: one that
// was written before and arrives after says less, and means nothing.
func (n *Node) Check(peer command.Hello) error {
	if barred, err := n.barred(peer.ID); err == nil && barred {
		return command.ErrRemoved.With("%s", peer.Name)
	}
	if peer.MayOnlyLearn { // its certificate vouches for its site
		for _, m := range n.parts.State.Members() {
			if (m.ID == peer.ID || m.Name == peer.Name) && m.Site != peer.Site {
				return command.ErrOfAnotherSite(m)
			}
		}
	}
	if peer.Starts == 0 {
		return nil // it only asks, and has not opened its data directory yet
	}
	if peer.MayOnlyLearn {
		n.learnerCertificates.LoadOrStore(peer.ID, true)
	} else if peer.TLS {
		n.learnerCertificates.Store(peer.ID, false)
	}
	if n.judgedBefore(peer) {
		return nil
	}
	// Else each try to connect would leave a goroutine and a connection behind, for as
	// long as the disk hangs.
	if d := n.Disk(); d.State.Down() {
		return fmt.Errorf("%s cannot be judged: the disk of %s is %s", peer.Name, n.cfg.Self.Name, d.State)
	}
	doubt, err := n.judgePeer(peer, false)
	if !doubt {
		return err
	}
	// What a process has said just before its end may be read after its successor's word.
	switch now, err := n.parts.Transport.Identify(n.ctx, peer.RaftAddr); {
	case err != nil:
		return fmt.Errorf("%s cannot be judged: %w", peer.Name, err)
	case now.Incarnation != peer.Incarnation:
		return command.ErrPeer.With("%s has started again since", peer.Name)
	}
	_, err = n.judgePeer(peer, true)
	return err
}

// judgePeer judges a peer and remembers it. doubt: it seems to have gone back, and it is not sure
// that this is what it says now.
func (n *Node) judgePeer(peer command.Hello, sure bool) (doubt bool, err error) {
	n.remembering.Lock()
	defer n.remembering.Unlock()
	if n.judgedBefore(peer) {
		return false, nil
	}
	seen := n.parts.Logs.Peers()[peer.ID]
	now := peerproto.PeerSeen{Starts: peer.Starts, Incarnation: peer.Incarnation, LastIndex: max(peer.Applied, seen.LastIndex)}
	if why := wentBack(peer, seen); why != "" {
		// Only a process that started earlier can have ended since. Two starts with one number
		// are never those of one disk.
		if seen.WentBack == "" && peer.Starts < seen.Starts && peer.RaftAddr != "" && !sure {
			return true, nil
		}
		if n.judges(peer.ID) {
			seen.WentBack = why
			if err := n.parts.Logs.SetPeer(peer.ID, seen); err != nil {
				n.log.Warn("it is not remembered that the disk of a peer went back", "peer", peer.Name, "error", err)
			}
			return false, command.ErrWentBack.With("%s", why)
		}
		n.log.Warn("the disk of a voter went back; that is for the voters to judge", "because", why)
		now.LastIndex = peer.Applied
	}
	if err := n.parts.Logs.SetPeer(peer.ID, now); err != nil {
		return false, fmt.Errorf("remember %s: %w", peer.Name, err)
	}
	if n.IsVoter(peer.ID) {
		n.voterStarted()
	}
	n.seen.Lock()
	defer n.seen.Unlock()
	n.seen.incarnation[peer.ID] = peer.Incarnation
	return false, nil
}

// judgedBefore reports whether this run of a peer has been judged. It does not wait for
// the disk: whoever connects again must not be kept out while that hangs.
func (n *Node) judgedBefore(peer command.Hello) bool {
	n.seen.Lock()
	defer n.seen.Unlock()
	return n.seen.incarnation[peer.ID] == peer.Incarnation
}

// wentBack says how a peer shows that its disk went back, "" when it does not. A disk that was
// found out once stays so: with each start it counts further, and looks better.
func wentBack(peer command.Hello, seen peerproto.PeerSeen) string {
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

// judges reports whether it is for this node to refuse a peer whose disk went back. Voters
// are judged by voters: when all of them were put back to one backup, they are the cluster,
// and a copy elsewhere that remembers more is what is wrong (ahead).
func (n *Node) judges(id string) bool { return n.isVoter() || !n.IsVoter(id) }

// Refused is told which peer would not talk to this node, and why. A peer that knows more
// of this node than its disk does is right, but for a voter only another voter is.
func (n *Node) Refused(by command.Hello, reason error) {
	n.refusal.Store(&refusal{fmt.Sprintf("%s at %s refuses this node: %v", by.Name, by.RaftAddr, reason), time.Now()})
	if !errors.Is(reason, command.ErrWentBack) {
		return
	}
	if s, known := n.server(by.ID); known && s.Suffrage != raft.Voter && n.isVoter() {
		n.log.Warn("refused by a copy that remembers more than the voters", "by", by.Name, "because", reason)
		return
	}
	n.markOutdated(outdatedBy(reason))
}

// refusal is what the last peer said that would not talk to this node.
type refusal struct {
	why string
	at  time.Time
}

// refusedFor is how long a refusal is told: nodes that hear nothing else try again within that time.
const refusedFor = 10 * time.Second

// RefusedBecause is why a peer would not talk to this node; empty when none did refuse it lately.
func (n *Node) RefusedBecause() string {
	if r := n.refusal.Load(); r != nil && time.Since(r.at) < refusedFor {
		return r.why
	}
	return ""
}

// refused is why no leader may be known.
func (n *Node) refused() string {
	if why := n.RefusedBecause(); why != "" {
		return ": " + why
	}
	return ""
}

// certificateOf returns a member's entry in learnerCertificates.
func (n *Node) certificateOf(id string) (onlyLearns any, seen bool) {
	return n.learnerCertificates.Load(id)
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

// peersLoop records the progress of the peers, until the node stops. While no leader is known it
// also contacts the voters, because a node learns that it is rejected only by connecting.
func (n *Node) peersLoop() {
	retry.Every(n.ctx, housekeepingPeriod, func() {
		n.rememberPeers()
		if n.leaderID() == "" && !n.Paused() && n.Failure() == nil {
			n.pingVoters(n.ctx)
		}
	})
}

// pruneLoop forgets nodes that are not members, until the node stops.
func (n *Node) pruneLoop() { retry.Every(n.ctx, prunePeriod, n.pruneStrangers) }

// pingVotersLimit bounds how long the voters are waited for. The leader asks once a second by
// itself.
const pingVotersLimit = time.Second

// pingVoters shows the voters that this node is there: one of them leads, or says why it is
// refused.
func (n *Node) pingVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, n.remoteTimeout(pingVotersLimit, 3))
	defer cancel()
	others, _ := n.voters()
	var all sync.WaitGroup
	for _, id := range others {
		all.Go(func() {
			if err := n.parts.Transport.Announce(ctx, id); err != nil {
				n.log.Debug("a voter was not told that this node is there", "id", id, "error", err)
			}
		})
	}
	all.Wait()
}

// oldSecret is the value in Node.learnerCertificates for a member that has not connected since the secret was replaced.
type oldSecret struct{}

// NoteSecretReplaced records that none of the earlier CAs is trusted any more, so a member is not known to hold the
// cluster secret until it connects again. The caller must then close all encrypted connections.
func (n *Node) NoteSecretReplaced() {
	for _, m := range n.parts.State.Members() {
		if onlyLearns, _ := n.learnerCertificates.Load(m.ID); onlyLearns != true && m.ID != n.id {
			n.learnerCertificates.Store(m.ID, oldSecret{})
		}
	}
}
