package node

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
)

// Equal revisions with different lineages mean different contents, which must
// never be and is found at the next freshness probe: the report names revision
// and lineage of one moment, the leader looks up its own lineage at that
// revision, and its answer carries the verdict. From then on the member answers
// no read, not even a stale one, until a full copy has replaced its contents.
//
// That the leader is the one who is right is only likely. So it says so only
// with a majority of the voters on its side; and a leader that a majority differs
// from hands over, and is then judged like everybody else.

// comparison is what a leader says of a member's contents.
type comparison uint8

const (
	unknown  comparison = iota // the leader's history does not reach there, or not yet
	equal                      // the same as the leader's
	differs                    // not the same as those of the leader and of most voters
	disputed                   // not the same as the leader's, and the voters have not decided
)

// divergence is what a node knows of the difference between its contents and the
// leader's.
type divergence struct {
	first atomic.Uint64 // the first such revision, as far as it is known
	// settled: most voters agree with the leader, so these contents are wrong.
	settled atomic.Bool
	located bool // first has been narrowed down; used by the healing loop only
}

// verifier compares the state of the members with the leader's.
type verifier struct {
	*env
	state     StateReader
	transport Caller
	cluster   *clusterView
	reports   *reports
	repairer  interface{ requestRepair() }
	shortcuts interface{ seekShortcut(id string, r Report) }
	disk      interface{ transferRescues(r Report) bool }

	// diverged is what is known of a difference to the leader's contents, nil
	// while there is none.
	diverged atomic.Pointer[divergence]
	// voterStarts counts the starts of voters that this node has met, from 1 on, and
	// verifiedAt is what it was when the contents were last seen to be the leader's: see vouch.
	voterStarts, verifiedAt atomic.Uint64
}

// checkWithLeader returns once the leader was seen to hold the same contents as this copy. The disks of
// the voters may have been put back while they were down, and have come further since than
// this copy is: its log goes on from theirs then, but not its state. So one comparison is due
// after each start of a voter, and of this node, before it answers for the present. Voters
// judge each other's disks themselves (Check).
func (vf *verifier) checkWithLeader(ctx context.Context, leader string) error {
	starts := vf.voterStarts.Load()
	if vf.verifiedAt.Load() == starts || leader == vf.id {
		return nil
	}
	if vf.cluster.isVoter() {
		vf.verifiedAt.Store(starts)
		return nil
	}
	for {
		view, err := vf.state.View()
		if err != nil {
			return err
		}
		revision, lineage := view.Revision(), view.Lineage()
		view.Close()
		theirs, err := vf.transport.Call(ctx, leader, methodLineage, binary.BigEndian.AppendUint64(nil, revision))
		switch {
		case err == nil && len(theirs) == len(lineage) && command.Lineage(theirs) != lineage:
			return command.ErrDiverged.With("at revision %d", revision) // the next probe settles who is right
		case err == nil, errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrHistoryAway):
			vf.verifiedAt.Store(starts)
			return nil
		}
		// The leader may still be applying what it has committed, or another one leads.
		if err := pause(ctx); err != nil {
			return err
		}
		leader = cmp.Or(vf.cluster.leaderID(), leader)
	}
}

// stateTrusted reports whether nothing is settled against this node's contents.
func (vf *verifier) stateTrusted() bool {
	d := vf.diverged.Load()
	return d == nil || !d.settled.Load()
}

// Diverged implements [Node.Diverged].
func (vf *verifier) Diverged() uint64 {
	if d := vf.diverged.Load(); d != nil {
		return d.first.Load()
	}
	return 0
}

// recordReport records a member's report, on the leader, and compares its contents.
func (vf *verifier) recordReport(id string, r Report, applied uint64) comparison {
	v := vf.compare(r)
	from := vf.reports.record(id, r, v, vf.cfg.Clock.Steady(), applied).differs
	if v == equal || vf.disk.transferRescues(r) {
		vf.shortcuts.seekShortcut(id, r)
	}
	if v != differs {
		return v
	}
	same, different, all := vf.compareWithVoters(from)
	if 2*different > all {
		vf.repairer.requestRepair()
	}
	if 2*same <= all {
		return disputed
	}
	return differs
}

// compare says whether what a member reports is what this node has, or had.
func (vf *verifier) compare(r Report) comparison {
	view, err := vf.state.View()
	if err != nil {
		return unknown
	}
	index, revision := view.Applied(), view.Revision()
	view.Close()
	if r.Applied <= index && r.Revision > revision || r.Applied >= index && r.Revision < revision {
		return differs // the same entries make the same revisions
	}
	switch own, err := vf.state.LineageAt(r.Revision); {
	case err != nil:
		return unknown
	case own == r.Lineage:
		return equal
	}
	return differs
}

// compareWithVoters counts the voters that have this leader's contents at a revision, itself
// included, and those of which it is known that theirs differ at any.
func (vf *verifier) compareWithVoters(revision uint64) (same, different, all int) {
	others, self := vf.cluster.voters()
	same = self
	for _, id := range others {
		switch r, _ := vf.reports.get(id); {
		case r.differs != 0:
			different++
		case r.equal >= revision && r.equal != 0:
			same++
		}
	}
	return same, different, len(others) + self
}

// outvoted reports whether this node leads with contents that most voters do not
// have.
func (vf *verifier) outvoted() bool {
	if !vf.cluster.isLeader() {
		return false
	}
	_, different, all := vf.compareWithVoters(0)
	return 2*different > all
}

// applyComparison takes in the leader's verdict on a report of this node.
func (vf *verifier) applyComparison(r Report, v comparison) {
	switch v {
	case equal:
		vf.diverged.Store(nil)
		return
	case differs, disputed:
	default:
		return
	}
	own, err := vf.state.LineageAt(r.Revision)
	if err == nil && own != r.Lineage || errors.Is(err, command.ErrRevisionNotReached) {
		return // the contents have been replaced since
	}
	if vf.cluster.isLeader() {
		return // elected since: whoever asks it next finds out who is right
	}
	d := vf.diverged.Load()
	if d == nil {
		d = &divergence{}
		d.first.Store(max(r.Revision, 1))
		vf.diverged.Store(d)
		vf.log.Error("contents differ from the leader's: no read is answered until they are replaced", "revision", r.Revision)
	}
	d.settled.Store(v == differs)
	vf.repairer.requestRepair()
}

// answerLineage serves methodLineage.
func (vf *verifier) answerLineage(req []byte) ([]byte, error) {
	if len(req) != 8 {
		return nil, errors.New("lineage request is cut off")
	}
	l, err := vf.state.LineageAt(binary.BigEndian.Uint64(req))
	return l[:], err
}

// findFirst narrows down where the contents began to differ: lineages differ from
// there on, so it takes few questions. What either side has compacted, or still
// fetches, counts as equal: then it is the first revision at which the difference can be
// shown.
func (vf *verifier) findFirst(ctx context.Context, d *divergence, leader string) error {
	low, high := vf.state.OldestRevision(), d.first.Load()
	for low < high {
		mid := low + (high-low)/2
		same, err := vf.sameAt(ctx, leader, mid)
		switch {
		case err != nil:
			return err
		case same:
			low = mid + 1
		default:
			high = mid
		}
	}
	d.first.Store(high)
	return nil
}

func (vf *verifier) sameAt(ctx context.Context, leader string, revision uint64) (bool, error) {
	own, err := vf.state.LineageAt(revision)
	if errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrHistoryAway) {
		return true, nil
	} else if err != nil {
		return false, err
	}
	theirs, err := vf.transport.Call(ctx, leader, methodLineage, binary.BigEndian.AppendUint64(nil, revision))
	switch {
	case errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrHistoryAway):
		return true, nil
	case errors.Is(err, command.ErrRevisionNotReached):
		return false, nil
	case err != nil:
		return false, err
	}
	if len(theirs) != len(own) {
		return false, fmt.Errorf("lineage of %d bytes", len(theirs))
	}
	return command.Lineage(theirs) == own, nil
}

// trustOwnState is called when this node becomes the leader. It clears a dispute that the voters
// have not decided, because the others are now compared with this node.
func (vf *verifier) trustOwnState() {
	if vf.stateTrusted() {
		vf.diverged.Store(nil)
	}
}

// currentDivergence returns the known difference from the leader's state, or nil.
func (vf *verifier) currentDivergence() *divergence { return vf.diverged.Load() }

// clearDivergence records that d is resolved, unless a newer divergence has replaced it.
func (vf *verifier) clearDivergence(d *divergence) { vf.diverged.CompareAndSwap(d, nil) }

// voterStarted makes checkWithLeader compare the state again.
func (vf *verifier) voterStarted() { vf.voterStarts.Add(1) }
