package edge

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// reportLocks tells the leader of the locks in the replica, which is at head, if p says that they may be lost.
// It returns an error if the report must be repeated.
func (f *feedReader) reportLocks(ctx context.Context, p protocol.Plan, head edgedb.Head) error {
	common, head := p.LostAfter, head.WithCatalogOf(edgedb.Head{})
	if (!p.Lost && common == 0) || head == f.witnessed {
		return nil
	}
	open := func() (command.View, error) {
		v, err := f.cfg.Replica.View()
		if err == nil {
			v.AllowPartial()
		}
		return witnessView{v, common}, err
	}
	err := lossreport.ReportLostLocks(ctx, open, common, func(ctx context.Context, w command.Witness) error {
		// Deferred changes may have deleted the key of a lock that is still held.
		w.Wall, w.Unreadable = head.Wall, w.Unreadable || f.cfg.Replica.Corruptions() != nil || f.cfg.Replica.Deferred().Until > common
		if !w.ConcernsLocks() { // the upstream has reported the revision
			return nil
		}
		return f.sendWitness(ctx, w)
	})
	if !command.IsUnheard(err) {
		f.witnessed = head
	}
	if err == nil {
		f.heard.note(f.cfg.Replica, head)
	}
	return f.checkLocksReported(p, err)
}

// reportMissedLocks tells the leader if the cluster has lost revisions of which the edge has the catalog but
// not the keys, as with a full disk. The edge's clients may have acquired locks in them, unless it is paused.
func (f *feedReader) reportMissedLocks(ctx context.Context, p protocol.Plan, head edgedb.Head, next *edgedb.Catalog) error {
	if f.paused || head.CatalogRevision <= head.Revision || !protocol.Skips(next, head.CatalogRevision) {
		return nil
	}
	w := command.Witness{Epoch: head.Epoch, Revision: head.CatalogRevision, Unreadable: true}
	return f.checkLocksReported(p, w.Send(ctx, f.sendWitness))
}

// reportLostReplica tells the leader if the cluster has lost revisions that the edge had before it lost its
// whole replica. It returns an error if the report must be repeated.
func (f *feedReader) reportLostReplica(ctx context.Context, next *edgedb.Catalog) error {
	head := f.cfg.Replica.HeadAtOpen()
	w := command.Witness{Epoch: head.Epoch, Revision: head.Revision, Lineage: recovery.Hex(head.Lineage), Wall: head.Wall, Unreadable: true}
	if head == f.witnessed || protocol.HistoryIn(next).Compare(recovery.LastWriteOf(w)).Relation != recovery.Lost {
		return nil
	}
	err := w.Send(ctx, f.sendWitness)
	if err == nil {
		err = w.ReportRecords(ctx, []command.WitnessedRecords{{Incomplete: true}}, f.sendWitness)
	}
	if !command.IsUnheard(err) {
		f.witnessed = head
	}
	return f.checkLocksReported(protocol.Plan{Lost: f.from.currentRoute().Fresh}, err)
}

// sendWitness sends w to the leader, also while the edge is paused and forwards no requests.
func (f *feedReader) sendWitness(ctx context.Context, w command.Witness) error {
	q := protocol.Query{Kind: protocol.QueryWitness, Arg: string(bytesutil.MustJSON(w))}
	_, err := f.ask(ctx, q)
	if errors.Is(err, command.ErrPaused) {
		if _, err = f.from.link.Call(ctx, protocol.MethodQuery, bytesutil.MustJSON(q), 0); err != nil && wasNotSent(err) {
			return command.ErrNoLeader.With("%v", err)
		}
	}
	return err
}

// checkLocksReported returns the error of a report that must be repeated, and logs any other. Only p.Lost
// shows that the leader is reachable, and an edge that is cut off must still follow its sibling.
func (f *feedReader) checkLocksReported(p protocol.Plan, err error) error {
	if command.IsUnheard(err) && p.Lost {
		return err
	} else if err != nil {
		f.log.Warn(command.UnreportedLocks, "error", err)
	}
	return nil
}

// reportRecords tells the leader of the security records that differ between two catalogs, if the cluster has
// lost the old one, which belongs to head. It returns an error if the report must be repeated.
func (f *feedReader) reportRecords(ctx context.Context, p protocol.Plan, head edgedb.Head, old, next *edgedb.Catalog) error {
	w := command.Witness{Epoch: head.Epoch, Revision: max(head.Revision, head.CatalogRevision)}
	if !p.Loses(w.Revision, next) || hasRecoveredCatalog(p, head, next) {
		return nil
	}
	err := w.ReportRecords(ctx, replacedRecords(old, next), f.sendWitness)
	if command.IsUnheard(err) && p.Lost {
		return err
	} else if err != nil {
		f.log.Warn("cannot tell the leader of the security changes that the cluster has lost; check the tokens, lockouts and site policies", "error", err)
	}
	return nil
}

// hasRecoveredCatalog reports whether an edge at head has a catalog from after the last recovery, although its
// keys are from before. Later changes of that catalog are no losses.
func hasRecoveredCatalog(p protocol.Plan, head edgedb.Head, next *edgedb.Catalog) bool {
	var jump uint64
	for _, f := range next.Cluster().Forks {
		jump = max(jump, f.Begins)
	}
	return head.Revision < jump && jump <= head.CatalogRevision && p.Target != nil && head.CatalogRevision <= p.Target.Revision
}

// replacedRecords returns the old versions of the security records that differ in next, and says if
// corruption may hide a deletion.
func replacedRecords(old, next *edgedb.Catalog) (reports []command.WitnessedRecords) {
	diff := next.DiffFrom(old)
	names := diff.Delete
	for _, e := range diff.Put {
		if _, had := old.Get(e.Name); had || (!protocol.IsPartial(old) && !old.MayHaveLost(e.Name)) {
			names = append(names, e.Name)
		} else if len(reports) == 0 && old.MayHaveLost(e.Name) && command.IsSecurityRecord(strings.TrimPrefix(e.Name, edgedb.EntryOfSetting)) {
			reports = append(reports, command.WitnessedRecords{Incomplete: true})
		}
	}
	for chunk := range slices.Chunk(names, lossreport.RecordsPerReport) {
		r := command.WitnessedRecords{Versions: map[string]command.RecordVersion{}}
		for _, entry := range chunk {
			if name, ok := strings.CutPrefix(entry, edgedb.EntryOfSetting); ok && command.IsSecurityRecord(name) {
				e, _ := old.Get(entry)
				r.Versions[name] = e.Version()
				r.AddValue(name, e.Value)
			}
		}
		if len(r.Versions) > 0 {
			reports = append(reports, r)
		}
	}
	return reports
}

// witnessView infers the retained locks from the history after the revision common.
type witnessView struct {
	command.View
	common uint64
}

// RetainedLocks calls fn for the lossreport.DeletedLocks under prefix.
func (v witnessView) RetainedLocks(prefix string, fn func(key, session string) bool) error {
	var deleted lossreport.DeletedLocks
	after := command.EndOf(max(v.common, v.OldestRevision(), v.Restored()))
	err := v.ChangesAfter(prefix, after, v.Revision(), func(c command.Change) bool {
		if c.Record.Session != "" {
			deleted.Remove(c.Record.Key)
		} else if c.Deleted {
			before, _ := v.ChangeAt(c.Prev) // empty if it is no longer in history
			if rec := before.Record; rec.Session != "" {
				deleted.Add(command.WitnessedLock{Key: []byte(rec.Key), Session: command.Session{ID: strings.Clone(rec.Session)}})
			}
		}
		return true
	})
	for _, l := range deleted {
		if !fn(string(l.Key), l.Session.ID) {
			break
		}
	}
	if command.IsReplaying(err) {
		return nil // the report says that locks may be missing
	}
	return err
}
