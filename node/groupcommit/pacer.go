package groupcommit

import (
	"cmp"
	"time"
)

// pacer says when the next entry of a group leaves. Small entries cost every node what a
// large one does, a sync and a dozen wake-ups; a large one has had its writes wait.
//
// While others are on their way the next entry leaves when no fewer writes wait than are
// in those, as Nagle's algorithm (RFC 896) does with packets. That is right as long as
// entries spend their time on the way, on a disk or in a network. When it is processors
// that they wait for, they only hold each other up: a shared way takes much longer than
// one that an entry has to itself. Then one goes at a time, and waits a moment for the
// writers that the one before has answered, who are likely to be back at once with the next
// write.
type pacer struct {
	alone, shared time.Duration // how long an entry takes that has the way to itself, and one that shares it; moving averages
	awaited       int           // with how many writes the next entry leaves, if it has the way to itself
}

// longestWait bounds the wait for writers to come back: where processors are short their
// answers, and their next writes, take a while.
const longestWait = 2 * time.Millisecond

// ready reports whether an entry of so many writes is to leave now that so many are on
// their way.
func (t *pacer) ready(waiting, inFlight int) bool {
	if inFlight == 0 {
		return waiting >= t.awaited
	}
	return waiting >= inFlight && !t.crowded()
}

// crowded reports whether entries hold each other up.
func (t *pacer) crowded() bool { return t.shared > t.alone*4/3 }

// Of an average a new entry is one part in recent. While entries go the one way, what is
// known of the other fades, one part in fading at a time, until that is tried again: one
// entry is enough to see that nothing has changed.
const (
	recent = 8
	fading = 256
)

// observe notes how long an entry took.
func (t *pacer) observe(d time.Duration, shared bool) {
	if shared {
		smooth(&t.shared, d, recent)
		t.alone = cmp.Or(t.alone, t.shared)
		smooth(&t.alone, t.shared/2, fading)
	} else {
		smooth(&t.alone, d, recent)
		smooth(&t.shared, t.alone, fading)
	}
}

// smooth moves an average towards d by one part in so many. What is far off counts as
// twice the average: a disk has its hiccups.
func smooth(average *time.Duration, d time.Duration, parts time.Duration) {
	if *average == 0 {
		*average = d
		return
	}
	*average += (min(d, 2**average) - *average) / parts
}

// awaits has the next entry wait for the writers who were just answered, and reports
// whether it may have to. One in sixteen may stay away.
func (t *pacer) awaits(waiting, answered int) bool {
	t.awaited = 0
	if t.crowded() {
		t.awaited = (waiting + answered) * 15 / 16
	}
	return t.awaited > waiting
}
