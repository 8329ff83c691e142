package transport

import "time"

// fullBatch is the number of entries in a message behind which there may be more already.
const fullBatch = 32

// delayBatch returns when Raft may send its next entries to the peer of a pipeline, behind a
// message with entries: at once when the peer votes, else after Config.BatchDelay, or Hurry. A
// message costs the peer, and this node, a dozen wake-ups and a disk sync however many
// entries it has: with one message for each entry two learners took half of what a write
// cost the whole cluster.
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

// Hurry sends at once what gathers for a peer that does not vote: somebody there waits for
// it.
func (t *Transport) Hurry(id string) {
	select {
	case t.peer(id).hurry <- struct{}{}:
	default:
	}
}
