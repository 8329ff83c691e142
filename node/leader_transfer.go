package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// transferLimit bounds a transfer that was asked for: a voter that does not take over
// in this time is not asked again.
const transferLimit = 3 * time.Second

// TransferLeader hands leadership to a voter, given by id or name, or, when none
// is given, to the one that suits best. It returns when that voter leads.
// Writes that arrive meanwhile wait, and go to the new leader.
//
// Errors: command.ErrNoTarget, the member cannot lead, is not level or did not take
// over; command.ErrNoLeader.
func (n *Node) TransferLeader(ctx context.Context, to string) error {
	_, err := n.atLeader(ctx, methodTransfer, []byte(to), n.answerTransfer)
	return err
}

func (n *Node) answerTransfer(ctx context.Context, to []byte) ([]byte, error) {
	if !n.isLeader() {
		return nil, command.ErrNotLeader
	}
	target, err := n.transferTarget(ctx, string(to))
	if err != nil {
		return nil, err
	}
	if target == n.id {
		return nil, nil // it leads already
	}
	if others, _ := n.voters(); len(others) == 0 {
		return nil, command.ErrNoTarget.With("there is no other voter")
	}
	ctx, cancel := context.WithTimeout(ctx, transferLimit)
	defer cancel()
	return nil, n.transferLeadership(ctx, target)
}

// transferTarget finds the voter meant by an id or a name; empty means any. What
// could not take over at once is refused here: Raft itself would depose the leader
// for a learner, or for a member that lacks entries.
func (n *Node) transferTarget(ctx context.Context, to string) (id string, err error) {
	if to == "" {
		return "", nil
	}
	// A new leader has heard from nobody yet.
	for deadline := time.Now().Add(2 * reportGrace); ; {
		h, err := n.judgeHealth()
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
		case m.Disk == command.DiskFull && n.Disk().State != command.DiskFull:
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

// StepDown hands leadership to another voter, if this node leads, and returns when
// there is a new leader. Writes that are under way are finished first, and those
// that arrive meanwhile wait and go to the new leader: none fails.
func (n *Node) StepDown(ctx context.Context) error {
	if !n.isLeader() {
		return nil
	}
	if others, _ := n.voters(); len(others) == 0 {
		return nil // nobody to hand over to
	}
	if err := n.raftStuck(); err != nil {
		return err
	}
	for n.isLeader() {
		if err := n.transferLeadership(ctx, ""); !errors.Is(err, command.ErrNotLeader) {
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
func (n *Node) transferLeadership(ctx context.Context, to string) error {
	select {
	case n.transferring <- struct{}{}: // one at a time: the next would let writes in again
		defer func() { <-n.transferring }()
	case <-ctx.Done():
		return command.ErrNoTarget.With("another transfer is under way")
	case <-n.ctx.Done():
		return command.ErrStopping
	}
	declined := map[string]bool{}
	for n.isLeader() {
		target := to
		if target == "" {
			target = n.bestCandidate(declined)
		}
		if target == "" {
			return command.ErrNoTarget.With("there is no other voter")
		}
		err := n.transferTo(ctx, target)
		if err == nil {
			return n.awaitLeader(ctx, to)
		}
		n.log.Info("leadership was not taken over, it is tried again", "by", target, "error", err)
		declined[target] = true
		if pause(ctx) != nil {
			return command.ErrNoTarget.With("%s did not take over: %v", target, err)
		}
	}
	return command.ErrNotLeader
}

// transferTo tries once to give leadership to a voter. Unless it returns nil this node goes on
// as it was.
func (n *Node) transferTo(ctx context.Context, target string) error {
	err := n.awaitLog(ctx, target) // before writes are held for it
	if err == nil {
		err = n.finishWrites(ctx)
	}
	if err == nil {
		err = n.electInstead(ctx, target)
	}
	if err == nil || !n.isLeader() {
		n.transferCount.Add(1)
		return nil
	}
	n.group.Unlock()
	return err
}

// finishWrites keeps writes out and returns when none is under way, or when the applier
// is stalled or waits for damage to be mended: then they are as good as their entries, which the next
// leader applies.
func (n *Node) finishWrites(ctx context.Context) error {
	idle := n.group.Lock()
	for {
		changed := n.changes()
		if idle == nil || n.awaitsRepair() || n.watchdog.isApplyStalled() {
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
func (n *Node) electInstead(ctx context.Context, target string) error {
	if err := n.awaitLog(ctx, target); err != nil {
		return err
	}
	if err := n.sendTimeoutNow(target); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Heartbeat)
	defer cancel()
	for {
		changed := n.changes()
		if !n.isLeader() {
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
func (n *Node) awaitLog(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, n.cfg.Heartbeat)
	defer cancel()
	if err := n.parts.Transport.AwaitReplicated(ctx, id, n.raft.CurrentTerm(), n.raft.LastIndex()); err != nil {
		return command.ErrPeer.With("it lacks entries: %v", err)
	}
	return nil
}

// awaitLeader returns when it is known who leads after a transfer, and whether it is
// the voter that was meant; "" means any but this one. Errors: command.ErrNotLeader,
// it is not; command.ErrNoLeader.
func (n *Node) awaitLeader(ctx context.Context, want string) error {
	for {
		changed := n.changes()
		switch id := n.leaderID(); {
		case id == "", id == n.id && !n.isLeader(): // not yet, or still the old news
		case id == want, want == "" && id != n.id:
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
func (n *Node) bestCandidate(declined map[string]bool) string {
	fit := n.fitVoters()
	if len(fit) == 0 {
		// Where this node's contents are wrong, all others differ: then any of them.
		others, _ := n.voters()
		others = append(n.transferCandidates(), others...)
		slices.SortStableFunc(others, func(a, b string) int { return lastIf(declined[a], declined[b]) })
		return append(others, "")[0]
	}
	return slices.MinFunc(fit, func(a, b transferCandidate) int {
		return cmp.Or(lastIf(declined[a.id], declined[b.id]), lastIf(!a.well, !b.well),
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
	id        string
	priority  int
	lastIndex uint64
	well      bool // its disk is
}

// fitVoters are the other voters that could take over at once, as this leader knows
// them: they reported just now, hold nearly all of the log, and can write to it. Their
// contents are not known to be wrong, and their links are no worse than this node's.
func (n *Node) fitVoters() []transferCandidate {
	h, err := n.judgeHealth()
	if err != nil {
		return nil
	}
	var fit []transferCandidate
	links := n.links()
	for _, m := range h.Members {
		if links.Reach(m.ID) < links.Reach(n.id) {
			continue
		}
		if r, reported := n.reports.get(m.ID); reported && m.Voter && m.Healthy && r.differs == 0 && !r.Disk.Down() && m.ID != n.id {
			fit = append(fit, transferCandidate{id: m.ID, priority: r.Priority, lastIndex: m.LastIndex, well: r.Disk.Well()})
		}
	}
	return fit
}

// inTransfer reports whether a leadership transfer is in progress.
func (n *Node) inTransfer() bool { return len(n.transferring) > 0 }

// Unfit is why this node must not lead, though Raft might elect it: nil while it may.
// A leader that becomes unfit is to be replaced at once, also when it cannot hand
// over by itself any more.
func (n *Node) Unfit() error {
	if err := n.fencedOff(); err != nil {
		return err
	}
	if err := n.Failure(); err != nil {
		return err
	}
	return n.diskProblem()
}

// MayLead reports whether this node is a voter in its latest configuration, fit to
// lead, with contents that are not known to be wrong, and not about to stop.
func (n *Node) MayLead() bool {
	if !n.running() || n.leaving.Load() || !n.contentsTrusted() || n.Unfit() != nil {
		return false
	}
	return n.isVoter()
}

// transferCandidates lists the other voters, those first that are best off to lead. Those whose
// disk is down are left out.
func (n *Node) transferCandidates() []string {
	others, _ := n.voters()
	others = slices.DeleteFunc(others, func(id string) bool {
		r, ok := n.reports.get(id)
		return ok && (r.Disk.Down() || r.differs != 0)
	})
	slices.SortStableFunc(others, func(a, b string) int { return n.lacks(a) - n.lacks(b) })
	return others
}

// lacks ranks a voter: 0 is as well off as can be known.
func (n *Node) lacks(id string) int {
	r, ok := n.reports.get(id)
	rank := 0
	for _, bad := range []bool{!r.Disk.Well(), r.LastIndex < n.raft.LastIndex(), !n.level(id), !ok} {
		rank *= 2
		if bad {
			rank++
		}
	}
	return rank
}

// sendTimeoutNow has a voter stand for election.
func (n *Node) sendTimeoutNow(id string) error {
	req := &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.id), Addr: []byte(n.id),
	}}
	done := make(chan error, 1)
	go func() { // ends with the transport's own limit
		var resp raft.TimeoutNowResponse
		done <- n.parts.Transport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), req, &resp)
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(standPatience):
		return command.ErrPeer.With("no answer")
	}
}

// yieldLeadership hands leadership over, if this node leads and another voter can.
func (n *Node) yieldLeadership(ctx context.Context) error {
	if !n.isLeader() {
		return nil
	}
	bounded, cancel := context.WithTimeout(ctx, healHandOver)
	defer cancel()
	if err := n.StepDown(bounded); err != nil {
		return fmt.Errorf("hand leadership over: %w", err)
	}
	return nil
}
