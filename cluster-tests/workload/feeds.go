package workload

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Feeds is a workload that follows the changes under some prefixes. Some subscribers request one page
// of changes after another. Others use streams, which they resume with the ID of the last event.
// Subscribers switch nodes from time to time, and whenever a node fails.
//
// It checks that:
//
//   - A subscriber receives each change exactly once and in order, whichever nodes it uses.
//   - The changes are exactly the acknowledged writes, each at its index and with the correct
//     previous version.
//   - A change has the same event ID at all nodes.
//   - The initial listing of a stream is the state at a single index.
//   - A subscriber is told that history was compacted only if it really fell behind. It then starts
//     over.
//   - A stream with progress ends each revision before the next begins, and no stream ends one early.
//   - A range of keys is the state at its revision, and compacted history is gone; see feeds_ranges.go.
type Feeds struct{ subscribers []*subscriber }

// NewFeeds returns a new Feeds workload.
func NewFeeds() *Feeds { return &Feeds{} }

// Name implements Workload.
func (*Feeds) Name() string { return "feeds" }

const feedDirs, feedKeys = 3, 8 // prefixes, and keys per prefix

// Follow is the Op.In of a request for changes. For a stream, After is the Last-Event-ID, and Init
// requests an initial listing if After is empty. For a page, From is the first index.
type Follow struct {
	Prefix, After string
	Init          bool
	From          uint64
	AtEdge        bool // set for a stream that is read from an edge
	Progress      bool
}

// Event is one event of a stream. ID is the position from which a client would resume after it.
// Name is empty for an event that carries only an ID.
type Event struct {
	ID, Name string
	Change
	// Oldest is the oldest index still in the history. It is set in "compacted" events.
	Oldest uint64
	// Opened is the node's revision when the stream began. It is set in "compacted" events.
	Opened uint64 `json:",omitempty"`
	// AwaitsEnd is set for a change in a stream whose node has confirmed the parameter progress. The sync event
	// that ends its revision is recorded as an event with only an ID.
	AwaitsEnd bool `json:",omitempty"`
}

// StreamEvents is the Op.Out of a stream: the events received until it was closed.
type StreamEvents struct{ Events []Event }

// subscriber follows one prefix, with either a stream or pages.
type subscriber struct {
	id     int
	r      *rand.Rand
	in     Follow
	stream bool
	// over is set once the subscriber has seen the final change.
	over bool
}

// Setup implements Workload.
func (*Feeds) Setup(context.Context, *Env) error { return nil }

// Clients implements Workload.
func (w *Feeds) Clients(ctx context.Context, e *Env) {
	writers, subscribers := max(1, e.Clients/2), max(4, e.Clients)
	for i := range subscribers {
		id := writers + i
		f := &subscriber{id: id, r: e.Rand(w.Name(), id), stream: i%4 != 0, in: Follow{Prefix: "feeds/", From: 1}}
		if i%2 == 1 {
			f.in.Prefix = fmt.Sprintf("feeds/%d/", i%feedDirs)
		}
		if f.stream {
			f.in.Init, f.in.From, f.in.Progress = i%3 == 0, 0, i%4 != 2
			if !f.in.Init {
				f.in.After = "0" // resume from the very beginning
			}
		}
		w.subscribers = append(w.subscribers, f)
	}
	e.each(writers+subscribers+2, func(id int) {
		switch {
		case id < writers:
			w.write(ctx, e, id)
			return
		case id == writers+subscribers:
			w.listRanges(ctx, e, id)
			return
		case id > writers+subscribers:
			w.compact(ctx, e, id)
			return
		}
		f := w.subscribers[id-writers]
		for ctx.Err() == nil {
			if !f.follow(ctx, e, e.Nodes[f.r.IntN(len(e.Nodes))]) {
				retry.Sleep(ctx, time.Duration(20+f.r.IntN(100))*time.Millisecond)
			}
		}
	})
}

func (w *Feeds) write(ctx context.Context, e *Env, id int) {
	r := e.Rand(w.Name(), id)
	for i := 0; ; i++ {
		n, release, ok := e.Pick(ctx, r, e.Nodes)
		if !ok {
			return
		}
		value := fmt.Sprintf("%d.%d", id, i)
		key := func() string { return fmt.Sprintf("feeds/%d/%d", r.IntN(feedDirs), r.IntN(feedKeys)) }
		edits := []Edit{{Target: key(), Value: value}}
		switch r.IntN(12) {
		case 0:
			edits[0] = Edit{Target: fmt.Sprintf("feeds/%d/", r.IntN(feedDirs)), Delete: true}
		case 1, 2:
			edits[0] = Edit{Target: key(), Delete: true}
		case 3, 4, 5, 6:
			targets := map[string]bool{edits[0].Target: true}
			for range 1 + r.IntN(4) {
				edit := Edit{Target: key(), Value: value}
				if targets[edit.Target] {
					continue
				}
				targets[edit.Target] = true
				edit.Delete = r.IntN(4) == 0
				if edit.Delete {
					edit.Value = ""
				}
				edits = append(edits, edit)
			}
		}
		e.edit(ctx, n, w.Name(), id, edits...)
		release()
		e.Pause(ctx, r)
		e.Pause(ctx, r)
	}
}

// follow follows the prefix at one node for a random time. ok is false if the node failed to
// respond.
func (f *subscriber) follow(ctx context.Context, e *Env, n *Node) (ok bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(200+f.r.IntN(4000))*time.Millisecond)
	defer cancel()
	if f.stream {
		return f.read(ctx, e, n)
	}
	for ok = true; ok && ctx.Err() == nil && !f.over; {
		ok = f.list(ctx, e, n)
	}
	return ok
}

// list requests the next page of changes.
func (f *subscriber) list(ctx context.Context, e *Env, n *Node) (ok bool) {
	p := e.History.Call(history.Op{Workload: "feeds", Client: f.id, Node: n.Name, Name: "list", In: f.in})
	more := fmt.Sprintf("limit=%d&wait=%dms", 1+f.r.IntN(60), f.r.IntN(1500))
	a, err := n.Do(ctx, http.MethodGet, changesPath(f.in.Prefix, f.in.From, more), nil)
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		page, err := a.page()
		if err != nil {
			return nil, err
		}
		if page.Oldest == f.in.From {
			f.in.From++ // the revision of a restore has no list of changes
		} else {
			f.in.From = cmp.Or(page.Oldest, page.Next)
		}
		for _, c := range page.Changes {
			f.saw(c)
		}
		return page, nil
	}, http.StatusGone) == history.Decided
}

// saw sets f.over if c is the final change under the subscriber's prefix.
func (f *subscriber) saw(c Change) {
	f.over = f.over || (string(c.KV.Value) == last && (f.in.Prefix != "feeds/" || c.KV.Key == lastFed(feedDirs-1)))
}

// lastFed returns the key that Finish writes last under a prefix.
func lastFed(dir int) string { return fmt.Sprintf("feeds/%d/last", dir) }

// read reads a random number of events from a stream, or fewer if the stream ends or ctx is done.
func (f *subscriber) read(ctx context.Context, e *Env, n *Node) (ok bool) {
	f.in.AtEdge = n.Edge
	p := e.History.Call(history.Op{Workload: "feeds", Client: f.id, Node: n.Name, Name: "stream", In: f.in})
	path := n.URL + "/v1/changes/" + f.in.Prefix + "?stream"
	if f.in.Init {
		path += "&init"
	}
	if f.in.Progress {
		path += "&progress"
	}
	listing := strings.Contains(f.in.After, "@") || (f.in.Init && f.in.After == "")
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, path, nil)
	if err != nil {
		p.Refused(err.Error())
		return false
	}
	if f.in.After != "" {
		req.Header.Set("Last-Event-ID", f.in.After)
	}
	res, err := n.Client.Do(req)
	if err != nil {
		p.Refused(err.Error())
		return false
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		if res.StatusCode < 500 {
			p.Decided(Broken{fmt.Sprintf("a stream answered with status %d", res.StatusCode)})
		} else {
			p.Refused(res.Status)
		}
		return false
	}
	var got StreamEvents
	var event Event
	var data string
	named := false // whether the current event has an id field
	lines := bufio.NewScanner(res.Body)
	lines.Buffer(nil, 4<<20)
	for some := 1 + f.r.IntN(300); some > 0 && !f.over && lines.Scan(); {
		if lines.Text() != "" {
			field, value, _ := strings.Cut(lines.Text(), ":")
			value = strings.TrimPrefix(value, " ")
			switch field {
			case "id":
				event.ID, named = value, true
			case "event":
				event.Name = value
			case "data":
				data = value
			}
			continue
		}
		if event.Name == "heartbeat" || (event.Name == "sync" && !listing && f.in.Progress) {
			event.Name, data = "", ""
		}
		listing = listing && event.Name != "sync"
		event.AwaitsEnd = data != "" && res.Header.Get("X-Holdfast-Progress") != ""
		if data != "" {
			if err := json.Unmarshal([]byte(data), &event); err != nil {
				p.Decided(Broken{fmt.Sprintf("event %.200q: %v", data, err)})
				return false
			}
			some--
		}
		if named {
			f.in.After = event.ID
		}
		if event.Name == "compacted" {
			f.in.Init = true
			event.Opened, _ = Response{Header: res.Header}.Applied()
		}
		if named || data != "" {
			got.Events = append(got.Events, event)
			f.saw(event.Change)
		}
		event, data, named = Event{}, "", false
	}
	p.Decided(got)
	return true
}

// Finish implements Workload. It writes a final change under each prefix, and waits for all
// subscribers to receive it.
func (w *Feeds) Finish(ctx context.Context, e *Env) error {
	for d := range feedDirs {
		if err := e.editUntilDone(ctx, w.Name(), Edit{Target: lastFed(d), Value: last}); err != nil {
			return err
		}
	}
	limited, cancel := context.WithTimeout(ctx, 4*expirySlack)
	defer cancel()
	e.each(len(w.subscribers), func(i int) {
		f := w.subscribers[i]
		for j := i; limited.Err() == nil && !f.over; j++ {
			if !f.follow(limited, e, e.Nodes[j%len(e.Nodes)]) {
				retry.Sleep(limited, 100*time.Millisecond)
			}
		}
		p := e.History.Call(history.Op{Workload: w.Name(), Client: f.id, Node: e.Nodes[0].Name, Name: "last", In: f.in.Prefix})
		p.Decided(f.over)
	})
	return e.readAllLogs(ctx, w.Name())
}

// Check implements Workload.
func (w *Feeds) Check(ops []history.Op) []Anomaly {
	past, found := checkWriters(ops)
	if past == nil {
		return found
	}
	if past.whole() {
		found = append(found, past.predecessors()...)
	}
	found = append(found, past.checkRanges(ops)...)
	j := &feedChecker{past: past, ids: map[string]string{}, under: map[string][]Change{}, subscribers: map[int]*followed{}}
	for _, o := range ops {
		if o.Name == "last" && o.Out == false {
			found = append(found, anomaly("never came", "the last change was acknowledged, and a subscriber did not get it", o))
		}
		if in, ok := o.In.(Follow); ok && o.Outcome == history.Decided {
			if kind, text := j.check(o, in); kind != "" {
				j.subscribers[o.Client].lost = true // avoid follow-up anomalies
				found = append(found, anomaly(kind, text, short(o)))
			}
		}
	}
	return found
}

// short returns the request with its result replaced by a summary.
func short(o history.Op) history.Op {
	switch out := o.Out.(type) {
	case StreamEvents:
		o.Out = fmt.Sprintf("%d events", len(out.Events))
	case Page:
		o.Out = fmt.Sprintf("%d changes, next %d", len(out.Changes), out.Next)
	}
	return o
}

// feedChecker checks the changes that subscribers received against the log.
type feedChecker struct {
	past        *keyHistory
	ids         map[string]string // event ID by index and key
	under       map[string][]Change
	subscribers map[int]*followed
}

// followed is the checker's view of one subscriber's position.
type followed struct {
	placed, lost bool
	rest         []Change // logged changes under the prefix that the subscriber has not received yet
	index        uint64   // the subscriber has received all changes before this index
	k            int      // position of the last change received within index, or -1 for all
	listed       []Entry  // entries of an initial listing that is still in progress
	listedAt     string
}

// changes returns the logged changes under a prefix, starting at an index.
func (j *feedChecker) changes(prefix string, from uint64) []Change {
	all, ok := j.under[prefix]
	if !ok {
		for _, c := range j.past.Changes {
			if strings.HasPrefix(c.KV.Key, prefix) {
				all = append(all, c)
			}
		}
		j.under[prefix] = all
	}
	return all[sort.Search(len(all), func(i int) bool { return all[i].Index >= from }):]
}

// place positions a subscriber just before the index from.
func (j *feedChecker) place(f *followed, prefix string, from uint64) {
	f.placed, f.rest, f.index, f.k = true, j.changes(prefix, from), from-1, -1
}

// check advances a subscriber by one request. It returns the kind and description of an anomaly, or
// two empty strings.
func (j *feedChecker) check(o history.Op, in Follow) (kind, text string) {
	f := j.subscribers[o.Client]
	if f == nil {
		f = &followed{}
		j.subscribers[o.Client] = f
	}
	if f.lost {
		return "", ""
	}
	switch out := o.Out.(type) {
	case Page:
		return j.page(f, in, out)
	case StreamEvents:
		if in.After == "" {
			*f = followed{}
		} else if in.After == "0" {
			j.place(f, in.Prefix, 1)
		}
		for i, e := range out.Events {
			if kind, text := j.event(f, in, e); kind != "" {
				return kind, fmt.Sprintf("event %d of %d: %s", i, len(out.Events), text)
			}
		}
	}
	return "", ""
}

func (j *feedChecker) page(f *followed, in Follow, p Page) (kind, text string) {
	if !f.placed {
		j.place(f, in.Prefix, in.From)
	}
	if p.Oldest > 0 {
		if p.Oldest <= in.From || p.Oldest > j.past.From {
			return "compacted without cause", fmt.Sprintf("history goes back to %d", j.past.From)
		}
		j.place(f, in.Prefix, p.Oldest)
		return "", ""
	}
	for _, c := range p.Changes {
		if kind, text := j.next(f, in.Prefix, c); kind != "" {
			return kind, text
		}
		if c.Index >= p.Next {
			return "gap", fmt.Sprintf("the list goes to index %d, and on at %d", c.Index, p.Next)
		}
	}
	return j.gotAll(f, p.Next-1, -1)
}

// gotAll checks a response which claims that the subscriber has all changes up to position k of an
// index. A k of -1 means the whole index.
func (j *feedChecker) gotAll(f *followed, index uint64, k int) (kind, text string) {
	switch {
	case len(f.rest) > 0 && (f.rest[0].Index < index || (f.rest[0].Index == index && k < 0)):
		return "gap", fmt.Sprintf("%+v was left out before %d.%d", f.rest[0], index, k)
	case index < f.index, index == f.index && k >= 0 && k < f.k:
		return "going back", fmt.Sprintf("%d.%d after %d.%d", index, k, f.index, f.k)
	}
	f.index, f.k = index, k
	return "", ""
}

// event checks one event of a stream.
func (j *feedChecker) event(f *followed, in Follow, e Event) (kind, text string) {
	id, key, listing := strings.Cut(e.ID, "@")
	id, k, inside := strings.Cut(id, ".")
	index, err := strconv.ParseUint(id, 10, 64)
	switch {
	case e.Name == "compacted":
		needed := f.index
		if f.k < 0 {
			needed++
		}
		// If the cluster's history begins right after an edge's revision, the edge cannot verify its own
		// revisions. It then ends all streams, with an event that has its new revision. The checker does
		// not know the edge's old revision, so it accepts such an event whenever history was compacted.
		unverified := in.AtEdge && e.Index > 0 && e.Oldest > 1
		if f.placed && ((e.Oldest <= needed && !unverified) || e.Oldest > j.past.From) {
			return "compacted without cause", fmt.Sprintf("index %d was needed, and history goes back to %d", needed, j.past.From)
		}
		*f = followed{}
		return "", ""
	case err != nil:
		return "broken answer", fmt.Sprintf("id %q", e.ID)
	case e.Name == "" && !inside:
		return j.gotAll(f, index, -1)
	case listing:
		if key, err = url.QueryUnescape(key); err != nil || key != e.KV.Key || (f.listedAt != "" && f.listedAt != id) {
			return "broken answer", fmt.Sprintf("id %q of %s, after a list as of %q", e.ID, e.KV.Key, f.listedAt)
		}
		f.listed, f.listedAt = append(f.listed, e.KV), id
		return "", ""
	case e.Name == "sync":
		if (f.listedAt != "" && f.listedAt != id) || e.Index != index {
			return "broken answer", fmt.Sprintf("sync of %d with id %q, after a list as of %q", e.Index, e.ID, f.listedAt)
		}
		if index >= j.past.From {
			if _, what := j.past.differs(in.Prefix, index, f.listed); what != "" {
				return "not the state it says", what
			}
		}
		j.place(f, in.Prefix, index+1)
		f.listed, f.listedAt = nil, ""
		return "", ""
	}
	place, err := strconv.Atoi(k)
	switch {
	case err == nil && e.Name == "":
		return j.gotAll(f, index, place)
	case !inside || err != nil || index != e.Index:
		return "broken answer", fmt.Sprintf("id %q of %+v", e.ID, e.Change)
	case !f.placed:
		return "broken answer", fmt.Sprintf("%+v comes before the list has ended", e.Change)
	case index == f.index && (f.k < 0 || place <= f.k):
		return "going back", fmt.Sprintf("id %q after %d.%d", e.ID, f.index, f.k)
	case e.AwaitsEnd && index > f.index && f.k >= 0:
		return "no end of a revision", fmt.Sprintf("id %q after %d.%d", e.ID, f.index, f.k)
	}
	name := fmt.Sprintf("%d %s", index, e.KV.Key)
	if other, ok := j.ids[name]; ok && other != e.ID {
		return "ids differ", fmt.Sprintf("%+v is %q, and elsewhere %q", e.Change, e.ID, other)
	}
	j.ids[name] = e.ID
	kind, text = j.next(f, in.Prefix, e.Change)
	f.index, f.k = index, place
	return kind, text
}

// next checks that c is the next change that the subscriber should receive.
func (j *feedChecker) next(f *followed, prefix string, c Change) (kind, text string) {
	switch {
	case c.Index < j.past.From:
		return "", "" // older than the log, so it cannot be checked
	case len(f.rest) > 0 && j.same(c, f.rest[0]):
		f.rest, f.index = f.rest[1:], c.Index
		return "", ""
	}
	later := j.changes(prefix, c.Index)
	for i := 0; i < len(later) && later[i].Index == c.Index; i++ {
		switch {
		case !j.same(c, later[i]):
		case len(later)-i < len(f.rest): // c comes later in the log than the expected change
			return "gap", fmt.Sprintf("%+v came, %+v did not", c, f.rest[0])
		default:
			return "repeated", fmt.Sprintf("%+v came again", c)
		}
	}
	return "not what happened", fmt.Sprintf("%+v", c)
}

// same reports whether a received change equals a logged one. At the oldest retained index the log
// does not know the previous version, so Prev and the kind of put are not compared there.
func (j *feedChecker) same(c, logged Change) bool {
	if logged.Index == j.past.From && j.past.From > 1 && (c.Op == "delete") == (logged.Op == "delete") {
		c.Op, c.Prev = logged.Op, logged.Prev
	}
	return c.Index == logged.Index && c.Op == logged.Op && c.KV.equal(logged.KV) && c.Prev == logged.Prev
}

// predecessors checks that each change names the key's previous change correctly.
func (p *keyHistory) predecessors() (found []Anomaly) {
	for _, key := range p.names {
		var before uint64
		for _, c := range p.keys[key] {
			if c.Prev.ModifyIndex != before {
				found = append(found, Anomaly{Kind: "wrong predecessor", Text: fmt.Sprintf("%+v, but the key's change before was at %d", c, before)})
			}
			before = c.Index
			if c.Op == "delete" {
				before = 0
			}
		}
	}
	return found
}
