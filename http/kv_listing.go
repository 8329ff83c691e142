package http

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
)

// skipAfter is how many keys of one folder a listing of folders passes by before it
// jumps behind the folder.
const skipAfter = 16

// listing is the state of a read of all keys under a prefix. The answer is made in pages
// of about streamPiece, all of one revision. The first one says what the headers need; a
// longer answer is streamed.
type listing struct {
	// limit is how many items the client wants, 0 for any number. more says that there
	// are others behind these.
	limit uint64
	more  bool
	// from is where the page begins, and to where it ends, unless nothing follows it.
	from, to place
	goesOn   bool
	revision uint64
}

// place is a place in a long answer: behind an item, and behind a number of them. In that
// of a transaction, the item belongs to the operation op.
type place struct {
	op    int
	after string
	count uint64
}

// readList evaluates a read of all keys under a prefix.
func (x *exchange) readList(v command.View) (err error) {
	x.resetReply()
	r := &x.read
	if v, err = r.asOf(v); err != nil {
		return err
	}
	if r.revision = r.past; r.past == 0 {
		r.revision = v.Revision()
	}
	// That of a folder in the past may take a walk over all of it, which a page must not cost.
	if r.past > 0 && r.limit > 0 {
		r.index = v.KVRevision()
	} else if r.index, err = v.PrefixRevision(r.key); err != nil {
		return err
	}
	if r.more, r.goesOn = false, false; x.knows(r.index) {
		return nil
	}
	x.out = append(x.out, '[')
	if err = x.page(v); err == nil && r.goesOn && r.limit > 0 {
		err = x.countRest(v)
	}
	// Of no keys at all there is a list, of none under a prefix there is none.
	r.found = r.to.count > 0 || r.key == "" && x.q.has(paramKeys)
	return err
}

// page appends the items from x.read.from on until the page is full or the listing ends.
func (x *exchange) page(v command.View) error {
	r := &x.read
	r.to, r.goesOn = r.from, false
	add := func(name string, rec *command.Record) bool {
		if r.limit > 0 && r.to.count == r.limit {
			r.more = true
			return false
		}
		if r.goesOn = len(x.out) >= streamPiece; r.goesOn {
			return false
		}
		if r.to.count > 0 {
			x.out = append(x.out, ',')
		}
		if rec != nil {
			x.out = appendEntry(x.out, rec)
		} else {
			x.out = jsonenc.AppendString(x.out, name)
		}
		r.to = place{after: name, count: r.to.count + 1}
		return true
	}
	var err error
	if x.q.has(paramKeys) {
		err = x.eachName(v, r.from.after, func(name string) bool { return add(name, nil) })
	} else {
		err = v.Scan(r.key, r.from.after, func(rec command.Record) bool { return add(rec.Key, &rec) })
	}
	if !r.goesOn {
		x.out = append(x.out, ']')
	}
	return err
}

// countRest finds out whether there are more items behind a page than the client wants.
func (x *exchange) countRest(v command.View) error {
	r := &x.read
	count := r.to.count
	item := func(string) bool {
		count++
		r.more = count > r.limit
		return !r.more
	}
	if x.q.has(paramKeys) {
		return x.eachName(v, r.to.after, item)
	}
	return v.ScanKeys(r.key, r.to.after, func(key string, _ uint64) bool { return item(key) })
}

// eachName calls fn for each key under the prefix, or for each folder of them when the
// client has named a separator, behind the one that came last, until fn returns false.
func (x *exchange) eachName(v command.View, last string, fn func(name string) bool) error {
	prefix, separator := x.read.key, x.q.get(paramSeparator)
	after, same := last, 0
	for jumped := true; jumped; {
		jumped = false
		err := v.ScanKeys(prefix, after, func(key string, _ uint64) bool {
			name := key
			if separator != "" {
				if i := strings.Index(key[len(prefix):], separator); i >= 0 {
					name = key[:len(prefix)+i+len(separator)]
				}
			}
			if name != last {
				last, same = name, 0
				return fn(name)
			}
			if same++; same < skipAfter {
				return true
			}
			// Keys are UTF-8, in which the byte 0xff does not occur: this sorts behind
			// all of the folder.
			after, jumped = name+"\xff", true
			return false
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// countKeys evaluates a read of how many keys there are under a prefix.
func (x *exchange) countKeys(v command.View) error {
	x.resetReply()
	r := &x.read
	v, err := r.asOf(v)
	if err != nil {
		return err
	}
	if r.index, err = v.PrefixRevision(r.key); err != nil || x.knows(r.index) {
		return err
	}
	var keys, bytes uint64
	if r.past == 0 {
		keys, bytes, err = v.TreeSize(r.key)
	} else { // which is not kept
		began := time.Now()
		serr := v.Scan(r.key, "", func(rec command.Record) bool {
			keys++
			bytes += uint64(len(rec.Key) + len(rec.Value))
			err = x.mayGoOn(int(keys), began)
			return err == nil
		})
		err = cmp.Or(err, serr)
	}
	r.found = true
	x.out = append(x.out, `{"Keys":`...)
	x.out = strconv.AppendUint(x.out, keys, 10)
	x.out = append(x.out, `,"Bytes":`...)
	x.out = strconv.AppendUint(x.out, bytes, 10)
	x.out = append(x.out, '}')
	return err
}
