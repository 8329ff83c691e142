package membership

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/failover"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Peers decides whether to accept the nodes that connect, and answers their pings.
type Peers struct {
	*core.Env
	state     core.StateReader
	logs      core.Logs
	transport core.MonitoredCaller
	traffic   *core.Traffic
	cluster   *core.ClusterView
	reports   *core.Reports
	verifier  *replica.Verifier
	watchdog  *failover.Watchdog
	witnesses *request.WitnessGate
	fence     *storage.Fence
	disk      *storage.DiskMonitor
	pauser    *core.Pauser

	dropped    droppedNodes
	calledCopy chan copyClaim
	// learnerCertificates has an entry for the ID of each member that has connected with TLS. The
	// value is one of:
	//
	//   - true, if the member has only ever presented a learner's certificate.
	//   - false, if it has presented a voter's certificate.
	//   - oldSecret{}, if it has not connected since the cluster secret was replaced.
	learnerCertificates sync.Map
	recordMu            sync.Mutex // held while a peer's stored record is read and updated
}

// oldSecret is the value in Peers.learnerCertificates for a member that has not connected since the
// cluster secret was replaced.
type oldSecret struct{}

// rememberPeers stores the index that each member has reported as applied, so that Check can later
// detect a disk that was rolled back.
func (pe *Peers) rememberPeers() {
	seen := pe.reports.All()
	pe.recordMu.Lock()
	defer pe.recordMu.Unlock()
	known, advanced := pe.logs.Peers(), map[string]uint64{}
	for id, r := range seen {
		if r.Applied > known[id].LastIndex {
			advanced[id] = r.Applied
		}
	}
	if len(advanced) == 0 {
		return
	}
	if err := pe.logs.AdvancePeers(advanced); err != nil {
		pe.Log.Warn("cannot record the progress of the peers", "error", err)
	}
}

// prunePeriod is how often a node drops its in-memory data about nodes that are not members.
const prunePeriod = 10 * time.Minute

// pruneNonMembers drops the in-memory data about former members, and about nodes that tried to join
// and went away. That data could otherwise grow without limit, because a host that keeps restarting
// with an empty disk has a new ID each time.
func (pe *Peers) pruneNonMembers() {
	members := map[string]bool{}
	for _, m := range pe.state.Members() {
		members[m.ID] = true
	}
	for _, s := range pe.cluster.Servers() {
		members[string(s.ID)] = true
	}
	pe.transport.Prune(func(id string) bool { return members[id] })
	gone := func(id string) bool { return !members[id] && pe.transport.Link(id).LastContact.IsZero() }
	for _, byID := range []*sync.Map{&pe.learnerCertificates, &pe.Facts.Incarnations} {
		for id := range byID.Range {
			if gone(id.(string)) {
				byID.Delete(id)
			}
		}
	}
	pe.traffic.Prune(gone)
	pe.reports.Prune(gone)
	pe.watchdog.Prune(gone)
}

// Check validates the handshake of a peer. It returns an error if the peer was removed, if its
// certificate is for another site than the member's, or if its disk was reverted.
//
// A peer that reports fewer starts or fewer entries than this node has seen from it may have
// forgotten a vote or a write that it acknowledged. A node counts each start durably before it
// contacts any peer, so two processes with the same start count must come from a disk and from an
// older copy of that disk.
//
// A disk can only be rolled back between processes, so each incarnation is checked once, at its
// first connection. Its later handshakes may arrive out of order, so a lower index in one of them
// proves nothing.
func (pe *Peers) Check(peer command.Hello) error {
	if removed, err := pe.cluster.IsRemoved(peer.ID); err == nil && removed {
		return command.ErrRemoved.With("%s", peer.Name)
	}
	if peer.MayOnlyLearn { // a learner's certificate proves the peer's site
		for _, m := range pe.state.Members() {
			if (m.ID == peer.ID || m.Name == peer.Name) && m.Site != peer.Site {
				return command.ErrOfAnotherSite(m)
			}
		}
	}

	if peer.Starts == 0 {
		return nil // the peer has not opened its data directory yet, and only asks questions
	}
	pe.witnesses.NoteHandshake(peer)
	if peer.MayOnlyLearn {
		pe.learnerCertificates.LoadOrStore(peer.ID, true)
	} else if peer.TLS {
		pe.learnerCertificates.Store(peer.ID, false)
	}

	if pe.checkedBefore(peer) {
		return nil
	}

	// A learner whose disk has failed accepts no data from any peer until it restarts.
	if pe.Cfg.Self.Role == command.RoleLearner && pe.Failure() != nil && pe.disk.Disk().State == command.DiskFailed {
		if !peer.MayOnlyLearn {
			pe.cluster.PossibleVoters.Store(peer.Name, peer.ID)
		}
		pe.noteStart(peer)
		return nil
	}

	// The check writes to the disk. While the disk hangs, each connection attempt would leave a
	// goroutine and a connection blocked.
	if d := pe.disk.Disk(); d.State.Down() {
		return fmt.Errorf("cannot verify %s: the disk of %s is %s", peer.Name, pe.Cfg.Self.Name, d.State)
	}
	doubt, err := pe.checkPeer(peer, false)
	if !doubt {
		return err
	}

	// The last handshake of a process that has exited can be read after the first handshake of its
	// successor, and would then look like a disk revert. Ask the peer which run is current.
	switch now, err := pe.transport.Identify(pe.Ctx, peer.RaftAddr); {
	case err != nil:
		return fmt.Errorf("cannot verify %s: %w", peer.Name, err)
	case now.Incarnation != peer.Incarnation:
		return command.ErrPeer.With("%s has restarted since it connected", peer.Name)
	}
	_, err = pe.checkPeer(peer, true)
	return err
}

// checkPeer checks whether a peer's disk was reverted, and stores the peer's start count and
// index. A late handshake from a process that has since exited can look like a disk revert. In that
// case checkPeer stores nothing and returns true. The caller then confirms that the handshake comes
// from the running process, and calls checkPeer again with the sure argument set.
func (pe *Peers) checkPeer(peer command.Hello, sure bool) (doubt bool, err error) {
	pe.recordMu.Lock()
	defer pe.recordMu.Unlock()
	if pe.checkedBefore(peer) {
		return false, nil
	}
	seen := pe.logs.Peers()[peer.ID]
	now := peerproto.PeerSeen{Starts: peer.Starts, Incarnation: peer.Incarnation, LastIndex: max(peer.Applied, seen.LastIndex)}
	if why := revertReason(peer, seen); why != "" {
		// Only a handshake with a lower start count can come from a process that has since exited.
		// Two different runs with the same start count never come from the same disk.
		if seen.WentBack == "" && peer.Starts < seen.Starts && peer.RaftAddr != "" && !sure {
			return true, nil
		}
		if pe.mayReject(peer.ID) {
			// A process at another address may be a copy, whose age says nothing about the member's own disk.
			if m, listed := pe.cluster.Member(peer.ID); !listed || m.RaftAddr == peer.RaftAddr {
				seen.WentBack = why
				if err := pe.logs.SetPeer(peer.ID, seen); err != nil {
					pe.Log.Warn("cannot record that a peer's data directory was reverted to an older state", "peer", peer.Name, "error", err)
				}
			}
			return false, command.ErrWentBack.With("%s", why)
		}
		pe.Log.Warn("a voter's data directory was reverted to an older state; the other voters decide whether to accept it", "because", why)
		now.LastIndex = peer.Applied
	}
	if err := pe.logs.SetPeer(peer.ID, now); err != nil {
		return false, fmt.Errorf("record the progress of %s: %w", peer.Name, err)
	}
	pe.noteStart(peer)
	return false, nil
}

// noteStart records that a new run of the peer has passed Check. A peer that is not in this node's
// configuration may be a voter.
func (pe *Peers) noteStart(peer command.Hello) {
	if s, known := pe.cluster.Server(peer.ID); !known || s.Suffrage == raft.Voter {
		pe.verifier.VoterStarted()
	}
	pe.Facts.Incarnations.Store(peer.ID, peer.Incarnation)
}

// checkedBefore reports whether this run of the peer has already passed Check. It does not touch
// the disk, so a known peer can reconnect while the disk hangs.
func (pe *Peers) checkedBefore(peer command.Hello) bool {
	return pe.Facts.IncarnationOf(peer.ID) == peer.Incarnation
}

// revertReason describes the evidence that a peer's disk was reverted, or returns "" if there
// is none. A detected disk revert is permanent, because the disk's start count grows with each start
// and would eventually look valid again.
func revertReason(peer command.Hello, seen peerproto.PeerSeen) string {
	switch {
	case seen.WentBack != "":
		return seen.WentBack
	case peer.Starts < seen.Starts || peer.LastIndex < seen.LastIndex:
		return fmt.Sprintf("%s was last seen with start count %d and log entry %d, but now has start count %d and log entry %d",
			peer.Name, seen.Starts, seen.LastIndex, peer.Starts, peer.LastIndex)
	case peer.Starts == seen.Starts && seen.Incarnation != "" && peer.Incarnation != seen.Incarnation:
		return fmt.Sprintf("%s was already seen with start count %d, and another process now has start count %d: its data directory is an older copy",
			peer.Name, seen.Starts, peer.Starts)
	}
	return ""
}

// mayReject reports whether this node may reject the given peer because the peer's disk was rolled
// back. Only a voter may reject a voter. If all voters were restored from the same backup, they
// define the cluster's state, and a non-voter that remembers more is the outdated one (see
// storage.Fence.MarkAhead). A peer that is not in this node's configuration may be a voter: a new learner
// has no configuration until its first state transfer is complete.
func (pe *Peers) mayReject(id string) bool {
	s, known := pe.cluster.Server(id)
	return pe.cluster.Votes() || (known && s.Suffrage != raft.Voter)
}

// Refused records that a peer has rejected this node's handshake, and why. The peer may have seen
// more starts or log entries from this node than this node's disk records. This node then concludes
// that its disk was reverted, and marks itself as outdated. A voter draws that conclusion only
// if the peer is a voter too.
func (pe *Peers) Refused(by command.Hello, reason error) {
	pe.Facts.NoteRefusal(by.Name, by.RaftAddr, reason)
	// A learner that has failed or is paused may send no join request, from which others learn of their removal.
	if errors.Is(reason, command.ErrRemoved) && pe.Cfg.Self.Role == command.RoleLearner && (pe.Failure() != nil || pe.pauser.Paused()) {
		pe.Fail(reason, true)
	}
	if errors.Is(reason, command.ErrWrongIdentity) {
		wake.TrySend(pe.calledCopy, copyClaim{by, reason})
	}
	if !errors.Is(reason, command.ErrWentBack) {
		return
	}
	if s, known := pe.cluster.Server(by.ID); known && s.Suffrage != raft.Voter && pe.cluster.Votes() {
		pe.Log.Warn("a non-voter rejected this node because it has seen newer data than the voters have", "by", by.Name, "because", reason)
		return
	}
	pe.fence.MarkOutdated(storage.OutdatedBy(reason))
}

// certificateOf returns a member's entry in learnerCertificates.
func (pe *Peers) certificateOf(id string) (onlyLearns any, seen bool) {
	return pe.learnerCertificates.Load(id)
}

// Run records the progress of the peers, until the node stops. While no leader is known it also
// contacts the voters, because a node learns that it is rejected only by connecting.
func (pe *Peers) Run() {
	retry.Every(pe.Ctx, core.HousekeepingPeriod, func() {
		pe.rememberPeers()
		if since, _ := pe.cluster.LastContact(); since > core.HousekeepingPeriod && !pe.cluster.Votes() {
			pe.transport.ForgetOriginals() // This node may have missed its leader's move. A voter must not risk electing a copy.
		}
		if pe.cluster.LeaderID() == "" && !pe.pauser.Paused() && pe.Failure() == nil {
			pe.pauser.PingVoters(pe.Ctx)
		}
	})
}

// PruneLoop forgets nodes that are not members, until the node stops.
func (pe *Peers) PruneLoop() { retry.Every(pe.Ctx, prunePeriod, pe.pruneNonMembers) }

// NoteSecretReplaced records that the cluster secret has been replaced, and that no earlier
// certificate authority is trusted any more. Until a member connects again, this node does not know
// whether the member holds the new secret. The caller must then close all encrypted connections.
func (pe *Peers) NoteSecretReplaced() {
	for _, m := range pe.state.Members() {
		if onlyLearns, _ := pe.learnerCertificates.Load(m.ID); onlyLearns != true && m.ID != pe.ID {
			pe.learnerCertificates.Store(m.ID, oldSecret{})
		}
	}
}
