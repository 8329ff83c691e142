package statefile

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// CorruptAt adds a location, consisting of a table and a key, to a corruption error. It returns
// other errors, and errors that already have a location, unchanged.
func CorruptAt(table, key []byte, err error) error {
	if !errors.Is(err, command.ErrCorrupt) || errors.As(err, new(*pages.CorruptionError)) {
		return err
	}
	from := bytes.Clone(key)
	return &pages.CorruptionError{Table: string(table), From: from, To: append(from[:len(from):len(from)], 0), Problem: pages.ProblemOf(err)}
}

// CorruptChange is CorruptAt for a corrupt or missing change at p.
func CorruptChange(p schema.Position, err error) error {
	key := p.Bytes()
	return CorruptAt(schema.BucketHistory, key[:], err)
}

// CorruptFile is like CorruptAt, for corruption whose location is unknown.
func CorruptFile(err error) error {
	if !errors.Is(err, command.ErrCorrupt) || errors.As(err, new(*pages.CorruptionError)) {
		return err
	}
	return &pages.CorruptionError{Table: pages.WholeFile, Problem: pages.ProblemOf(err)}
}

// RebuildBranches lets readers continue below a corrupt branch page. The page still counts as corrupt,
// so that the file is replaced once a peer is reachable.
func (f *File) RebuildBranches() {
	f.Sums.RebuildBranches(func(err error) { _ = f.Corruption.Add(err) })
}

// CorruptionList holds the ranges of one state file that were found corrupt and have not been
// repaired.
type CorruptionList struct {
	mu sync.Mutex
	// found is sorted by table and start key. The ranges of one table neither overlap nor touch.
	found  []CorruptRange
	notify chan<- struct{}
	log    hclog.Logger
}

// CorruptRange is an entry of a CorruptionList.
type CorruptRange struct {
	pages.CorruptionError
	found time.Time
}

// maxCorruptRanges limits the number of separate ranges. Beyond it, neighboring ranges are merged
// together with the keys between them.
const maxCorruptRanges = 256

// Attach sets the logger and the channel that is signaled for each new corrupt range. Ranges that
// were found before the call are announced immediately.
func (d *CorruptionList) Attach(notify chan<- struct{}, log hclog.Logger) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.notify, d.log = notify, log
	for i := range d.found {
		d.announce(&d.found[i])
	}
}

func (d *CorruptionList) announce(r *CorruptRange) {
	if d.notify == nil {
		return
	}
	p := r.Public()
	d.log.Error("found corruption in the state file", "table", p.Table, "from", p.From, "to", p.To, "problem", p.Problem)
	wake.TrySend(d.notify, struct{}{})
}

// Add records err if it is a pages.CorruptionError, and returns err. A range that is already
// covered is not announced again.
func (d *CorruptionList) Add(err error) error {
	e, ok := errors.AsType[*pages.CorruptionError](err)
	if !ok {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	r := CorruptRange{*e, time.Now()}
	first := 0
	for first < len(d.found) && d.found[first].before(&r) {
		first++
	}
	last := first
	for last < len(d.found) && !r.before(&d.found[last]) {
		o := &d.found[last]
		if last == first && o.covers(&r) {
			return err
		}
		r.widen(o)
		last++
	}
	d.found = slices.Replace(d.found, first, last, r)
	if len(d.found) > maxCorruptRanges {
		d.merge(first)
	}
	d.announce(&r)
	return err
}

// merge merges the range at index i with a neighbor in the same table.
func (d *CorruptionList) merge(i int) {
	if i == 0 || d.found[i-1].Table != d.found[i].Table {
		i++
	}
	if i < len(d.found) && d.found[i-1].Table == d.found[i].Table {
		d.found[i-1].widen(&d.found[i])
		d.found = slices.Delete(d.found, i, i+1)
	}
}

// before reports whether r sorts before o without touching it.
func (r *CorruptRange) before(o *CorruptRange) bool {
	if c := strings.Compare(r.Table, o.Table); c != 0 {
		return c < 0
	}
	return r.To != nil && bytes.Compare(r.To, o.From) < 0
}

func (r *CorruptRange) covers(o *CorruptRange) bool {
	coversStart := bytes.Compare(r.From, o.From) <= 0
	coversEnd := r.To == nil || (o.To != nil && bytes.Compare(o.To, r.To) <= 0)
	return r.Table == o.Table && coversStart && coversEnd
}

func (r *CorruptRange) widen(o *CorruptRange) {
	if bytes.Compare(o.From, r.From) < 0 {
		r.From = o.From
	}
	if o.To == nil || (r.To != nil && bytes.Compare(r.To, o.To) < 0) {
		r.To = o.To
	}
	if o.found.Before(r.found) {
		r.found, r.Problem = o.found, o.Problem
	}
}

// MarkRepaired removes the ranges that r covers, after r has been rewritten.
func (d *CorruptionList) MarkRepaired(r *pages.CorruptionError) {
	d.mu.Lock()
	defer d.mu.Unlock()
	repaired := CorruptRange{CorruptionError: *r}
	d.found = slices.DeleteFunc(d.found, func(r CorruptRange) bool { return repaired.covers(&r) })
}

// Abandon empties the list after its file has been replaced.
func (d *CorruptionList) Abandon() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.found, d.notify = nil, nil
}

// Ranges returns a copy of the list.
func (d *CorruptionList) Ranges() []CorruptRange {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.found)
}

// Public converts r to the form that the API shows.
func (r *CorruptRange) Public() command.Corruption {
	p := command.Corruption{Table: r.Table, Problem: r.Problem, Found: r.found}
	if r.Table == pages.WholeFile {
		return p
	}
	text := func(b []byte) string { return fmt.Sprintf("%q", bytes.TrimSuffix(b, []byte{0})) }
	if r.Table == string(schema.BucketHistory) {
		text = func(b []byte) string {
			at, _ := schema.DecodePosition(b[:min(len(b), schema.PositionSize)]) // drop the zero byte of an end bound
			return fmt.Sprintf("%d.%d", at.Rev, at.K)
		}
	}
	p.From, p.To = "the first", "the last"
	if len(r.From) > 0 {
		p.From = text(r.From)
	}
	switch {
	case r.To == nil:
	case bytes.Equal(r.To, append(slices.Clone(r.From), 0)):
		p.To = p.From
	default:
		p.To = text(r.To)
	}
	return p
}
