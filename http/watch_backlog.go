package http

import (
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// HoldBackFunc is the type of readreplica.Reader.HoldBack.
type HoldBackFunc func(o command.ReadOptions, info command.ReadInfo, index uint64) (ended <-chan struct{}, settled command.ReadInfo)

// holdOutcome says what a waiting request does with a result that has a change.
type holdOutcome int

const (
	notHeld   holdOutcome = iota // it responds with the result
	holdEnded                    // it reads again, and responds with that result
	stillHeld                    // its wait is over, and it responds without the change
)

// awaitBacklog waits if a result may be from the middle of the node's backlog, but not beyond the deadline.
// It discards the reply of such a result. settled is as in HoldBackFunc.
func (x *exchange) awaitBacklog(o command.ReadOptions, info command.ReadInfo, index uint64, deadline time.Time) (_ holdOutcome, settled command.ReadInfo, err error) {
	if x.s.cfg.HoldBack == nil {
		return notHeld, info, nil
	}
	ended, _ := x.s.cfg.HoldBack(o, info, index)
	if ended == nil {
		return notHeld, info, nil
	}
	x.resetReply()
	x.out, x.pending.deadline = nil, deadline
	err = x.sleep(ended, nil, nil)
	x.out = make([]byte, 0, initialBuffer)
	if now, settled := x.s.cfg.HoldBack(o, info, index); now == ended {
		return stillHeld, settled, err
	}
	return holdEnded, info, err
}

// skipBacklog takes the result of a blocking query for keys, and replaces it if it may be from the middle of
// the node's backlog. If the node does not catch up within the wait, the result omits the backlog that arrived meanwhile.
func (x *exchange) skipBacklog(o command.ReadOptions, info command.ReadInfo, evaluate func(command.View) error) (command.ReadInfo, error) {
	known, err := x.q.index()
	if err != nil || known == 0 || x.read.index <= known {
		return info, err
	}
	outcome, settled, err := x.awaitBacklog(o, info, x.read.index, x.pending.deadline)
	if err != nil || outcome == notHeld {
		return info, err
	}
	x.known = 0
	if outcome == stillHeld && (o.MaxStale == 0 || settled.StalenessKnown && settled.Staleness <= o.MaxStale) {
		// Reads are monotonic, so the result must not be older than the state at which the query began.
		settled.Revision = max(settled.Revision, known, x.pending.revision)
		x.read.past = settled.Revision
		_, err := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, evaluate)
		if !errors.Is(err, command.ErrCompacted) && !errors.Is(err, command.ErrHistoryAway) {
			return settled, err
		}
		x.read.past = 0
	}
	return x.store.Read(x.r.Context(), o, evaluate)
}
