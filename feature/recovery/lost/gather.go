package lost

import (
	"context"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/phrase"
)

// Gather returns the plan for all unresolved sources of lost writes: the backup, opt.Locations, and the set-aside files of all
// connected nodes. A source that the token may not read is listed in Plan.Unread.
func Gather(ctx context.Context, c *client.Client, opt Options) (*Plan, error) {
	p, err := newGathered(ctx, c, opt)
	if err != nil {
		return nil, err
	}
	files := slices.DeleteFunc(slices.Clone(opt.Locations), func(l string) bool { return !IsFile(l) })
	for _, location := range opt.Locations {
		if !slices.Contains(files, location) {
			if err := p.gatherJournal(ctx, location, location); err != nil {
				return nil, err
			}
		}
	}
	p.gatherBackup(ctx)
	for _, path := range files {
		if err := p.AddFile(ctx, path); err != nil {
			return nil, err
		}
	}
	if err := p.gatherSites(ctx); err != nil {
		return nil, err
	}
	return p, p.Compare(ctx)
}

func newGathered(ctx context.Context, c *client.Client, opt Options) (p *Plan, err error) {
	p = New(c, opt)
	p.gathered = true
	p.backup, err = c.Backup(ctx)
	return p, err
}

// Pending reports whether Gather has found a source whose lost writes have been neither recovered nor dismissed.
func (p *Plan) Pending() bool {
	return len(p.Keys)+len(p.Unread)+len(p.sites)+len(p.backup.Unrecovered) > 0
}

// gatherBackup reads the backup if it may have lost writes, and lists the journals that remain unread. It opens no location
// that a journal's writer has named, because that writer must not decide where the operator's credentials are sent.
func (p *Plan) gatherBackup(ctx context.Context) {
	b := &p.backup
	var err error
	reported := slices.ContainsFunc(b.Unrecovered, func(l command.Loss) bool { return l.Name == command.BackupJournal && !p.hasRead(l.Last) })
	if b.Settings != nil && (reported || b.Journal == nil || b.Journal.State != command.JournalCaughtUp) {
		if err = p.gatherJournal(ctx, command.BackupJournal, b.Settings.To); err != nil {
			p.warn("cannot read the backup: " + err.Error())
		}
	}
	for _, l := range b.Unrecovered {
		if !p.hasRead(l.Last) {
			p.unread(l.Label(), fmt.Errorf("it has writes up to revision %d; give its location as --from, and any key as --identity-file", l.Last.Revision))
		}
	}
}

// gatherJournal adds the timelines of a location that its writer has reported as lost, and the last one if the writer
// has not followed a promotion yet.
func (p *Plan) gatherJournal(ctx context.Context, name, location string) error {
	s, err := journal.Locate(location)
	if err != nil {
		return err
	}
	ids, err := journal.ReadIdentities(p.opt.IdentityFile)
	if err != nil {
		return err
	}
	r, err := journal.Open(ctx, s, ids)
	if err != nil {
		return err
	}
	defer r.Close()
	coverage := r.Coverage()
	if len(coverage) == 0 {
		return fmt.Errorf("%s has no backup or journal", location)
	}
	forks, err := promotionForks(ctx, p.c, coverage)
	if err != nil {
		return err
	}
	for i, span := range coverage {
		reported := slices.ContainsFunc(p.backup.Unrecovered, func(l command.Loss) bool { return samePoint(l.Last, span.Last) })
		left := i == len(coverage)-1 && slices.ContainsFunc(forks, func(k fork) bool { return k.span == i && k.kept < span.Last.Revision })
		r.Timeline = span.Timeline
		if (reported || left) && !p.hasRead(span.Last) {
			if err := p.AddJournal(ctx, name, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func (p *Plan) unread(name string, why error) {
	p.Unread = append(p.Unread, phrase.Printable(name+": "+why.Error()))
}
