package failover

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestChooseCandidate_PrefersMostCompleteLog(t *testing.T) {
	f := func(term, index uint64, priority int) LeaderView {
		return LeaderView{Term: 7, Leaderless: true, Eligible: true, LastTerm: term, LastIndex: index, Priority: priority}
	}
	unfit, sees := f(9, 99, 9), f(9, 99, 9)
	unfit.Eligible, sees.Leaderless = false, false
	for name, c := range map[string]struct {
		voters map[string]LeaderView
		want   string
	}{
		"the later last term":                      {map[string]LeaderView{"a": f(2, 50, 5), "b": f(3, 10, 0)}, "b"},
		"then the longer log":                      {map[string]LeaderView{"a": f(3, 10, 5), "b": f(3, 11, 0)}, "b"},
		"then the higher priority":                 {map[string]LeaderView{"a": f(3, 10, 0), "b": f(3, 10, 1), "c": f(3, 10, 0)}, "b"},
		"then the first":                           {map[string]LeaderView{"c": f(3, 10, 0), "b": f(3, 10, 0)}, "b"},
		"not one that cannot stand":                {map[string]LeaderView{"a": f(1, 1, 0), "b": unfit}, "a"},
		"not one that sees a leader":               {map[string]LeaderView{"a": f(1, 1, 0), "b": sees}, "a"},
		"nobody, when all that find it are no use": {map[string]LeaderView{"b": unfit}, ""},
	} {
		if got := chooseCandidate(c.voters); got != c.want {
			t.Errorf("%s: %q was chosen, not %q", name, got, c.want)
		}
	}
}

func TestElectionPace_BacksOffUntilATermLasts(t *testing.T) {
	const beat = 50 * time.Millisecond
	var p electionPace
	now := time.Now()
	p.next(now, beat)
	if !p.allows(now, beat) {
		t.Fatal("the first election is held up")
	}
	waited := time.Duration(0)
	for i := range 12 {
		began := now
		for !p.allows(now, beat) {
			now = now.Add(time.Millisecond)
		}
		last := waited
		waited = now.Sub(began)
		if i > 1 && waited != min(2*last, 2*core.BeatsPerHeartbeat*beat) {
			t.Errorf("election %d waited for %v, the one before for %v", i, waited, last)
		}
		p.next(now, beat)
	}
	if waited != 2*core.BeatsPerHeartbeat*beat {
		t.Errorf("in the end an election waits for %v", waited)
	}
	now = now.Add(2 * waited)
	p.next(now, beat)
	if !p.allows(now, beat) {
		t.Error("after a term that lasted, an election is held up")
	}
}

// reserves reports whether the node reserves the term for a candidate.
func reserves(t *testing.T, l *Layer, candidate string, view LeaderView) bool {
	t.Helper()
	response, err := l.Detector.AnswerReserveTerm(candidate, view)
	coretest.Must(t, err)
	return response[0] == 1
}

func TestReserveTerm_AdmitsOneCandidateAtATime(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		watchN2(n, l)(peerproto.Liveness{Replaced: true})
		coretest.Equal(t, "first candidate", reserves(t, l, "n3", leaderless(l)), true)
		coretest.Equal(t, "second candidate", reserves(t, l, "n2", leaderless(l)), false)
		coretest.Equal(t, "this node", l.Detector.MayStand(), false)
		synctest.Sleep(silentBeats * n.Beat())
		coretest.Equal(t, "second candidate after the expiry", reserves(t, l, "n2", leaderless(l)), true)
	})
}

func TestReserveTerm_RejectsCandidateThatCouldNotWin(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		tell := watchN2(n, l)
		coretest.Equal(t, "with a working leader", reserves(t, l, "n3", leaderless(l)), false)
		tell(peerproto.Liveness{Refused: true})
		short, late := leaderless(l), leaderless(l)
		short.LastIndex--
		late.Term--
		coretest.Equal(t, "with a shorter log", reserves(t, l, "n3", short), false)
		coretest.Equal(t, "in an earlier term", reserves(t, l, "n3", late), false)
	})
}
