package transport

import "time"

// fullBatch is the number of entries at which a message counts as full. More entries are probably
// waiting after a full message, so it is not followed by a delay.
const fullBatch = 32

// delayBatch blocks after a message with the given number of entries, so that further entries
// accumulate for the next message. It only delays replication to learners, and returns after
// Config.BatchDelay or when Hurry is called.
//
// Each message costs both nodes a dozen wake-ups and a disk sync, however many entries it holds.
// With one message per entry, two learners accounted for half of the cluster's cost of a write.
func (p *pipeline) delayBatch(entries int) {
	if entries == 0 || entries >= fullBatch || p.t.cfg.Node.Votes(p.rc.remote.ID) {
		return
	}
	pause := time.NewTimer(p.t.cfg.BatchDelay)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-p.rc.peer.hurry:
	case <-p.rc.done:
	}
}

// Hurry ends the current batch delay (see Config.BatchDelay) for a learner. It is called when a
// request on that learner is waiting for the entries.
func (t *Transport) Hurry(id string) {
	select {
	case t.peer(id).hurry <- struct{}{}:
	default:
	}
}
