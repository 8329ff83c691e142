package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Range is the Op.In of one page of a listing. Revision is 0 for the node's current state.
type Range struct {
	After, Before string
	Reverse       bool
	Limit         int
	Revision      uint64
}

// RangePage is the Op.Out of a Range. Gone is set if its revision was compacted.
type RangePage struct {
	Entries    []Entry
	Applied    uint64
	More, Gone bool
}

// Compacted is the Op.Out of a compaction. A node that has applied Index must have no history before Oldest.
type Compacted struct{ Oldest, Index uint64 }

// listRanges pages through random ranges. Each page comes from another node, and some listings are of older revisions.
func (w *Feeds) listRanges(ctx context.Context, e *Env, id int) {
	r := e.Rand(w.Name(), id)
	bound := func() string {
		return []string{"", fmt.Sprintf("feeds/%d/", r.IntN(feedDirs)), fmt.Sprintf("feeds/%d/%d", r.IntN(feedDirs), r.IntN(feedKeys))}[r.IntN(3)]
	}
	var newest uint64
	for ctx.Err() == nil {
		in := Range{After: bound(), Before: bound(), Reverse: r.IntN(2) == 0, Limit: 1 + r.IntN(12)}
		if back := r.Uint64N(30); r.IntN(2) == 0 && back < newest {
			in.Revision = newest - back
		}
		for more := true; more && ctx.Err() == nil; e.Pause(ctx, r) {
			page := e.listRange(ctx, e.Nodes[r.IntN(len(e.Nodes))], id, in)
			if newest, more = max(newest, page.Applied), page.More; more {
				in = in.past(page)
			}
		}
	}
}

// past returns the request for the page after p.
func (in Range) past(p RangePage) Range {
	last := p.Entries[len(p.Entries)-1].Key
	if in.Reverse {
		in.Before = last
	} else {
		in.After = last
	}
	if in.Revision == 0 {
		in.Revision = p.Applied
	}
	return in
}

func (e *Env) listRange(ctx context.Context, n *Node, id int, in Range) (page RangePage) {
	p := e.History.Call(history.Op{Workload: "feeds", Client: id, Node: n.Name, Name: "range", In: in})
	path := fmt.Sprintf("/v1/kv/feeds/?recurse&stale&wait=1s&after=%s&before=%s&limit=%d", in.After, in.Before, in.Limit)
	if in.Reverse {
		path += "&reverse"
	}
	if in.Revision > 0 {
		path += fmt.Sprint("&rev=", in.Revision)
	}
	a, err := n.Do(ctx, http.MethodGet, path, nil)
	if err == nil && (in.Reverse || in.Before != "") && a.Header.Get("X-Holdfast-Order") == "" {
		p.Refused("the node has not listed a range") // it has failed, or runs an earlier release
		return page
	}
	recordOutcome(p, a, err, func(a Response) (_ any, err error) {
		page.Gone = a.Status == http.StatusGone
		if page.Gone {
			return page, nil
		}
		if page.Entries, err = a.Entries(); err == nil {
			page.Applied, err = a.Applied()
		}
		page.More = a.Header.Get("X-Holdfast-More") != "" && len(page.Entries) > 0
		return page, err
	}, http.StatusNotFound, http.StatusGone)
	return page
}

// compact drops all history every few seconds, if the environment allows that.
func (w *Feeds) compact(ctx context.Context, e *Env, id int) {
	r, voters := e.Rand(w.Name(), id), e.Voters()
	for e.MayCompact && retry.Sleep(ctx, time.Duration(r.IntN(6000))*time.Millisecond) {
		n := voters[r.IntN(len(voters))]
		p := e.History.Call(history.Op{Workload: w.Name(), Client: id, Node: n.Name, Name: "compact"})
		a, err := n.Do(ctx, http.MethodPost, "/v1/operator/compact?wait=300ms&allow=resync", nil)
		var done Compacted
		if err != nil || a.Status != http.StatusOK || json.Unmarshal(a.Body, &done) != nil {
			p.Unknown(fmt.Sprintf("%d %.200s %v", a.Status, a.Body, err))
			continue
		}
		done.Index, _ = a.Index()
		p.Decided(done)
		for _, n := range e.Nodes {
			e.listRange(ctx, n, id, Range{Limit: 1, Revision: done.Oldest - 1})
		}
	}
}

// checkRanges compares the pages of listings with the log, and with the compactions.
func (p *keyHistory) checkRanges(ops []history.Op) (found []Anomaly) {
	compactions := slices.DeleteFunc(slices.Clone(ops), func(o history.Op) bool { _, ok := o.Out.(Compacted); return !ok })
	for _, o := range ops {
		page, ok := o.Out.(RangePage)
		if !ok {
			continue
		}
		in := o.In.(Range)
		if kind, text := p.checkRange(in, page); kind != "" {
			found = append(found, anomaly(kind, text, o))
		}
		for _, compaction := range compactions {
			if c := compaction.Out.(Compacted); in.Revision > 0 && in.Revision < c.Oldest && page.Applied >= c.Index {
				found = append(found, anomaly("not compacted", "a node that had applied the compaction served older history", compaction, o))
			}
		}
	}
	return found
}

func (p *keyHistory) checkRange(in Range, page RangePage) (kind, text string) {
	at := in.Revision
	switch {
	case page.Gone && at >= p.From:
		return "compacted without cause", fmt.Sprintf("history goes back to %d", p.From)
	case len(page.Entries) > in.Limit || (page.More && len(page.Entries) < in.Limit):
		return "wrong range", fmt.Sprintf("%d keys for the limit %d", len(page.Entries), in.Limit)
	case at == 0:
		at = page.Applied
	}
	contains := func(r Range, key string) bool { return key > r.After && (r.Before == "" || key < r.Before) }
	rest := in
	for i, e := range page.Entries {
		if !contains(rest, e.Key) {
			return "wrong range", e.Key + " is outside the range or out of order"
		}
		rest = in.past(RangePage{Entries: page.Entries[:i+1]})
	}
	if page.Gone || at < p.From {
		return "", ""
	}
	covered := *p
	covered.names = slices.DeleteFunc(slices.Clone(p.names), func(key string) bool { return !contains(in, key) || (page.More && contains(rest, key)) })
	if _, what := covered.differs("feeds/", at, page.Entries); what != "" {
		return "not the state it says", what
	}
	return "", ""
}
