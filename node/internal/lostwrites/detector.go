package lostwrites

import (
	"cmp"
	"context"
	"encoding/hex"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/membership"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// If the disks of all voters are rolled back, no voter can tell, and the cluster would issue its fencing
// tokens a second time. Learners, edges and journals are witnesses of the lost revisions. The leader
// commits a command.AdvanceRevision before it responds to such a witness, which then discards its evidence.

// The leader cannot verify a witness, so these constants limit the number and the size of the jumps.
const (
	// maxJumps is the number of jumps that one process proposes. A real disk revert resets the count.
	maxJumps = 3
	// maxWitnessLead is the size of the jump for a witness whose revision is implausible.
	maxWitnessLead = 1 << 38
	// maxEdgeRevision is the highest plausible revision of an edge. Rebuilt clusters, whose revisions follow the
	// clock, reach it in 2097. Other witnesses are believed up to command.MaxAdvance.
	maxEdgeRevision = command.MaxAdvance / 2
)

// Detector advances the revisions when a witness shows that the cluster has lost some.
type Detector struct {
	*core.Env
	state     core.StateReader
	transport core.Caller
	cluster   *core.ClusterView
	reports   *core.Reports
	router    *core.Router
	reads     *request.Reader
	writes    *request.Proposer
	gate      *request.WriteGate
	journals  *storage.JournalTracker
	witnesses *request.WitnessGate
	lockouts  *membership.Lockouts
	guard     *storage.StateGuard

	jumps int // guarded by witnesses.Turn

	polling sync.Once
}

// ReportWitness implements node.Node.ReportWitness.
func (rb *Detector) ReportWitness(ctx context.Context, w command.Witness) error {
	if len(rb.state.Members()) == 0 {
		return nil
	}
	_, err := rb.router.AskLeader(ctx, peerproto.MethodWitness, w, rb.answerWitness)
	return err
}

// WitnessAt returns a function like node.Node.ReportWitness that calls the member at addr.
func WitnessAt(t core.Caller, addr string) func(context.Context, command.Witness) error {
	return func(ctx context.Context, w command.Witness) error {
		_, err := t.CallAddr(ctx, addr, peerproto.MethodWitness, bytesutil.MustJSON(w))
		return err
	}
}

func (rb *Detector) answerWitness(ctx context.Context, w command.Witness) (struct{}, error) {
	if err := rb.examine(ctx, w); err != nil {
		return struct{}{}, err
	}
	w.Trusted = w.Trusted && w.Revision < rb.state.LastJump() // otherwise the replica differs by a fault of its own
	if w.Records != nil {
		return struct{}{}, rb.examineRecords(ctx, w)
	}
	if err := cmp.Or(rb.keepRestrictions(w), rb.noteFenced(w)); err != nil || !w.ConcernsLocks() {
		return struct{}{}, err
	}
	return struct{}{}, rb.CoverLocks(w)
}

func (rb *Detector) examinePeerAhead(ctx context.Context) error {
	w := rb.witnesses.PeerAhead.Load()
	if w == nil {
		return nil
	}
	err := rb.examine(ctx, *w)
	if err == nil {
		rb.witnesses.PeerAhead.CompareAndSwap(w, nil)
	}
	return err
}

// ExamineReport must be called before a member's report is recorded. A member that differs only after its
// first report of a term has a fault of its own, unless it has entries that the leader lacks.
func (rb *Detector) ExamineReport(ctx context.Context, id string, r core.Report) error {
	if _, known := rb.reports.Get(id); (!known || r.Applied > rb.cluster.LastIndex()) && !rb.cluster.IsVoter(id) {
		if err := rb.examine(ctx, command.Witness{Name: id, Revision: r.Revision, Lineage: hex.EncodeToString(r.Lineage[:])}); err != nil {
			return err
		}
	}
	return rb.examinePeerAhead(ctx)
}

// examine runs on the leader, and advances the revisions if the cluster has lost that of w.
func (rb *Detector) examine(ctx context.Context, w command.Witness) error {
	if !rb.cluster.IsLeader() {
		return command.ErrNotLeader
	}
	if !rb.lacks(w) {
		return nil
	}
	// The witness may only have applied an entry sooner than this node, or follow a newer leader.
	p, err := rb.reads.ReadIndex(ctx)
	if err == nil {
		err = rb.reads.Await(ctx, p)
	}
	if err != nil || !rb.lacks(w) {
		return err
	}
	select {
	case rb.witnesses.Turn <- struct{}{}:
		defer func() { <-rb.witnesses.Turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !rb.lacks(w) {
		return nil
	}
	if err := rb.jumpPast(w); err != nil {
		return err
	}
	return rb.noteUnreached(w.Revision)
}

// lacks reports whether w has a revision that is not in this node's history, and that no jump has passed.
// A former home site ignores later epochs, because its tokens must stay below theirs.
func (rb *Detector) lacks(w command.Witness) bool {
	cluster, _, err := rb.cluster.ClusterTable()
	if err != nil || w.Epoch > cluster.Epoch || w.Revision < rb.state.LastJump() {
		return false
	}
	history := recovery.History{Revision: rb.state.Revision(), Outages: rb.state.Outages(), LineageAt: rb.state.LineageAt}
	return history.Compare(recovery.LastWriteOf(w)).IsMissing()
}

// jumpPast commits the jump. The caller must hold witnesses.Turn.
func (rb *Detector) jumpPast(w command.Witness) error {
	from := rb.state.Revision()
	after := w.Revision
	if after > command.MaxAdvance || (w.Site != "" && after > maxEdgeRevision) {
		after = min(after, from+maxWitnessLead, command.MaxAdvance)
	}
	log := rb.Log.With("witness", w.Name[:min(len(w.Name), 128)], "witness-revision", w.Revision, "revision", from)
	if rb.jumps == maxJumps || (rb.jumps < maxJumps && after < w.Revision) {
		log.Error("a witness of lost revisions exceeds the limits for automatic jumps; if the voters' disks were reverted, run holdfast operator advance-revision --after-rev with its revision")
	}
	if rb.jumps >= maxJumps {
		rb.jumps = maxJumps + 1 // log only once
		return nil
	}
	// The leader acts on its own behalf, and continues if the witness disconnects.
	res, err := rb.writes.Propose(rb.Ctx, &command.AdvanceRevision{After: after})
	if err = cmp.Or(err, res.Err); err != nil {
		return err
	}
	rb.jumps++
	log.Warn("the cluster has lost revisions, as when all voters' disks are reverted; advanced the revision and paused locks", "new-revision", res.Revision)
	return nil
}

// RecordUnrecovered notes in the coverage record of the journal w that it has writes which the cluster has lost, if it does.
func (rb *Detector) RecordUnrecovered(w command.Witness, has command.Coverage) error {
	if err := command.CheckJournalName(w.Name); err != nil || len(has) == 0 {
		return err
	}
	setting := command.SettingsOfCoverage + w.Name
	const attempts = 5 // the write is a check-and-set
	for range attempts {
		view, err := rb.state.View()
		if err != nil {
			return err
		}
		lost := rb.lostIntervals(view, w, has)
		record, revision, err := backupcoverage.ReadCoverageRecord(view, setting)
		view.Close()
		var added bool
		for _, span := range lost {
			span.Source, span.Name = command.SourceJournal, w.Name
			if w.Name == command.BackupJournal {
				span.Source = command.SourceBackup
			}
			added = record.AddUnrecovered(command.Loss{Interval: span, Noticed: rb.Cfg.Clock.Wall().UTC(), Location: w.Location}) || added
		}
		if !added {
			return nil
		} else if err == nil {
			err = rb.gate.SubmitOwn(record.Put(setting, revision))
		}
		if err != nil {
			return err
		}
	}
	return command.ErrBusy.With("cannot record the lost writes that the journal %q has", w.Name)
}

// lostIntervals returns the last interval of the journal w if it is lost, preceded by those that were abandoned
// within the lost writes. The cluster has lost its record of those too, as in a second revert to the same disks.
func (rb *Detector) lostIntervals(view command.View, w command.Witness, has command.Coverage) (lost command.Coverage) {
	common, diverged := rb.divergence(view, w)
	if !diverged {
		return nil
	}
	for i, span := range has[:len(has)-1] {
		if common > 0 && has[i+1].Follows != span.Last.Revision && rb.state.Outages().LostAfter(span.Last.Revision, span.Last.Time.UnixNano()) == common {
			lost = append(lost, span)
		}
	}
	last := has[len(has)-1]
	last.Last, last.Until = command.PointInTime{Epoch: w.Epoch, Revision: w.Revision, Lineage: w.Lineage, Time: w.Time}, w.Time
	return append(lost, last)
}
