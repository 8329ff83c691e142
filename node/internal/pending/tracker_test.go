package pending

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

func TestTracker_DeterminesOutcomeFromAppliedEntries(t *testing.T) {
	const term = 5
	// An event is something that the tracker learns after the write was sent. The write was sent
	// for the term above, when the applied index was 10.
	type event func(tr *Tracker, w *Write)
	entry := func(index, entryTerm, meant uint64, mine bool) event {
		return func(tr *Tracker, w *Write) {
			id := command.ID{Run: tr.run + 1, Seq: w.ID.Seq}
			if mine {
				id = w.ID
			}
			results := []command.Result{{OK: true, Revision: index}}
			if meant != entryTerm {
				results[0] = command.Result{Err: command.ErrNotLeader}
			}
			tr.Observe(index, entryTerm, &logentry.Entry{Term: meant, IDs: []command.ID{id}}, results)
		}
	}
	skipped := func(index, entryTerm uint64) event {
		return func(tr *Tracker, _ *Write) { tr.Observe(index, entryTerm, nil, nil) }
	}
	jumped := func(index uint64) event { return func(tr *Tracker, _ *Write) { tr.Jumped(index) } }
	decided := func(index uint64) event {
		return func(tr *Tracker, w *Write) { tr.DecidedBy(w, index) }
	}
	other := func(index, entryTerm uint64) event { return entry(index, entryTerm, entryTerm, false) }
	for name, c := range map[string]struct {
		events []event
		want   Outcome
	}{
		"nothing is seen":                                        {nil, Open},
		"another write of the term":                              {[]event{other(11, term)}, Open},
		"its entry":                                              {[]event{entry(11, term, term, true)}, Done},
		"its entry, then a later term":                           {[]event{entry(11, term, term, true), other(12, term+1)}, Done},
		"a later term":                                           {[]event{other(11, term+1)}, Lost},
		"its entry in a later term":                              {[]event{entry(11, term+1, term, true)}, Lost},
		"an entry that a copy held":                              {[]event{skipped(11, term)}, Unknown},
		"a copy that held more, then a later term":               {[]event{skipped(11, term+1), other(12, term+1)}, Unknown},
		"an entry that a copy held before":                       {[]event{skipped(10, term)}, Open},
		"a copy in place":                                        {[]event{jumped(11)}, Unknown},
		"a copy that holds what was there":                       {[]event{jumped(10), other(11, term+1)}, Lost},
		"its entry, then a copy":                                 {[]event{entry(11, term, term, true), jumped(12)}, Done},
		"decided at 12, nothing yet":                             {[]event{decided(12), other(11, term)}, Open},
		"decided at 12, without its entry":                       {[]event{decided(12), other(12, term)}, Lost},
		"decided at 12, its entry":                               {[]event{decided(12), entry(12, term, term, true)}, Done},
		"decided before it was asked":                            {[]event{other(11, term), decided(11)}, Lost},
		"decided among what the state held before":               {[]event{decided(10)}, Lost},
		"decided at 12, and a copy in place":                     {[]event{decided(12), jumped(12), other(13, term)}, Unknown},
		"another process's write of the same number":             {[]event{entry(11, term, term, false)}, Open},
		"another process's write of its number, in a later term": {[]event{entry(11, term+1, term+1, false)}, Lost},
	} {
		tr := NewTracker()
		w := tr.Begin()
		if !tr.Send(w, term, 10, nil) {
			t.Fatal("refused in its term")
		}
		for _, e := range c.events {
			e(tr, w)
		}
		got, result := tr.Outcome(w)
		if got != c.want {
			t.Errorf("%s: outcome %d, want %d", name, got, c.want)
		}
		if got == Done && result.Revision < 11 {
			t.Errorf("%s: result %+v", name, result)
		}
	}
}

func TestSend_RejectsAPastTerm(t *testing.T) {
	tr := NewTracker()
	tr.Observe(7, 3, &logentry.Entry{}, nil)
	if tr.Send(tr.Begin(), 2, 7, nil) {
		t.Error("handed over: an entry of the next term would not tell that it is lost")
	}
	if !tr.Send(tr.Begin(), 3, 7, nil) {
		t.Error("refused in the present term")
	}
}

func TestObserve_CancelsCallToAReplacedLeader(t *testing.T) {
	tr := NewTracker()
	w, gone := tr.Begin(), false
	tr.Send(w, 1, 0, func() { gone = true })
	tr.Observe(1, 1, &logentry.Entry{Term: 1, IDs: []command.ID{w.ID}}, []command.Result{{OK: true}})
	if gone {
		t.Error("given up although the leader may answer")
	}
	tr.Observe(2, 2, &logentry.Entry{Term: 2}, nil)
	if !gone {
		t.Error("it waits for the leader of a past term")
	}
}
