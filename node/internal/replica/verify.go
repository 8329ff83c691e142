package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Two nodes with the same revision but different lineages have different data. That should never
// happen, and is detected at the next freshness probe. The member reports its revision and lineage,
// the leader looks up its own lineage at that revision, and the response carries the result. A
// member whose state differs serves no reads, not even stale ones, until a full state transfer has
// replaced its state.
//
// The leader is only likely to be right, not certain. So it declares a member wrong only if a
// majority of the voters agrees with the leader. A leader that differs from a majority transfers
// leadership, and is then checked like any other member.

// Verifier compares the state of the members with the leader's.
type Verifier struct {
	*core.Env
	state     core.StateReader
	transport core.MonitoredCaller
	cluster   *core.ClusterView
	reports   *core.Reports
	shortcuts *Shortcuts
	disk      *storage.DiskMonitor
	fence     *storage.Fence
	// repairNeeded has room for one request to the repairer.
	repairNeeded chan struct{}

	Divergences atomic.Uint64 // see Node.Divergences
	// voterStarts is 1 plus the number of times that this node has seen a voter start. verifiedAt
	// is the value of voterStarts when this node's state last matched the leader's. If the two
	// differ, CheckWithLeader must compare the states again.
	voterStarts, verifiedAt atomic.Uint64
	// savedLineage is the lineage of the state that setAsideIfDiverged has last saved.
	savedLineage atomic.Value
	checked      atomic.Pointer[historyCheck]
	saving       wake.Mutex // held while Config.SetAside runs
}

// CheckWithLeader verifies that a non-voter's state matches the leader's before the node serves
// current data. The voters' disks may have been rolled back while they were down, and the voters
// may since have advanced past this node. Replication could then continue on top of a different
// state. One comparison is therefore needed after each start of a voter or of this node. Voters
// skip it, because they check each other's disks in membership.Peers.Check.
func (vf *Verifier) CheckWithLeader(ctx context.Context, leader string) error {
	starts := vf.voterStarts.Load()
	err := vf.compareOnce(ctx, leader)
	if err == errNotComparable { // this node has caught up, so waiting would not help
		vf.verifiedAt.Store(starts)
		return nil
	}
	return err
}

// errNotComparable means that the leader's history does not include this node's revision.
var errNotComparable = command.ErrBehind.With("it must catch up before its replica can be compared with the leader's")

// VerifyHistory checks that the revisions of a non-voter are the cluster's, and not those of a
// history that the voters have lost. It asks the leader only once after each start of this node or
// of a voter, and does nothing while no leader is known. It returns command.ErrDiverged if the
// histories differ, and command.ErrBehind if the leader no longer has this node's revision.
func (vf *Verifier) VerifyHistory(ctx context.Context) error {
	if leader := vf.cluster.LeaderID(); leader != "" {
		return vf.compareOnce(ctx, leader)
	}
	return nil
}

// compareOnce compares this node's lineage with the leader's, unless that has been done since the
// last start of a voter.
func (vf *Verifier) compareOnce(ctx context.Context, leader string) error {
	starts := vf.voterStarts.Load()
	if vf.verifiedAt.Load() == starts || leader == vf.ID {
		return nil
	}
	if vf.cluster.Votes() {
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
		theirs, err := vf.transport.Call(ctx, leader, peerproto.MethodLineage, binary.BigEndian.AppendUint64(nil, revision))
		switch {
		case err == nil && len(theirs) == len(lineage) && command.Lineage(theirs) != lineage:
			return command.ErrDiverged.With("at revision %d", revision) // the next probe determines which node is right
		case err == nil:
			vf.verifiedAt.Store(starts)
			return nil
		case errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrHistoryAway):
			return errNotComparable
		}
		// The leader may still be applying committed entries, or the leader may have changed.
		if err := core.AwaitRetry(ctx); err != nil {
			return err
		}
		leader = cmp.Or(vf.cluster.LeaderID(), leader)
	}
}

// RecordReport runs on the leader. It stores a member's report, and returns how the member's state
// compares with the leader's.
func (vf *Verifier) RecordReport(id string, r core.Report, applied uint64) core.Comparison {
	v := vf.compare(r)
	member := vf.reports.Record(id, r, v, vf.Cfg.Clock.Monotonic(), applied)
	if compacted := r.Revision > 0 && r.Revision < vf.state.OldestRevision(); v == core.Equal || compacted || vf.disk.TransferRescues(r) {
		vf.shortcuts.seekShortcut(id, r)
	}
	if v != core.Differs {
		return v
	}
	same, different, all := vf.compareWithVoters(member.Differs, min(member.DiffersApplied, r.Applied))
	if 2*different > all {
		wake.TrySend(vf.repairNeeded, struct{}{})
	}
	if 2*same <= all {
		return core.Disputed
	}
	return core.Differs
}

// compare compares a member's reported state with this node's state at the same revision.
func (vf *Verifier) compare(r core.Report) core.Comparison {
	view, err := vf.state.View()
	if err != nil {
		return core.Unknown
	}
	defer view.Close()
	if index, revision := view.Applied(), view.Revision(); (r.Applied <= index && r.Revision > revision) || (r.Applied >= index && r.Revision < revision) {
		return core.Differs // the same entries must produce the same revisions
	}
	switch recovery.HistoryOf(view).Compare(recovery.LastWrite{Revision: r.Revision, Lineage: hex.EncodeToString(r.Lineage[:])}).Relation {
	case recovery.Shared:
		return core.Equal
	case recovery.Lost:
		return core.Differs
	default:
		return core.Unknown
	}
}

// compareWithVoters returns three counts of voters. The first counts the voters whose state is
// known to match this leader's at the given revision or applied index, including the leader itself.
// The second counts the voters whose state is known to differ at any revision. The third counts all
// voters.
func (vf *Verifier) compareWithVoters(revision, applied uint64) (same, different, all int) {
	others, self := vf.cluster.Voters()
	same = self
	for _, id := range others {
		switch r, _ := vf.reports.Get(id); {
		case r.Differs != 0:
			different++
		case r.Confirms(revision, applied):
			same++
		}
	}
	return same, different, len(others) + self
}

// outvoted reports whether this node is the leader and its state differs from that of a majority of
// the voters.
func (vf *Verifier) outvoted() bool {
	if !vf.cluster.IsLeader() {
		return false
	}
	_, different, all := vf.compareWithVoters(0, 0)
	return 2*different > all
}

// ApplyComparison acts on the leader's comparison v for the report r that this node sent. It returns
// an error if the state is still served, although it must not count as fresh.
func (vf *Verifier) ApplyComparison(r core.Report, v core.Comparison) error {
	switch v {
	case core.Equal:
		vf.forgetDivergence()
		return nil
	case core.Differs, core.Disputed:
	default:
		return nil
	}
	own, err := vf.state.LineageAsOf(r.Revision)
	if (err == nil && own != r.Lineage) || errors.Is(err, command.ErrRevisionNotReached) {
		return nil // the state has been replaced since the report
	}
	if vf.cluster.IsLeader() {
		return nil // elected since the report; the others are now compared with this node
	}
	switch doubt := vf.historyInDoubt(vf.cluster.LeaderID()); {
	case doubt && v == core.Differs:
		return vf.historyLost(r.Revision)
	case doubt:
		return command.ErrDiverged.With("at revision %d", r.Revision)
	}
	d := vf.Facts.Divergence.Load()
	if d == nil {
		d = vf.NoteDivergence(max(r.Revision, 1))
		vf.Log.Error("this replica has diverged from the leader's; reads fail until it is repaired", "revision", r.Revision)
	}
	d.Confirmed.Store(v == core.Differs)
	wake.TrySend(vf.repairNeeded, struct{}{})
	return nil
}

// NoteDivergence stops reads, because the state differs from the leader's at the given revision.
func (vf *Verifier) NoteDivergence(revision uint64) *core.Divergence {
	d := &core.Divergence{}
	d.First.Store(revision)
	vf.Facts.Divergence.Store(d)
	vf.Divergences.Add(1)
	return d
}

// forgetDivergence allows reads again, and has the repairer remove its record of the difference.
func (vf *Verifier) forgetDivergence() {
	if vf.Facts.Divergence.Swap(nil) != nil {
		wake.TrySend(vf.repairNeeded, struct{}{})
	}
}

// AnswerLineage serves MethodLineage.
func (vf *Verifier) AnswerLineage(req []byte) ([]byte, error) {
	if len(req) != 8 {
		return nil, errors.New("lineage request is truncated")
	}
	l, err := vf.state.LineageAsOf(binary.BigEndian.Uint64(req))
	return l[:], err
}

// findFirst finds the first revision at which this node's state differs from the leader's, and
// stores it in d. Once lineages differ they differ at all later revisions, so a binary search
// works. If the difference reaches back into history that either node lacks, it is taken to begin at the
// first outage that only the leader knows, or else where it can first be shown.
func (vf *Verifier) findFirst(ctx context.Context, d *core.Divergence, leader string) error {
	low, high := vf.state.OldestRevision(), d.First.Load()
	exact := false // the revision before low is known to be equal
	for low < high {
		mid := low + (high-low)/2
		switch c, err := vf.compareAt(ctx, leader, mid); {
		case err != nil:
			return err
		case c == core.Differs, c == core.Unreached:
			high = mid
		default:
			low, exact = mid+1, c == core.Equal
		}
	}
	if !exact {
		theirs, err := core.AskMember[core.Origins](ctx, vf.transport, leader, peerproto.MethodOrigins, nil)
		if err != nil {
			return err
		}
		for _, o := range theirs.Outages {
			if !slices.Contains(vf.state.Outages(), o) {
				high = min(high, o.Revision+1)
			}
		}
	}
	d.First.Store(high)
	return nil
}

// compareAt compares this node's state with the leader's at a revision. It does not ask the other voters.
func (vf *Verifier) compareAt(ctx context.Context, leader string, revision uint64) (core.Comparison, error) {
	own, err := vf.state.LineageAsOf(revision)
	if errors.Is(err, command.ErrCompacted) || errors.Is(err, command.ErrHistoryAway) || errors.Is(err, command.ErrCorrupt) {
		return core.Unknown, nil
	} else if err != nil {
		return core.Unknown, err
	}
	theirs, err := vf.transport.Call(ctx, leader, peerproto.MethodLineage, binary.BigEndian.AppendUint64(nil, revision))
	switch {
	case errors.Is(err, command.ErrCompacted), errors.Is(err, command.ErrHistoryAway):
		return core.Unknown, nil
	case errors.Is(err, command.ErrRevisionNotReached):
		return core.Unreached, nil
	case err != nil:
		return core.Unknown, err
	}
	if len(theirs) != len(own) {
		return core.Unknown, fmt.Errorf("invalid lineage of %d bytes", len(theirs))
	}
	if command.Lineage(theirs) != own {
		return core.Differs, nil
	}
	return core.Equal, nil
}

// TrustOwnState is called when this node becomes the leader. If this node's state differed from the
// previous leader's, but no majority had confirmed that it is wrong, TrustOwnState forgets the
// difference. From now on the other members are compared with this node.
func (vf *Verifier) TrustOwnState() {
	if vf.Facts.StateTrusted() {
		vf.forgetDivergence()
	}
}

// currentDivergence returns the known difference from the leader's state, or nil.
func (vf *Verifier) currentDivergence() *core.Divergence { return vf.Facts.Divergence.Load() }

// clearDivergence records that d is resolved, unless a newer divergence has replaced it.
func (vf *Verifier) clearDivergence(d *core.Divergence) { vf.Facts.Divergence.CompareAndSwap(d, nil) }

// VoterStarted makes CheckWithLeader compare the state again.
func (vf *Verifier) VoterStarted() { vf.voterStarts.Add(1) }
