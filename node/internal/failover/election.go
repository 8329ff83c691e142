package failover

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
)

// electionPace applies exponential backoff to forced elections while terms follow each other
// quickly.
type electionPace struct {
	began      time.Time // when the current term was first seen
	shortTerms int       // number of consecutive short terms before the current one
}

// next records the start of a new term. The previous term counts as short if it lasted less than
// twice its grace period.
func (p *electionPace) next(now time.Time, beat time.Duration) {
	if !p.began.IsZero() && now.Sub(p.began) < 2*p.grace(beat) {
		p.shortTerms++
	} else {
		p.shortTerms = 0
	}
	p.began = now
}

// grace returns how long the current term's election may take before another one is forced. The
// period doubles with each consecutive short term, up to twice Config.Heartbeat.
func (p *electionPace) grace(beat time.Duration) time.Duration {
	return min(graceBeats*beat<<min(p.shortTerms, 10), 2*core.BeatsPerHeartbeat*beat)
}

// allows reports whether an election may be forced now. There is no delay unless the previous term
// was short.
func (p *electionPace) allows(now time.Time, beat time.Duration) bool {
	return p.shortTerms == 0 || now.Sub(p.began) >= p.grace(beat)
}

// noLeaderKnown is the reason for an election that no failure of a leader has caused, such as the
// first one after a start.
const noLeaderKnown = "no leader is known"

// termReservation is a voter's promise to let only one candidate force the election that ends a
// given term. The promise expires at a deadline.
type termReservation struct {
	term  uint64
	to    string
	until time.Time
}

// LeaderView is a voter's view of whether a term has a leader, together with its own qualifications
// as a candidate. Voters exchange it in polls.
type LeaderView struct {
	Term uint64 `json:"term"`
	// Leaderless is true if the voter believes that Term has no working leader.
	Leaderless bool `json:"leaderless"`
	// Eligible is true if the voter could start an election now, and has not forced one in Term.
	Eligible bool `json:"eligible"`
	// LastTerm and LastIndex identify the last entry in the voter's log.
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	// Priority is the voter's Config.LeaderPriority.
	Priority int `json:"priority"`
	// Isolated is true if faulty links would keep the voter from replicating to a majority.
	Isolated bool `json:"isolated,omitempty"`
}

// compareLogs returns -1, 0 or +1 if a's log is less, equally or more up to date than b's. It uses
// the rule by which Raft grants votes.
func compareLogs(a, b LeaderView) int {
	return cmp.Or(cmp.Compare(a.LastTerm, b.LastTerm), cmp.Compare(a.LastIndex, b.LastIndex))
}

// chooseCandidate returns the ID of the voter that should start the election, or "" if there is
// none. It considers the eligible voters that see no leader. It prefers a voter that is not
// isolated, then the most complete log, then the highest priority, and then the lowest ID. The
// choice is deterministic, so voters that have the same views agree on it.
func chooseCandidate(voters map[string]LeaderView) string {
	best := ""
	for id, f := range voters {
		if !f.Leaderless || !f.Eligible {
			continue
		}
		b, some := voters[best]
		if !some {
			best = id
			continue
		}
		order := cmp.Or(handover.LastIf(b.Isolated, f.Isolated), compareLogs(f, b), cmp.Compare(f.Priority, b.Priority), strings.Compare(best, id))
		if order > 0 {
			best = id
		}
	}
	return best
}

// countLeaderless returns the number of voters that consider their term leaderless.
func countLeaderless(voters map[string]LeaderView) (count int) {
	for _, f := range voters {
		if f.Leaderless {
			count++
		}
	}
	return count
}

// electionAllowed reports whether the backoff after earlier elections has expired.
func (fd *FailureDetector) electionAllowed() bool {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	return fd.pace.allows(time.Now(), fd.Beat())
}

// forceElection asks the other voters to reserve the term for this node. If a majority agrees, and
// the term is still leaderless and this node still eligible, it tells Raft to start an election.
// That happens at most once per term. forceElection reports whether it told Raft.
func (fd *FailureDetector) forceElection(mine LeaderView, why string, others []string, need int) bool {
	if !fd.reserveTerm(fd.ID, mine) {
		return false // this node has reserved the term for another voter
	}
	ctx, cancel := context.WithTimeout(fd.Ctx, silentBeats*fd.Beat())
	defer cancel()
	answers := core.FanOut(others, func(id string) bool {
		answer, err := fd.transport.Call(ctx, id, peerproto.MethodReserveTerm, bytesutil.MustJSON(mine))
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
	level := hclog.Warn
	if why == noLeaderKnown {
		level = hclog.Info
	}
	fd.Log.Log(level, "starting an election", "term", mine.Term, "because", why, "voters", yielded)
	if err := fd.transport.InjectTimeoutNow(ctx); err != nil {
		fd.Log.Warn("cannot start an election", "error", err)
	}
	return true
}

// AnswerReserveTerm serves MethodReserveTerm. It reserves the term for the sender if this node also
// considers the term leaderless, and if the sender's log is complete enough to get this node's
// vote. The response is one byte: 1 if the term was reserved, and 0 if not.
func (fd *FailureDetector) AnswerReserveTerm(from string, theirs LeaderView) ([]byte, error) {
	if err := fd.checkVoter(from); err != nil {
		return nil, err
	}
	mine, _ := fd.assessLeader()
	if mine.Term == theirs.Term && mine.Leaderless && compareLogs(mine, theirs) <= 0 && fd.reserveTerm(from, theirs) {
		return []byte{1}, nil
	}
	return []byte{0}, nil
}

// reserveTerm reserves f.Term for the voter with the given ID, so that only this voter may force an
// election. The reservation lasts as long as a candidate waits for responses. reserveTerm returns
// false if f.Term is not the current term, or is reserved for another voter. Reservations keep two
// voters from starting an election in the same term, which could split the vote.
func (fd *FailureDetector) reserveTerm(id string, f LeaderView) bool {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	now := time.Now()
	if fd.term != f.Term || (fd.reservation.term == f.Term && fd.reservation.to != id && now.Before(fd.reservation.until)) {
		return false
	}
	fd.reservation = termReservation{term: f.Term, to: id, until: now.Add(silentBeats * fd.Beat())}
	return true
}

// MayStand reports whether this node may start an election now. If it may, the node reserves the
// current term for itself, and rejects other voters' requests to reserve that term. The transport
// calls MayStand for each TimeoutNow message and drops the message if the result is false. Without
// this check, hashicorp/raft would make even a learner a candidate, and would make a leader or a
// candidate start a new election.
func (fd *FailureDetector) MayStand() bool {
	if !fd.handover.MayLead() || fd.cluster.State() != raft.Follower {
		return false
	}
	term, _ := fd.observeTerm()
	return fd.reserveTerm(fd.ID, LeaderView{Term: term})
}

// releaseTerm cancels this node's reservation of the term for its own candidacy. Another voter may
// have become the better candidate because its log has grown, and this node must be free to reserve
// the term for that voter.
func (fd *FailureDetector) releaseTerm(term uint64) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	if fd.reservation.term == term && fd.reservation.to == fd.ID {
		fd.reservation = termReservation{}
	}
}

// Elections returns the number of leaders that this node has seen, and the number of elections that
// it has forced.
func (fd *FailureDetector) Elections() (changes, forced uint64) {
	fd.mu.Lock()
	defer fd.mu.Unlock()
	return fd.changes, fd.forced
}
