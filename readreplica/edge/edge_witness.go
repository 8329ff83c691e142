package edge

import (
	"context"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/subset"
)

// reportLocks tells the leader of the locks that the replica has got after the revision common. With untilHeard,
// it returns an error if the report must be repeated.
func (f *follower) reportLocks(ctx context.Context, common uint64, untilHeard bool) error {
	open := func() (command.View, error) {
		v, err := f.cfg.Replica.View()
		if err == nil {
			v.AllowPartial()
		}
		return witnessView{v, common}, err
	}
	if err := command.ReportLostLocks(ctx, open, common, func(ctx context.Context, w command.Witness) error {
		if !w.ConcernsLocks() { // the upstream has reported the revision
			return nil
		}
		w.Wall = f.cfg.Replica.State().Head.Wall
		_, err := f.ask(ctx, query{queryWitness, string(bytesutil.MustJSON(w))})
		return err
	}); command.IsUnheard(err) && untilHeard {
		return err
	} else if err != nil {
		f.log.Warn(command.UnreportedLocks, "error", err)
	}
	return nil
}

// reportRecords tells the leader of the security records that differ between two catalogs, if the cluster has
// lost the old one, which belongs to head. It returns an error if the report must be repeated.
func (f *follower) reportRecords(ctx context.Context, p plan, head subset.Head, old, next *subset.Catalog) error {
	w := command.Witness{Epoch: head.Epoch, Revision: max(head.Revision, head.CatalogRevision)}
	if !p.loses(w.Revision, next) {
		return nil
	}
	err := w.ReportRecords(ctx, replacedRecords(old, next), func(ctx context.Context, w command.Witness) error {
		_, err := f.ask(ctx, query{queryWitness, string(bytesutil.MustJSON(w))})
		return err
	})
	if command.IsUnheard(err) && p.Lost {
		return err
	} else if err != nil {
		f.log.Warn("cannot tell the leader of the security changes that the cluster has lost; check the tokens, lockouts and site policies", "error", err)
	}
	return nil
}

// replacedRecords returns the old versions of the security records that differ in next.
func replacedRecords(old, next *subset.Catalog) (reports []command.WitnessedRecords) {
	diff := next.DiffFrom(old)
	names := diff.Delete
	_, damaged := old.Get(subset.EntryLost)
	for _, e := range diff.Put {
		if _, had := old.Get(e.Name); had || !isPartial(old) && !damaged {
			names = append(names, e.Name)
		}
	}
	for chunk := range slices.Chunk(names, command.RecordsPerReport) {
		r := command.WitnessedRecords{Versions: map[string]command.RecordVersion{}}
		for _, entry := range chunk {
			if name, ok := strings.CutPrefix(entry, subset.EntryOfSetting); ok && command.IsSecurityRecord(name) {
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

// RetainedLocks calls fn for the command.DeletedLocks under prefix.
func (v witnessView) RetainedLocks(prefix string, fn func(key, session string) bool) error {
	var deleted command.DeletedLocks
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
	return err
}
