package edgedb

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// rescued is a commit of a corrupt file, as far as it can be read.
type rescued struct {
	commit  boltfile.Meta
	meta    meta
	catalog *Catalog
	remains remains
	// lostVersions counts the versions that are known to be corrupt or missing.
	lostVersions int
	// confirmed is set if the totals or the spare show that no record is left over from an earlier commit.
	confirmed bool
	// outdated is set if the file shows that some of its pages are left over from earlier commits.
	outdated bool
	// indexIsWhole is set if the index alone names as many versions as the commit has, including all that were found.
	indexIsWhole bool
}

// errInconsistent means that it is unknown which records of a commit are missing or out of date.
var errInconsistent = errors.New("the intact records do not add up to one commit")

// rescueNewest returns the newest commit in t's file of which it is known what is missing. spare may
// be nil. If there is no such commit, the result holds no keys, but has the records that a Sync can
// reuse.
func rescueNewest(t *tree, spare *spare) (*rescued, error) {
	commits := t.findCommits()
	listed := len(commits)
	if listed < 2 && spare != nil && !slices.Contains(commits, spare.commit) {
		commits = append(commits, spare.commit)
	}
	unlisted := slices.Clone(commits[listed:])
	slices.SortStableFunc(commits, func(a, b boltfile.Meta) int { return cmp.Compare(b.TxID, a.TxID) })
	var unconfirmed *rescued
	nothing := &rescued{}
	for _, commit := range commits {
		t.pageSize = uint64(commit.PageSize)
		res, err := rescue(t, commit, spare, slices.Contains(unlisted, commit))
		onlyListed := listed == 1 && !slices.Contains(unlisted, commit)
		if onlyListed && errors.Is(err, errInconsistent) && res.meta.commit == 0 && len(res.remains.gaps) == 0 {
			if first := rescueFirst(t); first != nil {
				return first, nil
			}
		}
		switch {
		case err != nil && !errors.Is(err, errInconsistent):
			return nil, err
		case err == nil && res.confirmed && (unconfirmed == nil || res.lostVersions == 0):
			return res, nil
		case err == nil:
			// If the previous commit is whole, a power loss has probably torn this one.
			unconfirmed = cmp.Or(unconfirmed, res)
		case len(res.remains.records) > len(nothing.remains.records):
			nothing.remains.records = res.remains.records
			nothing.meta.totals.records = uint64(len(res.remains.records))
		}
	}
	return cmp.Or(unconfirmed, nothing), nil
}

// rescueFirst is for a new file whose remaining header is from a step of its construction, and therefore
// leads to no meta record. It returns the commit that has completed the file, or nil.
func rescueFirst(t *tree) *rescued {
	for _, root := range t.findRoots() {
		if res, err := rescue(t, root, nil, false); err == nil && res.confirmed {
			res.commit.Pages = uint64(len(t.data)) / t.pageSize
			return res
		}
	}
	return nil
}

// findCommits returns the valid meta pages of a file whose page size is unknown.
func (t *tree) findCommits() (commits []boltfile.Meta) {
	for offset := 0; offset < len(t.data) && offset <= 1<<16 && len(commits) < 2; offset = max(2*offset, 1<<10) {
		_ = boltfile.Guard(replicaName, func() error { // an unreadable page is not valid
			if m, ok := boltfile.ParseMeta(t.data[offset:]); ok && (offset == 0 || m.PageSize == int64(offset)) {
				commits = append(commits, m)
			}
			return nil
		})
	}
	return commits
}

// rescue reads one commit. unlisted is set if only spare names it, so that its pages may have been
// reused since. With errInconsistent, rescue returns the records that it has found.
func rescue(t *tree, commit boltfile.Meta, spare *spare, unlisted bool) (*rescued, error) {
	if spare != nil && spare.commit != commit {
		spare = nil
	}
	found, outdated := scanPages(t, commit, spare)
	res := &rescued{commit: commit, outdated: outdated}
	res.remains.records, res.remains.gaps = usable(found, true)
	var formatErr error
	if boltfile.Guard(replicaName, func() error { // the disk may fail to read a page a second time
		var number uint64
		if res.decode(tableFormat, func(f *bytesutil.Fields) { number = f.Uvarint() }) {
			if formatErr = checkFormat(number); formatErr != nil {
				return nil
			}
		}
		return res.reconcile(found, spare, unlisted)
	}) != nil {
		return res, errInconsistent
	}
	return res, formatErr
}

// usable returns the records that are intact, and the versions whose key is. orphans decides whether
// it takes entries of the catalog from pages that no branch leads to.
func usable(found []foundRecord, orphans bool) (records []record, missing gaps) {
	var last []byte
	open := found[0].gapAfter
	for _, r := range found[1:] {
		corrupt := !r.intact && r.key[0] != tableVersions
		unwantedOrphan := r.orphan && !orphans && r.key[0] == tableCatalog
		if corrupt || unwantedOrphan {
			open = true
			continue
		}
		if open {
			missing = append(missing, gap{last, r.key})
		}
		records, last, open = append(records, r.record), r.key, r.gapAfter
	}
	if open {
		missing = append(missing, gap{After: last})
	}
	return records, missing
}

// decode decodes the only record of a table, and reports whether it is intact.
func (res *rescued) decode(table byte, fn func(*bytesutil.Fields)) bool {
	i, ok := res.remains.search([]byte{table})
	if !ok {
		return false
	}
	f := bytesutil.Fields{Left: res.remains.records[i].value[sumsSize:]}
	fn(&f)
	return !f.Failed()
}

// reconcile sets the meta and the catalog, and finds out which records are missing.
func (res *rescued) reconcile(found []foundRecord, spare *spare, unlisted bool) error {
	hasMeta := res.decode(tableMeta, res.meta.decode)
	switch {
	case unlisted && (!hasMeta || res.meta.commit != spare.meta.commit), !hasMeta && spare == nil:
		return errInconsistent
	case spare != nil:
		res.meta = spare.meta
	}
	res.catalog = catalogOf(res.remains.records)
	if err := res.reconcileVersions(found); err != nil {
		return err
	}
	whole := spare != nil && res.reconcileCatalog(spare)
	res.confirmed = res.totals() == res.meta.totals
	if res.confirmed {
		res.remains.gaps = nil
		return nil
	}
	if res.outdated && !res.indexIsWhole {
		// Neither the gaps nor the count is reliable: an outdated page lacks new versions, and still has compacted ones.
		return errInconsistent
	}
	res.confirmed = spare != nil
	if !whole {
		// An orphan may be an old page, with a token that has since been deleted.
		records, missing := usable(found, false)
		if spare != nil && !missing.touch(tableCatalog) {
			records, missing = nil, gaps{{}} // the digest shows that some page is out of date
		}
		res.catalog = withLosses(catalogOf(records), missing, spare)
		if missing.touch(tableCatalog) {
			return nil
		}
	}
	if res.lostVersions == 0 && len(res.remains.gaps) == 0 {
		return errInconsistent // no loss explains the difference
	}
	return nil
}

// totals returns the totals of the catalog, and of the versions and entries of the index that were found.
func (res *rescued) totals() (t totals) {
	for _, r := range res.remains.records {
		if r.value != nil && r.key[0] != tableCatalog {
			t.add(1, r.key, r.value)
		}
	}
	res.catalog.Scan("", "", func(e Entry) bool {
		key := catalogKey(e.Name)
		t.add(1, key, seal(key, AppendEntry(nil, e)))
		return true
	})
	return t
}

// catalogOf returns the catalog that consists of the entries among records.
func catalogOf(records []record) *Catalog {
	var all CatalogDiff
	for _, r := range records {
		if r.key[0] == tableCatalog {
			all.Put = append(all.Put, DecodeEntry(&bytesutil.Fields{Left: r.value[sumsSize:]}))
		}
	}
	return (*Catalog)(nil).With(all)
}

// reconcileCatalog completes the catalog from spare, and reports whether the result is the commit's.
func (res *rescued) reconcileCatalog(spare *spare) bool {
	if spare.catalog.Digest() == spare.digest {
		res.catalog = spare.catalog
	} else {
		res.catalog = res.catalog.With(spare.catalog.DiffFrom(nil))
	}
	return res.catalog.Digest() == spare.digest
}

// reconcileVersions compares the versions with the index, because each can name what the other has
// lost. It restores the index, and adds a record without a value for each missing version. If that
// accounts for every version of the commit, it closes the gaps.
func (res *rescued) reconcileVersions(found []foundRecord) error {
	r, m := &res.remains, &res.meta
	indexed := r.readIndex(found)
	var added []record
	var count uint64
	res.indexIsWhole = uint64(len(indexed)) == m.totals.versions && !namesCompacted(indexed, m.compacted)

	for i := range r.records {
		rec := &r.records[i]
		var v version
		if !v.decode(rec.key) {
			continue
		}
		if v.at.Revision > max(m.head.Revision, m.staged.Revision) {
			return errInconsistent
		}

		count++
		key := indexKey(v.at)
		if _, ok := r.search(key); !ok {
			added = append(added, record{key, seal(key, []byte(v.key)), true})
			res.outdated = res.outdated || !r.gaps.hide(key)
			if v.at.Before(m.compacted) && !r.gaps.hide(key) {
				// Compaction may have removed the version, along with the delete that followed it.
				*rec, count = record{key: version{key: v.key, at: v.at}.encode()}, count-1
			} else {
				res.indexIsWhole = false
			}
		}
		delete(indexed, v.at)
		if !rec.intact {
			res.lostVersions++
		}
	}

	for at, key := range indexed {
		lost := version{key: key, at: at}.encode()
		added = append(added, record{key: lost})
		res.outdated = res.outdated || !r.gaps.hide(lost)
		count++
		res.lostVersions++
	}

	switch {
	case count == m.totals.versions:
		r.gaps = nil
	case count > m.totals.versions || !r.gaps.touch(tableIndex) || !r.gaps.touch(tableVersions):
		return errInconsistent
	}

	r.records = append(r.records, added...)
	slices.SortFunc(r.records, func(a, b record) int { return bytes.Compare(a.key, b.key) })
	for _, rec := range r.records {
		if v := (version{}); !rec.intact && v.decode(rec.key) {
			r.lostKeys = append(r.lostKeys, v.key)
		}
	}
	return nil
}

// namesCompacted reports whether an index has two versions of a key before the position that compaction
// has reached. One of them is then from an outdated page, and may be counted in place of a missing one.
func namesCompacted(indexed map[command.Position]string, compacted command.Position) bool {
	seen := map[string]bool{}
	for at, key := range indexed {
		if at.Before(compacted) {
			if seen[key] {
				return true
			}
			seen[key] = true
		}
	}
	return false
}

// readIndex returns the key that changed at each position in the index.
func (r *remains) readIndex(found []foundRecord) map[command.Position]string {
	indexed, corrections := map[command.Position]string{}, 0
	for _, rec := range found {
		at, ok := parseIndexKey(rec.key)
		if ok && rec.intact {
			indexed[at] = string(rec.value[sumsSize:])
		} else if ok && corrections < maxCorrections {
			corrections++
			if key, ok := correctOneByte(rec.value); ok && r.gaps.hide(version{key: key, at: at}.encode()) {
				indexed[at] = key
			}
		}
	}
	return indexed
}

// The limits of correctOneByte's work: the entries of one commit that it is tried on, and their size.
const (
	maxCorrections   = 64
	maxCorrectedSize = 256
)

// correctOneByte returns the body of a corrupt record, if changing one byte makes it match its
// checksum. The result only ever names a key as lost, so that its neighbors can be served.
func correctOneByte(value []byte) (body string, ok bool) {
	if len(value) > sumsSize+maxCorrectedSize {
		return "", false
	}
	keySum, want, b := binary.BigEndian.Uint32(value), binary.BigEndian.Uint32(value[4:]), bytes.Clone(value[sumsSize:])
	for i := range b {
		for range 256 {
			b[i]++
			if bytesutil.CRC32C(keySum, b) == want {
				return string(b), true
			}
		}
	}
	return "", false
}
