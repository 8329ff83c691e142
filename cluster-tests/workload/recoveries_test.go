package workload

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// recovered returns a recovery to revision 10 at revision 20, between 100 and 200 ms, that leaves the given keys.
func recovered(kind RecoveryKind, after ...StoredKey) timeline {
	var h testHistory
	h.op(100, 200, string(kind), nil, Recovery{Kind: kind, To: 10, At: 20, After: stateOf(after...)})
	return newTimeline(h)
}

func stateOf(keys ...StoredKey) State {
	s := State{}
	for _, k := range keys {
		s[k.Key] = k
	}
	return s
}

func stored(key, value string, modified uint64) StoredKey {
	return StoredKey{Key: key, Value: []byte(value), ModifyIndex: modified}
}

type script []func(*testHistory)

// acrossCase is a history, and the only kind of anomaly that it has, if any.
type acrossCase struct {
	name   string
	past   timeline
	script script
	want   string
}

func runAcross(t *testing.T, w recoverable, begin func(*testHistory), cases []acrossCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			var h testHistory
			for _, add := range append(script{begin}, c.script...) {
				add(&h)
			}
			found := w.checkAcross(h, c.past)
			if (c.want != "" && len(found) == 0) || slices.ContainsFunc(found, func(a Anomaly) bool { return a.Kind != c.want }) {
				t.Errorf("found %v, want %q", found, c.want)
			}
		})
	}
}

func TestRecoveries_Check(t *testing.T) {
	var none StoredKey
	old, newer, reverted := stored("k", "old", 5), stored("k", "new", 15), stored("k", "old", 20)
	locked, wasLocked, expiring := newer, old, old
	locked.Session, wasLocked.Session, expiring.TTL = "s", "s", "1s"
	for name, c := range map[string]struct {
		kind                   RecoveryKind
		earlier, before, after StoredKey
		meanwhile, ok          bool
	}{
		"restored":                 {Restore, old, none, old, false, true},
		"restore keeps a lock":     {Restore, old, none, locked, false, true},
		"restore unlocks":          {Restore, wasLocked, none, old, false, true},
		"restore keeps a new key":  {Restore, none, none, newer, false, false},
		"restore drops a key":      {Restore, old, none, none, false, false},
		"restore drops a TTL":      {Restore, expiring, none, old, false, false},
		"restore changes an index": {Restore, old, none, reverted, false, false},
		"undone":                   {Undo, old, newer, reverted, false, true},
		"undo has a conflict":      {Undo, old, newer, newer, true, true},
		"undo skips a key":         {Undo, old, newer, newer, false, false},
		"undo drops a TTL":         {Undo, expiring, none, reverted, false, false},
		"undo keeps a lock":        {Undo, old, locked, locked, false, true},
		"undo deletes a lock":      {Undo, none, locked, none, false, false},
		"undo brings a lock back":  {Undo, wasLocked, newer, wasLocked, false, false},
		"promoted":                 {Promotion, locked, none, locked, false, true},
		"promotion unlocks":        {Promotion, locked, none, newer, false, false},
	} {
		r := Recovery{Kind: c.kind, To: 10, At: 20, Earlier: stateOf(c.earlier), Before: stateOf(c.before), After: stateOf(c.after)}
		if c.meanwhile {
			r.Meanwhile = []string{"k"}
		}
		if found := new(Recoveries).Check([]history.Op{{Out: r}}); (len(found) == 0) != c.ok {
			t.Errorf("%s: found %v", name, found)
		}
	}
	wantAnomalies(t, new(Recoveries), testHistory{{Out: Recovery{Kind: Restore, Acknowledged: 20}}}, "acknowledged but not so")
}

func TestRecovery_IsCrossedOnlyIfItAffectsAllWorkloads(t *testing.T) {
	keys := []StoredKey{stored("expiry/a", "", 5), stored(sequenceKey, "1", 5), stored("feeds/a", "", 5), {Key: queuedLocks[0], Session: "s"}}
	if !recovered(Undo, keys...)[0].Crossed() {
		t.Error("an undo of all keys does not count")
	}
	for i, k := range keys {
		if recovered(Undo, slices.Concat(keys[:i], keys[i+1:])...)[0].Crossed() {
			t.Errorf("an undo counts without %s", k.Key)
		}
	}
}

func TestMissingWrites_CountsOnlyNewSuccesses(t *testing.T) {
	got := missingWrites([]history.Op{
		{Workload: "expiry", Name: "put", Call: 2, Outcome: history.Decided},
		{Workload: "feeds", Name: "edit", Call: 1, Outcome: history.Decided},
		{Workload: "feeds", Name: "edit", Call: 2},
		{Workload: "increments", Name: "incr", Call: 2, Outcome: history.Decided, Out: Incremented{}},
		{Workload: "queues", Name: "lock", Call: 2, Outcome: history.Decided, Out: LockResult{}},
		{Workload: "queues", Name: "acquire", Call: 2, Outcome: history.Decided, In: LockRequest{Key: presenceFolder}, Out: LockResult{OK: true}},
	}, 1, CrossedWrites)
	if want := []string{"feeds edit", "increments incr", "queues acquire", "queues lock"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExpiry_CheckAcross(t *testing.T) {
	k, back := ExpiringKey{"k", time.Second}, stored("k", "", 5)
	read := func(name string, at time.Duration, revision, modified uint64) func(*testHistory) {
		got := ExpiryListing{Revision: revision}
		if modified > 0 {
			got.Modified = map[string]uint64{"k": modified}
		}
		return func(h *testHistory) { h.op(at, at, name, stale, got) }
	}
	renew := func(at time.Duration) func(*testHistory) {
		return func(h *testHistory) { h.op(at, at, "renew", k, true) }
	}
	runAcross(t, NewExpiry(), func(h *testHistory) { h.op(0, 1, "put", k, uint64(5)) }, []acrossCase{
		{"discarded", recovered(Restore), script{read("read", 300, 19, 5), read("read", 300, 20, 0)}, ""},
		{"not discarded", recovered(Restore), script{read("read", 300, 20, 5)}, "came back"},
		{"gone before the restore", recovered(Restore), script{read("read", 300, 19, 0)}, "expired early"},
		{"whole TTL", recovered(Restore, back), script{read("read", 1100, 21, 0)}, ""},
		{"rest of the TTL", recovered(Restore, back), script{read("read", 1050, 21, 0)}, "expired early"},
		{"untouched by an undo", recovered(Undo), script{renew(90), read("read", 1050, 21, 0)}, "expired early"},
		{"renewal lost", recovered(Promotion, back), script{renew(90), read("read", 1050, 21, 0)}, ""},
		{"renewed afterwards", recovered(Promotion, back), script{renew(300), read("read", 1200, 21, 0)}, "expired early"},
		{"rewritten", recovered(Restore, back), script{read("read", 300, 21, 21)}, "modified"},
		{"permanent", recovered(Restore, back), script{read("last read", 9000, 21, 5)}, "never expired"},
	})
}

// The increment a is before the revision to which the cluster returns, and b is after it.
func TestIncrements_CheckAcross(t *testing.T) {
	named := func(id string) Increment { return Increment{ID: id, Key: sequenceKey, Delta: 1, Max: 9} }
	incr := func(at time.Duration, id string, sum int64, revision uint64) func(*testHistory) {
		return func(h *testHistory) { h.op(at, at, "incr", named(id), Incremented{sum > 0, sum, revision}) }
	}
	unanswered := func(h *testHistory) { h.unknown(50, "incr", named("u")) }
	final := func(h *testHistory) { h.op(900, 900, "last read", nil, CounterValues{sequenceKey: 2}) }
	one := stored(sequenceKey, "1", 5)
	runAcross(t, NewIncrements(), func(h *testHistory) { incr(0, "a", 1, 5)(h); incr(10, "b", 2, 15)(h) }, []acrossCase{
		{"continues", recovered(Restore, one), script{incr(300, "c", 2, 21), final}, ""},
		{"ignores the restore", recovered(Restore, one), script{incr(300, "c", 3, 21)}, "not exactly once"},
		{"untouched by an undo", recovered(Undo), script{incr(300, "c", 2, 21)}, "not exactly once"},
		{"lost and repeated", recovered(Promotion, one), script{incr(300, "b", 2, 21)}, ""},
		{"kept and repeated", recovered(Promotion, one), script{incr(300, "a", 2, 21)}, "another answer"},
		{"undone and repeated", recovered(Undo, one), script{incr(300, "b", 2, 21)}, "another answer"},
		{"restored and repeated", recovered(Restore, one), script{incr(300, "a", 2, 21)}, "another answer"},
		{"rolled back and remembered", recovered(Restore, one), script{incr(300, "b", 2, 15)}, ""},
		{"discarded but remembered", recovered(Promotion, one), script{incr(300, "b", 2, 15)}, "acknowledged but not so"},
		{"unanswered before", recovered(Promotion, one), script{unanswered, incr(60, "c", 4, 17), incr(300, "u", 2, 21)}, ""},
		{"unanswered is no excuse later", recovered(Promotion, one), script{unanswered, incr(300, "u", 3, 21)}, "not exactly once"},
		{"rejected", recovered(Restore, one), script{incr(300, "c", 0, 21)}, "rejected within bounds"},
		{"too high", recovered(Restore, one), script{incr(300, "c", 10, 21)}, "out of bounds"},
		{"final value", recovered(Restore, one), script{final}, "wrong final value"},
	})
}

// One key is written at the revisions 5, 15 and 25. The cluster's history begins after revision 20.
func TestFeeds_CheckAcross(t *testing.T) {
	version := func(index uint64) StoredKey { return stored("feeds/k", fmt.Sprint(index), index) }
	put := func(index uint64) Event {
		return Event{ID: fmt.Sprint(index, ".0"), Name: "put", Index: index, Op: "put", KV: version(index).Entry}
	}
	write := func(index uint64) func(*testHistory) {
		return func(h *testHistory) { h.op(0, 1, "edit", []Edit{{Target: "feeds/k", Value: fmt.Sprint(index)}}, index) }
	}
	stream := func(after string, events ...Event) script {
		return script{func(h *testHistory) { h.op(0, 300, "stream", Follow{After: after}, StreamEvents{events}) }}
	}
	listing := func(index uint64) script {
		return stream("", Event{ID: "20@k", Change: put(index).Change}, Event{ID: "20", Name: "sync", Index: 20}, put(25))
	}
	page := func(from uint64, p Page) script {
		return script{func(h *testHistory) { h.op(300, 301, "list", Follow{From: from}, p) }}
	}
	resetAtEdge := func(opened uint64) script {
		return script{func(h *testHistory) {
			h.op(0, 300, "stream", Follow{After: "0", AtEdge: true}, StreamEvents{[]Event{{Name: "compacted", Opened: opened}}})
		}}
	}
	reset := Event{Name: "compacted"}
	runAcross(t, NewFeeds(), func(h *testHistory) {
		write(5)(h)
		write(15)(h)
		h.op(900, 901, "log", nil, Log{From: 21, To: 30, Sum: "sum", Changes: []Change{put(25).Change}})
	}, []acrossCase{
		{"reset by a restore", recovered(Restore), stream("0", put(5), reset), ""},
		{"past a restore", recovered(Restore), stream("0", put(5), put(15), put(25)), "not told to start over"},
		{"past an undo", recovered(Undo), stream("0", put(5), put(15), put(25)), ""},
		{"reset by an undo", recovered(Undo), stream("0", put(5), reset), "compacted without cause"},
		{"past a promotion", recovered(Promotion), stream("0", put(5), put(25)), ""},
		{"reset at a kept position", recovered(Promotion), stream("0", put(5), reset), "compacted without cause"},
		{"reset at a lost position", recovered(Promotion), stream("0", put(5), put(15), reset), ""},
		{"edge replaces its history", recovered(Promotion), resetAtEdge(15), ""},
		{"edge has already replaced it", recovered(Promotion), resetAtEdge(20), "compacted without cause"},
		{"past a lost position", recovered(Promotion), stream("0", put(5), put(15), put(25)), "not told to start over"},
		{"page at a lost position", recovered(Promotion), page(16, Page{Next: 22}), "not told to start over"},
		{"gap in discarded history", recovered(Restore), stream("0", put(15)), "gap"},
		{"gap in a page", recovered(Restore), page(21, Page{Next: 26}), "gap"},
		{"repeated", nil, stream("0", put(5), put(5)), "going back"},
		{"invented", nil, stream("0", put(5), put(15), put(22)), "not what happened"},
		{"restored listing", recovered(Restore, version(5)), listing(5), ""},
		{"discarded listing", recovered(Restore, version(5)), listing(15), "not the state it says"},
		{"write lost afterwards", recovered(Restore), script{write(22)}, "lost"},
		{"stuck", nil, script{func(h *testHistory) { h.op(900, 901, "last", "", false) }}, "never came"},
	})
}
