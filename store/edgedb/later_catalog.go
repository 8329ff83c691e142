package edgedb

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// errCatalogOutdated is the damage of a replica that cannot tell which entries its last commit withdrew.
var errCatalogOutdated = command.ErrCorrupt.With("%s has lost its last commit, so this edge may accept a deleted token until it has a link", replicaName)

// salvageCatalog looks in the file for the catalog of a commit after the current one, to which Open may
// have fallen back. It is for a replica without a spare file, such as one that an older version wrote.
// last is the content of the head file, or zero.
func (r *Replica) salvageCatalog(last progress) {
	s := r.current.Load()
	if s.reader.commit.Pages == 0 {
		return
	}
	t := *s.reader.tree
	t.remains = nil
	uncertain := last.commit != s.meta.commit && last.head.CatalogRevision > s.Head.CatalogRevision
	commits := t.findCommits()
	if len(commits) < 2 {
		commits = t.findRoots()
	}
	var later *rescued
	revision := s.Head.CatalogRevision
	for _, commit := range commits {
		listed := commit.TxID != 0
		if commit.Root == s.reader.commit.Root || (listed && commit.TxID < s.reader.commit.TxID) {
			continue
		}
		res, err := rescue(&t, commit, nil, false)
		switch {
		case listed && (err != nil || !res.confirmed):
			// Only what the branches lead to is certain, because an orphan may be an old page.
			scanned, _ := scanPages(&t, commit, nil)
			records, missing := usable(scanned, false)
			found := catalogOf(records)
			r.setInMemory(s.Head, deletedTokens(found.DiffFrom(s.Catalog), missing))
			uncertain = missing.touch(tableCatalog) || found.Digest() != r.State().Catalog.Digest()
		case err == nil && res.confirmed && res.meta.generation >= s.meta.generation && res.meta.head.CatalogRevision > revision:
			later, revision = res, res.meta.head.CatalogRevision
		}
	}
	if later != nil {
		r.setInMemory(s.Head.WithCatalogOf(later.meta.head), later.catalog.DiffFrom(s.Catalog))
	} else if uncertain {
		s.reader.file.note(errCatalogOutdated)
	}
}

// deletedTokens returns the deletes of tokens in d, apart from those that a gap explains. The rest of a
// commit that is not confirmed is unsafe to apply, because the loss of a policy can grant access.
func deletedTokens(d CatalogDiff, missing gaps) (deleted CatalogDiff) {
	for _, name := range d.Delete {
		setting, isSetting := strings.CutPrefix(name, EntryOfSetting)
		if isSetting && command.IsSettingOfOneToken(setting) && !missing.hide(catalogKey(name)) {
			deleted.Delete = append(deleted.Delete, name)
		}
	}
	return deleted
}

// findRoots returns a commit, without an ID or a list of free pages, for each page that is or was the
// root of the file.
func (t *tree) findRoots() (commits []boltfile.Meta) {
	for id := uint64(2); id < uint64(len(t.data))/t.pageSize; id++ {
		_ = boltfile.Guard(replicaName, func() error { // an unreadable page is no root
			if _, root, err := t.bucketRoot(id); err == nil && root != nil {
				commits = append(commits, boltfile.Meta{PageSize: int64(t.pageSize), Root: id})
			}
			return nil
		})
	}
	return commits
}
