package http

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// usualBlock is how long a read with an index blocks unless it says for how
	// long; at most it is longestWait.
	usualBlock = 5 * time.Minute
	// jitterParts of a wait, at random, are added to it, so that clients that began
	// together do not come back together. Clients give up soon after that.
	jitterParts = 16
	// usualBuffer is what a reply is made in at first.
	usualBuffer = 1 << 10
)

// pending is what a blocking query keeps from one look to the next.
type pending struct {
	over time.Time // when it has waited for as long as it may
	// revision is that of the first look.
	revision uint64
}

// block is Read for a read that blocks: when the client names the index it knows,
// the reply waits until the one that evaluate sets is above it, but at most as long
// as the client wishes; then it says how things are. t is what evaluate looks at.
//
// evaluate may return early when the client knows the index it has set. Each look is
// a Read of its own under o, so an answer that was waited for is as good as any.
func (x *exchange) block(t command.Target, o command.ReadOptions, evaluate func(command.View) error, index *uint64) (info command.ReadInfo, err error) {
	if x.known, err = x.q.index(); err != nil {
		return info, err
	}
	if x.known == 0 {
		return x.store.Read(x.r.Context(), o, evaluate)
	}
	return x.blockRead(t, o, evaluate, index)
}

// blockRead is a function of its own so that reads that do not block allocate nothing for it.
func (x *exchange) blockRead(t command.Target, o command.ReadOptions, evaluate func(command.View) error, index *uint64) (info command.ReadInfo, err error) {
	err = x.untilNews(t, o.Mode != command.ReadStale, func() (uint64, error) {
		lost := false
		info, err = x.store.Read(x.r.Context(), o, func(v command.View) error {
			lost = v.Given(x.known) != nil
			return evaluate(v)
		})
		fill(&x.pending.revision, info.Revision)
		if err == nil && x.knows(*index) && (lost || info.Oldest > x.pending.revision || info.Revision < x.known && x.neverGiven(x.known)) {
			// The client knows an index of another past, which would hide from it what
			// there is now. Or history begins behind what it has seen: an archive was
			// restored, and what was changed by that need not show in the index.
			x.known = 0
			info, err = x.store.Read(x.r.Context(), o, evaluate)
		}
		return *index, err
	})
	return info, err
}

// neverGiven reports whether an index that a client knows is above all that this cluster
// has given: it was built anew from an archive, or its disks were put back to a backup.
// A node that is only behind catches up here. Without a leader nobody can tell.
func (x *exchange) neverGiven(index uint64) (never bool) {
	ctx, cancel := context.WithCancel(x.r.Context())
	if over := x.pending.over; !over.IsZero() {
		ctx, cancel = context.WithDeadline(x.r.Context(), over)
	}
	defer cancel()
	defer context.AfterFunc(x.s.stopping, cancel)()
	_, err := x.store.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		never = index > v.Revision()
		return nil
	})
	return err == nil && never
}

// knows reports whether an answer of this index is not news to the client, and the
// reply still waits for some.
func (x *exchange) knows(index uint64) bool { return x.known > 0 && max(index, 1) <= x.known }

// untilNews calls look, which returns an index, until the client does not know it.
// It looks again at each change of t, and a last time when the wait is over or the
// server stops. led: there is no news without a leader, and look fails then.
func (x *exchange) untilNews(t command.Target, led bool, look func() (index uint64, err error)) error {
	wait, err := x.q.waiting()
	if err != nil {
		return err
	}
	fill(&wait, usualBlock)
	x.pending = pending{over: x.start.Add(wait + rand.N(wait/jitterParts+1))}
	for again := true; again && err == nil; {
		again, err = x.lookAndSleep(t, led, look)
	}
	return err
}

// lookAndSleep looks once, sleeps when there is nothing new, and reports whether to
// look again.
func (x *exchange) lookAndSleep(t command.Target, led bool, look func() (uint64, error)) (again bool, err error) {
	stopping := x.s.stopping.Err() != nil
	if stopping || time.Until(x.pending.over) <= 0 {
		x.known = 0 // anything is news
	}
	if stopping && led && !x.s.knowsLeader() {
		return false, command.ErrStopping // nobody to be asked for an answer
	}
	changed, stop := x.store.Watch(t)
	defer stop()
	var leaderless <-chan struct{}
	if led {
		leaderless = x.s.leaderless.Wait()
	}
	index, err := look()
	if err != nil || !x.knows(index) {
		return false, err
	}
	if x.read.locked {
		defer x.noteWaiter(x.read.key, x.q.get(paramSession))(0)
	}
	x.resetReply()
	x.out = nil // thousands of queries may sleep
	err = x.sleep(changed, leaderless)
	x.out = make([]byte, 0, usualBuffer)
	return true, err
}

// sleep waits for a reason to look again.
func (x *exchange) sleep(changed, leaderless <-chan struct{}) error {
	over := time.NewTimer(time.Until(x.pending.over))
	defer over.Stop()
	for {
		token, err := x.watchToken()
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-leaderless:
		case <-over.C:
		case <-x.s.stopping.Done():
		case <-token.changed:
			token.stop()
			continue
		case <-x.r.Context().Done():
			err = x.r.Context().Err()
		}
		token.stop()
		return err
	}
}
