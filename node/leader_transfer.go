package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// transferTimeout bounds a transfer that was asked for: a voter that does not take over
// in this time is not asked again.
const transferTimeout = 3 * time.Second

// handover transfers leadership, and decides which voters are eligible to lead.
type handover struct {
	*env
	transport interface {
		LinkMonitor
		RaftControl
	}
	group    *groupcommit.Group
	cluster  *clusterView
	reports  *reports
	raft     interface{ running() bool }
	router   *router
	guard    interface{ awaitsRepair() bool }
	verifier interface{ stateTrusted() bool }
	watchdog interface{ isApplyStalled() bool }
	health   interface {
		leaderHealth() (command.Health, error)
	}
	fence interface{ fencedOff() error }
	disk  interface {
		Disk() command.Disk
		diskProblem() error
		raftStuck() error
	}

	// transferring holds one: who hands leadership over.
	transferring  chan struct{}
	leaving       atomic.Bool // set by Leave
	transferCount atomic.Uint64
}

// TransferLeader implements [Node.TransferLeader].
func (ho *handover) TransferLeader(ctx context.Context, to string) error {
	_, err := ho.router.atLeader(ctx, methodTransfer, []byte(to), ho.answerTransfer)
	return err
}

func (ho *handover) answerTransfer(ctx context.Context, to []byte) ([]byte, error) {
	if !ho.cluster.isLeader() {
		return nil, command.ErrNotLeader
	}
	target, err := ho.transferTarget(ctx, string(to))
	if err != nil {
		return nil, err
	}
	if target == ho.id {
		return nil, nil // it leads already
	}
	if others, _ := ho.cluster.voters(); len(others) == 0 {
		return nil, command.ErrNoTarget.With("there is no other voter")
	}
	ctx, cancel := context.WithTimeout(ctx, transferTimeout)
	defer cancel()
	return nil, ho.transferLeadership(ctx, target)
}

// transferTarget finds the voter meant by an id or a name; empty means any. What
// could not take over at once is refused here: Raft itself would depose the leader
// for a learner, or for a member that lacks entries.
func (ho *handover) transferTarget(ctx context.Context, to string) (id string, err error) {
	if to == "" {
		return "", nil
	}
	// A new leader has heard from nobody yet.
	for deadline := time.Now().Add(2 * reportGrace); ; {
		h, err := ho.health.leaderHealth()
		if err != nil {
			return "", err
		}
		i := slices.IndexFunc(h.Members, func(m command.MemberHealth) bool { return m.ID == to || m.Name == to })
		if i < 0 {
			return "", command.ErrNoTarget.With("id %q was not found in the Raft configuration", to)
		}
		switch m := h.Members[i]; {
		case !m.Voter:
			return "", command.ErrNoTarget.With("%s is not a voter", m.Name)
		case m.Disk == command.DiskFull && ho.disk.Disk().State != command.DiskFull:
			// It would refuse writes, and hand back.
			return "", command.ErrNoTarget.With("the disk of %s is full", m.Name)
		case m.Healthy:
			return m.ID, nil
		case time.Now().After(deadline):
			return "", command.ErrNoTarget.With("%s is not healthy", m.Name)
		}
		if err := pause(ctx); err != nil {
			return "", err
		}
	}
}

// StepDown implements [Node.StepDown].
func (ho *handover) StepDown(ctx context.Context) error {
	if !ho.cluster.isLeader() {
		return nil
	}
	if others, _ := ho.cluster.voters(); len(others) == 0 {
		return nil // nobody to hand over to
	}
	if err := ho.disk.raftStuck(); err != nil {
		return err
	}
	for ho.cluster.isLeader() {
		if err := ho.transferLeadership(ctx, ""); !errors.Is(err, command.ErrNotLeader) {
			return err
		}
	}
	return nil // somebody else leads
}

// transferLeadership gives leadership to a voter, "" for the one that suits best, and returns
// when it leads. Writes under way are finished first; those that arrive meanwhile
// wait and go to the new leader: none fails. A voter has one election timeout to
// take over, and a busy one misses it: so it is tried until ctx ends, with the writes
// let in in between.
//
// Errors: command.ErrNotLeader, this node leads no longer, and not by what it did
// here; command.ErrNoTarget, nobody took over.
func (ho *handover) transferLeadership(ctx context.Context, to string) error {
	select {
	case ho.transferring <- struct{}{}: // one at a time: the next would let writes in again
		defer func() { <-ho.transferring }()
	case <-ctx.Done():
		return command.ErrNoTarget.With("another transfer is under way")
	case <-ho.ctx.Done():
		return command.ErrStopping
	}
	declined := map[string]bool{}
	for ho.cluster.isLeader() {
		target := to
		if target == "" {
			target = ho.bestCandidate(declined)
		}
		if target == "" {
			return command.ErrNoTarget.With("there is no other voter")
		}
		err := ho.transferTo(ctx, target)
		if err == nil {
			return ho.awaitLeader(ctx, to)
		}
		ho.log.Info("leadership was not taken over, it is tried again", "by", target, "error", err)
		declined[target] = true
		if pause(ctx) != nil {
			return command.ErrNoTarget.With("%s did not take over: %v", target, err)
		}
	}
	return command.ErrNotLeader
}

// transferTo tries once to give leadership to a voter. Unless it returns nil this node goes on
// as it was.
func (ho *handover) transferTo(ctx context.Context, target string) error {
	err := ho.awaitLog(ctx, target) // before writes are held for it
	if err == nil {
		err = ho.finishWrites(ctx)
	}
	if err == nil {
		err = ho.electInstead(ctx, target)
	}
	if err == nil || !ho.cluster.isLeader() {
		ho.transferCount.Add(1)
		return nil
	}
	ho.group.Unlock()
	return err
}

// finishWrites keeps writes out and returns when none is under way, or when the applier
// is stalled or waits for damage to be mended: then they are as good as their entries, which the next
// leader applies.
func (ho *handover) finishWrites(ctx context.Context) error {
	idle := ho.group.Lock()
	for {
		changed := ho.cluster.changes()
		if idle == nil || ho.guard.awaitsRepair() || ho.watchdog.isApplyStalled() {
			return nil
		}
		select {
		case <-idle:
			return nil
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// electInstead has a voter elected in the place of this node, and returns when this node leads
// no longer: once the voter has answered that it holds the whole log, it is told to stand for
// election (Ongaro, Consensus: Bridging Theory and Practice, 3.10). A voter has one election
// timeout for it.
//
// The library's own transfer is of no use here. To a voter that does not answer, a second
// one never ends, and until it does every write is refused, also in later terms
// (hashicorp/raft issue 696).
func (ho *handover) electInstead(ctx context.Context, target string) error {
	if err := ho.awaitLog(ctx, target); err != nil {
		return err
	}
	if err := ho.sendTimeoutNow(target); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ho.cfg.Heartbeat)
	defer cancel()
	for {
		changed := ho.cluster.changes()
		if !ho.cluster.isLeader() {
			return nil
		}
		select {
		case <-changed:
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return command.ErrPeer.With("it was not elected: %v", ctx.Err())
		}
	}
}

// awaitLog returns when a voter has answered that it holds the log as it is now.
func (ho *handover) awaitLog(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, ho.cfg.Heartbeat)
	defer cancel()
	if err := ho.transport.AwaitReplicated(ctx, id, ho.cluster.CurrentTerm(), ho.cluster.LastIndex()); err != nil {
		return command.ErrPeer.With("it lacks entries: %v", err)
	}
	return nil
}

// awaitLeader returns when it is known who leads after a transfer, and whether it is
// the voter that was meant; "" means any but this one. Errors: command.ErrNotLeader,
// it is not; command.ErrNoLeader.
func (ho *handover) awaitLeader(ctx context.Context, want string) error {
	for {
		changed := ho.cluster.changes()
		switch id := ho.cluster.leaderID(); {
		case id == "", id == ho.id && !ho.cluster.isLeader(): // not yet, or still the old news
		case id == want, want == "" && id != ho.id:
			return nil
		default:
			return command.ErrNotLeader.With("%s has won the election, not %s", id, cmp.Or(want, "another voter"))
		}
		select {
		case <-changed:
		case <-time.After(retryInterval):
		case <-ctx.Done():
			return command.ErrNoLeader.With("leadership was handed over, but no new leader is known yet")
		}
	}
}

// bestCandidate is the voter that suits best to lead next: of those that are fit one whose
// disk is well, if there is one, with the highest priority, then the most complete
// one. When none is known to be fit it is the one that is best off. Those that have declined
// come last. "" when there is no other voter.
func (ho *handover) bestCandidate(declined map[string]bool) string {
	fit := ho.eligibleVoters()
	if len(fit) == 0 {
		// Where this node's contents are wrong, all others differ: then any of them.
		others, _ := ho.cluster.voters()
		others = append(ho.transferCandidates(), others...)
		slices.SortStableFunc(others, func(a, b string) int { return lastIf(declined[a], declined[b]) })
		return append(others, "")[0]
	}
	return slices.MinFunc(fit, func(a, b transferCandidate) int {
		return cmp.Or(lastIf(declined[a.id], declined[b.id]), lastIf(!a.diskHealthy, !b.diskHealthy),
			cmp.Compare(b.priority, a.priority), cmp.Compare(b.lastIndex, a.lastIndex), strings.Compare(a.id, b.id))
	}).id
}

// lastIf orders two by whether something speaks against them.
func lastIf(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// transferCandidate is a voter that could lead instead of this node.
type transferCandidate struct {
	id          string
	priority    int
	lastIndex   uint64
	diskHealthy bool // its disk is
}

// eligibleVoters are the other voters that could take over at once, as this leader knows
// them: they reported just now, hold nearly all of the log, and can write to it. Their
// contents are not known to be wrong, and their links are no worse than this node's.
func (ho *handover) eligibleVoters() []transferCandidate {
	h, err := ho.health.leaderHealth()
	if err != nil {
		return nil
	}
	var fit []transferCandidate
	links := ho.cluster.links()
	for _, m := range h.Members {
		if links.Reach(m.ID) < links.Reach(ho.id) {
			continue
		}
		if r, reported := ho.reports.get(m.ID); reported && m.Voter && m.Healthy && r.differs == 0 && !r.Disk.Down() && m.ID != ho.id {
			fit = append(fit, transferCandidate{id: m.ID, priority: r.Priority, lastIndex: m.LastIndex, diskHealthy: r.Disk.Well()})
		}
	}
	return fit
}

// inTransfer reports whether a leadership transfer is in progress.
func (ho *handover) inTransfer() bool { return len(ho.transferring) > 0 }

// Unfit implements [Node.Unfit].
func (ho *handover) Unfit() error {
	if err := ho.fence.fencedOff(); err != nil {
		return err
	}
	if err := ho.Failure(); err != nil {
		return err
	}
	return ho.disk.diskProblem()
}

// MayLead implements [Node.MayLead].
func (ho *handover) MayLead() bool {
	if !ho.raft.running() || ho.leaving.Load() || !ho.verifier.stateTrusted() || ho.Unfit() != nil {
		return false
	}
	return ho.cluster.isVoter()
}

// transferCandidates lists the other voters, those first that are best off to lead. Those whose
// disk is down are left out.
func (ho *handover) transferCandidates() []string {
	others, _ := ho.cluster.voters()
	others = slices.DeleteFunc(others, func(id string) bool {
		r, ok := ho.reports.get(id)
		return ok && (r.Disk.Down() || r.differs != 0)
	})
	slices.SortStableFunc(others, func(a, b string) int { return ho.candidateRank(a) - ho.candidateRank(b) })
	return others
}

// candidateRank ranks a voter: 0 is as well off as can be known.
func (ho *handover) candidateRank(id string) int {
	r, ok := ho.reports.get(id)
	rank := 0
	for _, bad := range []bool{!r.Disk.Well(), r.LastIndex < ho.cluster.LastIndex(), !ho.reports.caughtUp(id), !ok} {
		rank *= 2
		if bad {
			rank++
		}
	}
	return rank
}

// sendTimeoutNow has a voter stand for election.
func (ho *handover) sendTimeoutNow(id string) error {
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(ho.id), Addr: []byte(ho.id),
	}}
	done := make(chan error, 1)
	go func() { // ends with the transport's own limit
		var resp raft.TimeoutNowResponse
		done <- ho.transport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), req, &resp)
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(electionWait):
		return command.ErrPeer.With("no answer")
	}
}

// yieldLeadership hands leadership over, if this node leads and another voter can.
func (ho *handover) yieldLeadership(ctx context.Context) error {
	if !ho.cluster.isLeader() {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	if err := ho.StepDown(bounded); err != nil {
		return fmt.Errorf("hand leadership over: %w", err)
	}
	return nil
}

// Leave implements [Node.Leave].
func (ho *handover) Leave(ctx context.Context) error {
	ho.leaving.Store(true)
	return ho.StepDown(ctx)
}
