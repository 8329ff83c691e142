package http

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// skipAfter is the number of keys in one folder that a listing with a separator scans before it
// seeks to the end of the folder. A folder is a key prefix that ends with the separator.
const skipAfter = 16

// listing is the state of a read of all keys under a prefix. The response is built in pages of
// about streamPiece bytes, all at the same revision. The first page determines the headers, and any
// further pages are streamed.
type listing struct {
	keys command.Range
	// limit is the maximum number of items, or 0 for no limit. more reports whether the limit has
	// excluded any items.
	limit uint64
	more  bool
	// These cursors mark the start of the current page and, if hasNextPage is set, the start of the
	// next page.
	from, to    cursor
	hasNextPage bool
	revision    uint64
	// total is the number of records in all pages, or 0 if they have not been counted.
	total uint64
}

// cursor is a position in a paged response. It holds the last item written and the number of items
// written. In the response to a transaction, it also holds the index of the operation at which to
// continue. In a list of changes, it holds the position that the list has reached.
type cursor struct {
	op     int
	after  string
	count  uint64
	change command.Position
}

// keyRange returns the keys under prefix that the request's parameters select. It confirms before and reverse with
// the header X-Holdfast-Order, because older nodes silently ignore those parameters.
func (x *Exchange) keyRange(prefix string) command.Range {
	keys := command.Range{Prefix: prefix, After: x.Query.Get(ParamAfter), Before: x.Query.Get(ParamBefore), Reverse: x.Query.Has(ParamReverse)}
	if keys.Reverse {
		x.SetHeader("X-Holdfast-Order", "descending")
	} else if keys.Before != "" {
		x.SetHeader("X-Holdfast-Order", "ascending")
	}
	return keys
}

// readList evaluates a read of all keys under a prefix.
func (x *Exchange) readList(v command.View) (err error) {
	x.resetReply()
	r := &x.read
	if v, err = r.asOf(v); err != nil {
		return err
	}
	r.revision = r.past
	if r.past == 0 {
		r.revision = v.Revision()
	}
	// Finding the index of a prefix at a past revision may scan the whole prefix. That is too
	// expensive for a read of only a part, which uses the index of the whole store instead.
	if r.past > 0 && (r.limit > 0 || r.keys.Before != "") {
		r.index = v.KVRevision()
	} else if r.index, err = v.PrefixRevision(r.key); err != nil {
		return err
	}
	r.more, r.hasNextPage, r.total = false, false, 0
	if x.knows(r.index) {
		return nil
	}
	x.openList()
	if err = x.page(v); err == nil && r.hasNextPage && r.limit > 0 {
		err = x.countRest(v)
	} else if err == nil && r.hasNextPage && x.countsAhead() {
		r.total, _, _ = v.TreeSize(r.key) // a later page reports the error
	}
	// Listing the key names of an empty store returns an empty list. Any other empty listing is a
	// 404.
	r.found = r.to.count > 0 || (r.key == "" && x.Query.Has(ParamKeys))
	if r.to.count == 0 {
		x.keepWaitingIfAbsent(v, x.prefixStayedEmpty)
	}
	return err
}

// countsAhead reports whether a listing of several pages gets compact.CountHeader. It does if the client has a use
// for it, and the records can be counted without reading them.
func (x *Exchange) countsAhead() bool {
	r := &x.read
	whole := r.past == 0 && r.keys.After == "" && r.keys.Before == "" && x.MayReadTree(r.key)
	return whole && x.compact && !x.Query.Has(ParamKeys) && !x.s.IsEdge()
}

// page appends the items from x.read.from on until the page is full or the listing ends.
func (x *Exchange) page(v command.View) error {
	r := &x.read
	r.to, r.hasNextPage = r.from, false
	add := func(name string, rec *command.Record) bool {
		if r.limit > 0 && r.to.count == r.limit {
			r.more = true
			return false
		}
		r.hasNextPage = x.buffered() >= streamPiece
		if r.hasNextPage {
			return false
		}
		x.separate(r.to.count)
		if rec != nil {
			x.addRecord(rec)
		} else {
			x.addName(name)
		}
		r.to = cursor{after: name, count: r.to.count + 1}
		return true
	}
	var err error
	if x.Query.Has(ParamKeys) {
		err = x.eachName(v, r.from.after, func(name string) bool { return add(name, nil) })
	} else {
		v.BorrowValues()
		err = v.ScanAt(r.keys.Past(r.from.after), r.revision, func(rec command.Record) bool { return add(rec.Key, &rec) })
	}
	if !r.hasNextPage {
		x.closeList()
	}
	return err
}

// countRest scans the items after the current page to find out whether the listing exceeds the
// limit.
func (x *Exchange) countRest(v command.View) error {
	r := &x.read
	count := r.to.count
	item := func(string) bool {
		count++
		r.more = count > r.limit
		return !r.more
	}
	if x.Query.Has(ParamKeys) {
		return x.eachName(v, r.to.after, item)
	}
	return v.ScanKeysAt(r.keys.Past(r.to.after), r.revision, func(key string, _ uint64) bool { return item(key) })
}

// eachName calls fn for each key name of the listing that follows the given name, until fn
// returns false. If the request has a separator, keys are cut after the separator and each
// resulting folder is reported once.
func (x *Exchange) eachName(v command.View, last string, fn func(name string) bool) error {
	keys, separator := x.read.keys.Past(last), x.Query.Get(ParamSeparator)
	// With after=dir/, the folder dir/ is not listed again, although its keys sort after that name.
	excluded, same := keys.After, 0
	for jumped := true; jumped; {
		jumped = false
		err := v.ScanKeysAt(keys, x.read.revision, func(key string, _ uint64) bool {
			name := cmp.Or(folderOf(key, keys.Prefix, separator), key)
			if name != last && name != excluded {
				last, same = name, 0
				return fn(name)
			}
			if same++; same < skipAfter {
				return true
			}
			keys, jumped = keys.PastPrefix(name), true
			return false
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// folderOf returns key up to the first separator after prefix, or "" if it has none.
func folderOf(key, prefix, separator string) string {
	rest, under := strings.CutPrefix(key, prefix)
	if i := strings.Index(rest, separator); under && separator != "" && i >= 0 {
		return key[:len(prefix)+i+len(separator)]
	}
	return ""
}

// countKeys evaluates a read of the number and total size of the keys under a prefix.
func (x *Exchange) countKeys(v command.View) error {
	x.resetReply()
	r := &x.read
	v, err := r.asOf(v)
	if err != nil {
		return err
	}
	if r.index, err = v.PrefixRevision(r.key); err != nil || x.knows(r.index) {
		return err
	}
	scope := command.Scope{Prefix: x.Root() + r.key}
	mirrored, unknown := mirrorscope.ReadMirroredScopes(v)
	if mirrored.Within(scope).Unfinished {
		x.SetHeader("X-Holdfast-Unfinished-Mirror", "true")
	}
	if unknown == nil {
		overlaps := func(m mirrorscope.MirroredScope) bool { return m.Overlaps(scope) }
		x.SetHeader("X-Holdfast-Mirrored", strconv.FormatBool(slices.ContainsFunc(mirrored, overlaps)))
	}
	var keys, bytes uint64
	if r.past == 0 {
		keys, bytes, err = v.TreeSize(r.key)
		// Sizes are not stored for past revisions, so count by scanning.
	} else {
		began := time.Now()
		serr := v.Scan(r.key, "", func(rec command.Record) bool {
			keys++
			bytes += uint64(len(x.Root()) + len(rec.Key) + len(rec.Value)) // as stored, like TreeSize
			err = x.checkListingLimits(int(keys), began)
			return err == nil
		})
		err = cmp.Or(err, serr)
	}
	if keys == 0 {
		x.keepWaitingIfAbsent(v, x.prefixStayedEmpty)
	}
	r.found = true
	x.out = append(x.out, `{"Keys":`...)
	x.out = strconv.AppendUint(x.out, keys, 10)
	x.out = append(x.out, `,"Bytes":`...)
	x.out = strconv.AppendUint(x.out, bytes, 10)
	x.out = append(x.out, '}')
	return err
}
