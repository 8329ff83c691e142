package remotecopy

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// pair holds the source's and the target's item for one key. An item is nil if that side lacks the
// key.
type pair struct{ from, to *Item }

func (p pair) key() string { return cmp.Or(p.from, p.to).Key }

// nilIfDeleted returns nil if the item represents an absent key, and the item itself otherwise.
func nilIfDeleted(it *Item) *Item {
	if it.Deleted {
		return nil
	}
	return it
}

// differ finds the keys in which two snapshots differ. It holds at most one page of each in memory.
type differ struct {
	from, to *Snapshot
	equality
	// values is set if the callback d.found needs the source's values. For a range in which the
	// target has no keys, the values are then read along with the keys.
	values bool
	tally  *Counter
	// found is called with the differences, in key order. It may write those keys to the target,
	// even if the target is being read live.
	found func([]pair) error
}

var errBadPage = command.ErrRemote.With("the response does not match the request")

// all compares all keys.
func (d *differ) all(ctx context.Context) error {
	for rest := (Range{}); ; {
		first, err := d.to.read(ctx, Query{Range: rest, Limit: 1})
		if err != nil {
			return err
		}
		if len(first.Items) == 0 {
			return d.merge(ctx, &listing{s: d.from, q: Query{Range: rest, Values: d.values}}, &listing{ended: true})
		}
		if d.listAll {
			return d.merge(ctx, &listing{s: d.from, q: Query{Range: rest}}, &listing{s: d.to, q: Query{Range: rest}})
		}
		if rest.From, err = d.parts(ctx, rest.From); err != nil || rest.From == "" {
			return err
		}
	}
}

// parts compares one page of key ranges (see Part) by their hashes, and then compares the ranges
// that differ key by key. The argument from is the bound at which the page starts. The result is
// the bound at which the page ends, or "" after the last page.
func (d *differ) parts(ctx context.Context, from string) (end string, err error) {
	noFlags := d.lacking&command.AttrFlags != 0
	ours, err := d.from.read(ctx, Query{From: from, Split: true, NoFlags: noFlags})
	if err != nil {
		return "", err
	}
	theirs, err := d.to.read(ctx, Query{From: from, Match: ours.Parts, NoFlags: noFlags, ListTTLs: d.rewriteTTLs})
	if err != nil {
		return "", err
	}
	if len(ours.Parts) == 0 || len(theirs.Same) != len(ours.Parts) {
		return "", errBadPage
	}
	for i, part := range ours.Parts {
		switch q := (Query{Range: Range{from, part.Before}}); {
		case theirs.Same[i]:
			d.tally.equal(part.Keys)
		case i+1 < len(ours.Parts) && !theirs.Same[i+1]:
			continue // list adjacent differing parts together
		default:
			if err := d.merge(ctx, &listing{s: d.from, q: q}, &listing{s: d.to, q: q}); err != nil {
				return "", err
			}
		}
		from = part.Before
	}
	return from, nil
}

// merge compares two listings key by key.
func (d *differ) merge(ctx context.Context, from, to *listing) error {
	for {
		if err := from.fill(ctx); err != nil {
			return err
		}
		if err := to.fill(ctx); err != nil {
			return err
		}
		var pairs []pair
		for from.ready() && to.ready() && len(from.items)+len(to.items) > 0 {
			switch {
			case len(to.items) == 0 || (len(from.items) > 0 && from.items[0].Key < to.items[0].Key):
				pairs = append(pairs, pair{from: from.pop()})
			case len(from.items) == 0 || to.items[0].Key < from.items[0].Key:
				pairs = append(pairs, pair{to: to.pop()})
			default:
				pairs = append(pairs, pair{from.pop(), to.pop()})
			}
		}
		if len(pairs) == 0 {
			return nil
		}
		if err := d.comparePairs(pairs); err != nil {
			return err
		}
	}
}

// comparePairs counts the equal pairs, and passes the others to d.found.
func (d *differ) comparePairs(pairs []pair) error {
	pairs = slices.DeleteFunc(pairs, d.skips)
	different := pairs[:0]
	for _, p := range pairs {
		if !d.same(p) {
			different = append(different, p)
		}
	}
	d.tally.equal(uint64(len(pairs) - len(different)))
	return d.found(different)
}

// pairUp looks up the key of each item in the target's snapshot, and returns the resulting pairs in
// the same order.
func pairUp(ctx context.Context, items []Item, to *Snapshot) (pairs []pair, err error) {
	keys := make([]string, len(items))
	for i := range items {
		keys[i] = items[i].Key
	}
	err = to.lookUp(ctx, keys, false, func(theirs []Item) error {
		for i := range theirs {
			pairs = append(pairs, pair{nilIfDeleted(&items[len(pairs)]), nilIfDeleted(&theirs[i])})
		}
		return nil
	})
	return pairs, err
}

// lookUp reads the given keys, and calls fn for each page of results. There is one item for each
// key, in order; an absent key is marked Deleted.
func (s *Snapshot) lookUp(ctx context.Context, keys []string, values bool, fn func([]Item) error) error {
	const most = 512 // this many keys of maximum length fit into a request, even if escaped
	for ask := most; len(keys) > 0; {
		p, err := s.read(ctx, Query{Keys: keys[:min(ask, len(keys))], Values: values})
		if err != nil {
			return err
		}
		n := len(p.Items)
		if n == 0 || n > len(keys) {
			return errBadPage
		}
		if err := fn(p.Items); err != nil {
			return err
		}
		keys, ask = keys[n:], min(2*n, most)
	}
	return nil
}

// listing reads a range page by page.
type listing struct {
	s     *Snapshot
	q     Query
	items []Item
	ended bool // items is the last page
}

// ready reports whether the listing has a buffered item or has reached its end.
func (l *listing) ready() bool { return l.ended || len(l.items) > 0 }

func (l *listing) fill(ctx context.Context) error {
	if l.ready() {
		return nil
	}
	p, err := l.s.read(ctx, l.q)
	l.items, l.ended = p.Items, !p.More
	if len(p.Items) > 0 {
		l.q.From = boundAfter(p.Items[len(p.Items)-1].Key)
	} else if p.More {
		return errBadPage
	}
	return err
}

func (l *listing) pop() *Item {
	it := &l.items[0]
	l.items = l.items[1:]
	return it
}
