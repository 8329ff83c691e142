package http

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// HoldBackFunc is the type of readreplica.Reader.HoldBack.
type HoldBackFunc func(o command.ReadOptions, info command.ReadInfo, index uint64) (ended <-chan struct{})

// holdOutcome says what a waiting request does with a result that has a change.
type holdOutcome int

const (
	notHeld   holdOutcome = iota // it responds with the result
	holdEnded                    // it reads again, and responds with that result
	stillHeld                    // its wait has ended before the hold
)

// awaitBacklog waits if a result may be from the middle of the node's backlog, but not beyond the deadline.
// It discards the reply of such a result.
func (x *Exchange) awaitBacklog(o command.ReadOptions, info command.ReadInfo, index uint64, deadline time.Time) (holdOutcome, error) {
	if x.s.cfg.HoldBack == nil {
		return notHeld, nil
	}
	ended := x.s.cfg.HoldBack(o, info, index)
	if ended == nil {
		return notHeld, nil
	}
	x.resetReply()
	x.out, x.pending.deadline = nil, deadline
	err := x.sleep(ended, nil, nil)
	select {
	case <-ended:
		return holdEnded, err
	default:
		return stillHeld, err
	}
}

// skipBacklog takes the result of a blocking query for keys. If that may be from the middle of the node's
// backlog, it waits for the rest and reads again.
func (x *Exchange) skipBacklog(o command.ReadOptions, info command.ReadInfo, evaluate func(command.View) error) (command.ReadInfo, error) {
	known, err := x.Query.Index()
	if err != nil || known == 0 || x.read.index <= known {
		return info, err
	}
	if outcome, err := x.awaitBacklog(o, info, x.read.index, x.pending.deadline); err != nil || outcome == notHeld {
		return info, err
	}
	x.known = 0
	return x.Store.Read(x.Context(), o, evaluate)
}
