package workload

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// checkAcross requires a subscriber to be told to start over if and only if a restore has discarded the history
// after its position, or a promotion has lost that position. To a subscriber, an undo is an ordinary write.
func (*Feeds) checkAcross(ops []history.Op, past timeline) []Anomaly {
	final, _, found := agreedLog(ops)
	known := knownChanges{past: past, logs: []Log{final}, changes: map[changeID]Change{}}
	for _, r := range past {
		known.logs = append(known.logs, r.Log)
	}
	for _, l := range known.logs {
		for _, c := range l.Changes {
			known.changes[c.id()] = c
		}
	}
	for _, o := range ops {
		edits, _ := o.In.([]Edit)
		index, acknowledged := o.Out.(uint64)
		for _, e := range edits {
			if acknowledged && !e.Delete && e.Value != last && !known.add(Change{Index: index, KV: Entry{Key: e.Target, Value: []byte(e.Value)}}) {
				found = append(found, anomaly("lost", "the history of its revision lacks the write", o))
			}
		}
		if o.Name == "last" && o.Out == false {
			found = append(found, anomaly("never came", "the last change was acknowledged, and a subscriber did not get it", o))
		}
	}
	all := stretches(ops)
	for _, s := range all {
		for _, c := range s.changes {
			if !known.add(c) {
				found = append(found, anomaly("not what happened", fmt.Sprintf("%+v", c), short(s.op)))
			}
		}
	}
	for _, s := range all {
		for _, check := range []func(*stretch) (kind, text string){known.checkListing, known.checkChanges, past.checkReset} {
			if kind, text := check(s); kind != "" {
				found = append(found, anomaly(kind, fmt.Sprintf("between revisions %d and %d: %s", s.after, s.reached, text), short(s.op)))
			}
		}
	}
	return append(found, broken(ops)...)
}

// stretch is what a subscriber has received, over any number of requests, without starting over.
type stretch struct {
	prefix string
	// The subscriber began after revision after. It has all changes up to complete, and some of reached.
	after, complete, reached uint64
	listed                   map[string]Entry // the initial listing, or nil
	changes                  []Change
	op                       history.Op // the last request
	reset                    bool       // op told the subscriber to start over
	opened                   uint64     // the node's revision when the stream of op began
}

// stretches divides the responses that each subscriber has received into stretches.
func stretches(ops []history.Op) (all []*stretch) {
	current, listings := map[int]*stretch{}, map[int][]Entry{}
	for _, o := range ops {
		in, ok := o.In.(Follow)
		if !ok || o.Outcome != history.Decided {
			continue
		}
		s := current[o.Client]
		begin := func(after uint64) {
			s = &stretch{prefix: in.Prefix, after: after, complete: after, reached: after}
			all, current[o.Client] = append(all, s), s
		}
		if s == nil && (in.From > 0 || in.After == "0") {
			begin(max(in.From, 1) - 1)
		}
		page, isPage := o.Out.(Page)
		reset, opened := page.Oldest > 0, uint64(0)
		if isPage && !reset {
			s.changes, s.complete, s.reached = append(s.changes, page.Changes...), page.Next-1, page.Next-1
		}
		stream, _ := o.Out.(StreamEvents)
		for _, e := range stream.Events {
			switch {
			case e.Name == "compacted":
				reset, opened = true, e.Opened
			case strings.Contains(e.ID, "@"):
				listings[o.Client] = append(listings[o.Client], e.KV)
			case e.Name == "sync":
				begin(e.Index)
				s.listed = map[string]Entry{}
				for _, entry := range listings[o.Client] {
					s.listed[entry.Key] = entry
				}
			case s != nil:
				s.receive(e)
			}
		}
		if s != nil {
			s.op, s.reset, s.opened = o, reset, opened
		}
		if reset {
			current[o.Client], listings[o.Client] = nil, nil
		}
	}
	return all
}

// receive adds a change, or an event that has only an ID.
func (s *stretch) receive(e Event) {
	id, _, partial := strings.Cut(e.ID, ".")
	s.reached, _ = strconv.ParseUint(id, 10, 64) // Feeds.Check covers the syntax
	s.complete = s.reached
	if partial {
		s.complete--
	}
	if e.Name != "" {
		s.changes = append(s.changes, e.Change)
	}
}

// checkReset checks that a stretch ends where a recovery requires it, and nowhere else.
func (t timeline) checkReset(s *stretch) (kind, text string) {
	justified := false
	for _, r := range t {
		sawLost := t.lostBy(s.after) == r || t.lostBy(s.reached) == r || slices.ContainsFunc(s.changes, func(c Change) bool { return t.lostBy(c.Index) == r })
		needed := sawLost || (r.Kind == Restore && s.after < r.At)
		if needed && s.reached >= r.At {
			return "not told to start over", fmt.Sprint("the subscriber continued past the ", r)
		}
		// An edge ends all of its streams when it replaces its own history.
		atEdge := r.Kind != Undo && s.op.In.(Follow).AtEdge && s.opened < r.At
		justified = justified || ((needed || atEdge) && !s.op.Before(r.op))
	}
	if s.reset && !justified {
		return "compacted without cause", "no recovery has discarded this position"
	}
	return "", ""
}

type changeID struct {
	index uint64
	key   string
}

func (c Change) id() changeID { return changeID{c.Index, c.KV.Key} }

// knownChanges holds the changes of all revisions, including discarded ones. No log covers the last revisions
// before a restore, or those that a promotion has lost, so these are known only from writers and subscribers.
type knownChanges struct {
	past    timeline
	logs    []Log
	changes map[changeID]Change
}

// covers reports whether all changes up to a revision are known.
func (k *knownChanges) covers(revision uint64) bool {
	return k.past.lostBy(revision) == nil && slices.ContainsFunc(k.logs, func(l Log) bool { return l.From <= revision+1 && revision <= l.To })
}

// add records a change, and returns false if it contradicts what is known.
func (k *knownChanges) add(c Change) bool {
	if other, ok := k.changes[c.id()]; ok || k.covers(c.Index) {
		return ok && string(other.KV.Value) == string(c.KV.Value) && (other.Op == "delete") == (c.Op == "delete")
	}
	k.changes[c.id()] = c
	return true
}

// checkChanges checks that a stretch has each change once and in order.
func (k *knownChanges) checkChanges(s *stretch) (kind, text string) {
	got, next := map[changeID]bool{}, s.after+1
	for _, c := range s.changes {
		if got[c.id()] || c.Index < next {
			return "going back", fmt.Sprintf("%+v came again or too late", c)
		}
		got[c.id()], next = true, c.Index
	}
	for id, c := range k.changes {
		if r := k.past.lostBy(id.index); r != nil && s.reached >= r.At {
			continue
		}
		if s.after < id.index && id.index <= s.complete && strings.HasPrefix(id.key, s.prefix) && !got[id] {
			return "gap", fmt.Sprintf("%+v was left out", c)
		}
	}
	return "", ""
}

// checkListing compares the initial listing with the state after the last recovery and the changes since.
func (k *knownChanges) checkListing(s *stretch) (kind, text string) {
	if s.listed == nil || !k.covers(s.after) {
		return "", ""
	}
	base := &Recovery{}
	for _, r := range k.past {
		if r.At <= s.after {
			base = r
		}
	}
	want := map[string]Change{}
	for key, stored := range base.After {
		want[key] = Change{KV: stored.Entry}
	}
	for id, c := range k.changes {
		if max(base.At, want[id.key].Index) < id.index && id.index <= s.after {
			want[id.key] = c
		}
	}
	maps.DeleteFunc(want, func(key string, c Change) bool { return c.Op == "delete" || !strings.HasPrefix(key, s.prefix) })
	if !maps.EqualFunc(s.listed, want, func(e Entry, c Change) bool { return e.equal(c.KV) }) {
		return "not the state it says", fmt.Sprintf("the listing is %+v instead of %+v", s.listed, want)
	}
	return "", ""
}
