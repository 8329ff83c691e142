package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Journal is a workload in which each writer appends numbered keys to its own sequence, and writes
// the next key only after the previous one is acknowledged. It is unrelated to backup journals.
//
// It checks that no acknowledged entry is lost at any node, and that each replica holds a gapless
// prefix of the sequence that never shrinks. A consistent read must return all acknowledged
// entries, and a stale read all that are older than its reported staleness.
type Journal struct {
	length []atomic.Int64 // number of acknowledged entries in each journal
}

// NewJournal returns a new Journal workload.
func NewJournal() *Journal { return &Journal{} }

// JournalEntry is the Op.In of "append". Number counts a journal's entries from 1.
type JournalEntry struct{ Journal, Number int }

// JournalRead is the Op.In of "read". It reads the entries of a journal after the entry After, in
// stale or consistent mode.
type JournalRead struct {
	Journal, After int
	Consistent     bool
}

// JournalSeen is the Op.Out of a read.
type JournalSeen struct {
	// First and Last are the lowest and highest entry returned, or 0 if there were none. Gap is the
	// first entry missing between them, or 0.
	First, Last, Gap int
	Staleness        time.Duration
	StalenessKnown   bool
}

// Name implements Workload.
func (*Journal) Name() string { return "journal" }

// Setup implements Workload.
func (j *Journal) Setup(_ context.Context, e *Env) error {
	j.length = make([]atomic.Int64, max(1, e.Clients/3))
	return nil
}

func journalKey(journal, number int) string { return fmt.Sprintf("journal/%02d/%08d", journal, number) }

// Clients implements Workload. Each journal has one writer, which uses the voters, and each node
// has one reader.
func (j *Journal) Clients(ctx context.Context, e *Env) {
	voters := e.Voters()
	e.each(len(j.length)+len(e.Nodes), func(id int) {
		if id < len(j.length) {
			j.write(ctx, e, id, voters)
		} else {
			j.follow(ctx, e, id, e.Nodes[id-len(j.length)])
		}
	})
}

// write appends to a journal, retrying each entry until it is acknowledged.
func (j *Journal) write(ctx context.Context, e *Env, id int, nodes []*Node) {
	r := e.Rand(j.Name(), id)
	for number := 1; ; {
		n, release, ok := e.Pick(ctx, r, nodes)
		if !ok {
			return
		}
		p := e.History.Call(history.Op{Workload: j.Name(), Client: id, Node: n.Name, Name: "append", In: JournalEntry{id, number}})
		a, err := n.Do(ctx, http.MethodPut, Key(journalKey(id, number)), fmt.Append(nil, number))
		release()
		if recordOutcome(p, a, err, func(a Response) (any, error) {
			if !a.True() {
				return nil, fmt.Errorf("a plain put answered %.100q", a.Body)
			}
			return a.Index()
		}) == history.Decided {
			j.length[id].Store(int64(number))
			number++
		}
		retry.Sleep(ctx, 2*time.Millisecond)
		e.Pause(ctx, r)
	}
}

// tail is the number of recent entries that a reader requests.
const tail = 100

// follow repeatedly reads the most recent entries of the journals at one node.
func (j *Journal) follow(ctx context.Context, e *Env, id int, n *Node) {
	r := e.Rand(j.Name(), id)
	for ctx.Err() == nil {
		in := JournalRead{Journal: r.IntN(len(j.length)), Consistent: r.IntN(8) == 0}
		in.After = max(0, int(j.length[in.Journal].Load())-tail)
		if !j.read(ctx, e, id, n, in) {
			retry.Sleep(ctx, 20*time.Millisecond)
		}
		retry.Sleep(ctx, 20*time.Millisecond)
		e.Pause(ctx, r)
	}
}

func (j *Journal) read(ctx context.Context, e *Env, client int, n *Node, in JournalRead) bool {
	p := e.History.Call(history.Op{Workload: j.Name(), Client: client, Node: n.Name, Name: "read", In: in})
	mode := "stale"
	if in.Consistent {
		mode = "consistent"
	}
	prefix := fmt.Sprintf("journal/%02d/", in.Journal)
	a, err := n.Do(ctx, http.MethodGet, Key(prefix)+"?keys&"+mode+"&after="+url.QueryEscape(journalKey(in.Journal, in.After)), nil)
	switch {
	case err != nil:
		p.Refused(err.Error())
		return false
	case a.Status != http.StatusOK && a.Status != http.StatusNotFound:
		p.Refused(fmt.Sprintf("%d %.200s", a.Status, a.Body))
		return false
	}
	seen, err := journalSeen(a, prefix)
	if err != nil {
		p.Decided(Broken{err.Error()})
		return false
	}
	p.Decided(seen)
	return true
}

func journalSeen(a Response, prefix string) (s JournalSeen, err error) {
	if s.Staleness, s.StalenessKnown, err = a.Staleness(); err != nil || a.Status == http.StatusNotFound {
		return s, err
	}
	var keys []string
	if err := json.Unmarshal(a.Body, &keys); err != nil {
		return s, err
	}
	for _, key := range keys {
		var number int
		if _, err := fmt.Sscanf(strings.TrimPrefix(key, prefix), "%d", &number); err != nil || number <= s.Last {
			return s, fmt.Errorf("key %q after entry %d of %s", key, s.Last, prefix)
		}
		switch {
		case s.First == 0:
			s.First = number
		case number != s.Last+1 && s.Gap == 0:
			s.Gap = s.Last + 1
		}
		s.Last = number
	}
	return s, nil
}

// Finish implements Workload. It reads every journal in full at every node.
func (j *Journal) Finish(ctx context.Context, e *Env) error {
	for id := range j.length {
		for i, n := range e.Nodes {
			for _, consistent := range []bool{false, true} {
				if !j.read(ctx, e, len(j.length)+i, n, JournalRead{Journal: id, Consistent: consistent}) {
					return fmt.Errorf("%s does not say what it has of journal %d", n, id)
				}
			}
		}
	}
	return nil
}

// Check implements Workload.
func (*Journal) Check(ops []history.Op) []Anomaly {
	found := broken(ops)
	report := func(kind, text string, ops ...history.Op) { found = append(found, anomaly(kind, text, ops...)) }
	called := map[JournalEntry]history.Op{} // the first attempt for each entry
	acknowledged := map[int][]history.Op{}  // by journal, in order
	longest := map[[2]string][]history.Op{} // reads by journal and node, sorted by return time
	reads := slices.DeleteFunc(slices.Clone(ops), func(o history.Op) bool { _, ok := o.Out.(JournalSeen); return !ok })
	for _, o := range ops {
		entry, ok := o.In.(JournalEntry)
		if !ok {
			continue
		}
		if _, again := called[entry]; !again {
			called[entry] = o
		}
		if _, ok := o.Out.(uint64); ok {
			acknowledged[entry.Journal] = append(acknowledged[entry.Journal], o)
		}
	}
	place := func(o history.Op) [2]string {
		return [2]string{fmt.Sprint(o.In.(JournalRead).Journal), o.Incarnation()}
	}
	for _, o := range reads {
		longest[place(o)] = append(longest[place(o)], o)
	}
	for where, at := range longest {
		slices.SortStableFunc(at, func(a, b history.Op) int { return cmp.Compare(a.Return, b.Return) })
		records := at[:0] // keep only reads that saw more than all earlier ones
		for _, o := range at {
			if len(records) == 0 || o.Out.(JournalSeen).Last > records[len(records)-1].Out.(JournalSeen).Last {
				records = append(records, o)
			}
		}
		longest[where] = records
	}
	for _, o := range reads {
		in, seen := o.In.(JournalRead), o.Out.(JournalSeen)
		// last is an upper bound for the journal's length in the state that this read saw.
		last := max(seen.Last, in.After)
		switch {
		case seen.Gap > 0:
			report("no prefix", fmt.Sprintf("entry %d is missing before %d", seen.Gap, seen.Last), o)
		case seen.First > in.After+1:
			report("no prefix", fmt.Sprintf("entry %d is missing before %d", in.After+1, seen.First), o)
		}
		if wrote, ok := called[JournalEntry{in.Journal, seen.Last}]; seen.Last > 0 && (!ok || o.Before(wrote)) {
			report("out of nothing", fmt.Sprintf("entry %d had not been written", seen.Last), o)
		}
		if before, ok := lastBefore(longest[place(o)], o.Call); ok && before.Out.(JournalSeen).Last > last {
			report("went back", fmt.Sprintf("from %d entries to %d", before.Out.(JournalSeen).Last, last), before, o)
		}
		age, checked := seen.Staleness, seen.StalenessKnown
		kind := "older than it says"
		if in.Consistent {
			age, checked, kind = 0, true, "lost"
		}
		if ack, ok := lastBefore(acknowledged[in.Journal], o.Call-age); checked && ok && ack.In.(JournalEntry).Number > last {
			report(kind, fmt.Sprintf("entry %d was acknowledged, %d is the last one there", ack.In.(JournalEntry).Number, last), ack, o)
		}
	}
	return found
}

// lastBefore returns the last of ops that returned before the given time. ops must be sorted by
// return time.
func lastBefore(ops []history.Op, point time.Duration) (history.Op, bool) {
	i, _ := slices.BinarySearchFunc(ops, point, func(o history.Op, m time.Duration) int { return cmp.Compare(o.Return, m) })
	if i == 0 {
		return history.Op{}, false
	}
	return ops[i-1], true
}
