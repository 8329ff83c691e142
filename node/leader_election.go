package node

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// electionPace slows down elections that follow one another too soon.
type electionPace struct {
	began      time.Time // when the present term was first seen
	hastyTerms int       // how many terms up to this one each followed another too soon
}

// next notes a new term. It came too soon when the one before lasted less than two
// of its graces.
func (p *electionPace) next(now time.Time, beat time.Duration) {
	if !p.began.IsZero() && now.Sub(p.began) < 2*p.grace(beat) {
		p.hastyTerms++
	} else {
		p.hastyTerms = 0
	}
	p.began = now
}

// grace is how long this term's election is given, doubled for each that came too
// soon, up to twice the heartbeat.
func (p *electionPace) grace(beat time.Duration) time.Duration {
	return min(graceBeats*beat<<min(p.hastyTerms, 10), 2*beatsPerHeartbeat*beat)
}

// allows reports whether an election may be forced now: after calm at once.
func (p *electionPace) allows(now time.Time, beat time.Duration) bool {
	return p.hastyTerms == 0 || now.Sub(p.began) >= p.grace(beat)
}

// termReservation is the voter to which this one leaves a term, for a while.
type termReservation struct {
	term  uint64
	to    string
	until time.Time
}

// leaderView is what a voter says of a term.
type leaderView struct {
	Term uint64 `json:"term"`
	// Leaderless: as far as it can tell nobody leads that term.
	Leaderless bool `json:"leaderless"`
	// Eligible: it could stand for election now, and has not in this term.
	Eligible bool `json:"eligible"`
	// LastTerm and LastIndex are those of the last entry of its log.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// Priority is its Config.LeaderPriority.
	Priority int `json:"priority"`
	// Isolated: faulty links keep it from leading a majority.
	Isolated bool `json:"isolated,omitempty"`
}

// compareLogs compares how complete the logs of two voters are, as Raft does when
// it grants a vote.
func compareLogs(a, b leaderView) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

// chooseCandidate says which of the voters that find a term leaderless is to stand: of those
// that can, one that is not isolated, then the one with the most complete log, then the highest
// priority, then the first by id. All that know the same choose the same.
func chooseCandidate(voters map[string]leaderView) string {
	best := ""
	for id, f := range voters {
		if !f.Leaderless || !f.Eligible {
			continue
		}
		if b, some := voters[best]; !some || cmp.Or(lastIf(b.Isolated, f.Isolated), compareLogs(f, b), cmp.Compare(f.Priority, b.Priority), strings.Compare(best, id)) > 0 {
			best = id
		}
	}
	return best
}

// countLeaderless counts the voters that find their term leaderless.
func countLeaderless(voters map[string]leaderView) (count int) {
	for _, f := range voters {
		if f.Leaderless {
			count++
		}
	}
	return count
}

// electionAllowed reports whether an election may be forced, so far as those before it matter.
func (fd *failureDetector) electionAllowed() bool {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	return fd.pace.allows(time.Now(), fd.beat())
}

// forceElection has the other voters leave the term to this one, and if a majority does
// tells Raft to stand for election: once in a term, and only while all that was
// found still holds. It is false when Raft was not told.
func (fd *failureDetector) forceElection(mine leaderView, why string, others []string, need int) bool {
	if !fd.reserveTerm(fd.id, mine) {
		return false // this one has left it to another
	}
	ctx, cancel := context.WithTimeout(fd.ctx, silentBeats*fd.beat())
	defer cancel()
	answers := fanOut(others, func(id string) bool {
		answer, err := fd.transport.Call(ctx, id, methodReserveTerm, mustEncode(mine))
		return err == nil && len(answer) == 1 && answer[0] == 1
	})
	yielded := 1
	for left := len(others); yielded < need; left-- {
		if left < need-yielded {
			return false
		}
		if <-answers {
			yielded++
		}
	}
	now, _ := fd.assessLeader()
	if now.Term != mine.Term || !now.Leaderless || !now.Eligible {
		return false
	}
	fd.mu.Lock()
	fd.lastStood = mine.Term
	fd.forced++
	fd.mu.Unlock()
	fd.log.Warn("nobody leads: standing for election", "term", mine.Term, "because", why, "voters", yielded)
	if err := fd.transport.InjectTimeoutNow(ctx); err != nil {
		fd.log.Warn("Raft did not stand for election", "error", err)
	}
	return true
}

// answerReserveTerm serves methodReserveTerm: whether this voter leaves the term to another one.
// It does if it finds the term leaderless too, and its Raft would vote for the other.
func (fd *failureDetector) answerReserveTerm(from string, theirs leaderView) ([]byte, error) {
	if err := fd.checkVoter(from); err != nil {
		return nil, err
	}
	mine, _ := fd.assessLeader()
	if mine.Term == theirs.Term && mine.Leaderless && compareLogs(mine, theirs) <= 0 && fd.reserveTerm(from, theirs) {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

// reserveTerm promises a term to a voter, for as long as an answer is waited for. It is
// false when the term is another's. So no two voters are told to stand in one term,
// of which neither might win.
func (fd *failureDetector) reserveTerm(id string, f leaderView) bool {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	now := time.Now()
	if fd.term != f.Term || fd.reservation.term == f.Term && fd.reservation.to != id && now.Before(fd.reservation.until) {
		return false
	}
	fd.reservation = termReservation{term: f.Term, to: id, until: now.Add(silentBeats * fd.beat())}
	return true
}

// MayStand implements [Node.MayStand].
func (fd *failureDetector) MayStand() bool {
	if !fd.handover.MayLead() || fd.cluster.State() != raft.Follower {
		return false
	}
	term, _ := fd.observeTerm()
	return fd.reserveTerm(fd.id, leaderView{Term: term})
}

// releaseTerm takes back that this node wanted a term for itself: another one may have a
// log that has grown longer meanwhile, and needs its word.
func (fd *failureDetector) releaseTerm(term uint64) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	if fd.reservation.term == term && fd.reservation.to == fd.id {
		fd.reservation = termReservation{}
	}
}

// elections counts the leaders seen, and the elections this node has forced.
func (fd *failureDetector) elections() (changes, forced uint64) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	return fd.changes, fd.forced
}
