package transport

import "github.com/hashicorp/raft"

// hashicorp/raft tells a peer of a commit only with the next entry, or after its commit interval. The
// transport therefore sends a commit notice at once: the empty AppendEntries request that Raft would
// send next. The notice follows the entries on their pipeline, and gets no response, so it does not
// count as a request in flight.

// logPosition identifies an entry of the log.
type logPosition struct{ index, term uint64 }

// AnnounceCommit tells the peers that the entry with the given index and term is committed. It does
// not block, and has no effect unless this node is replicating as the leader of that term.
func (t *Transport) AnnounceCommit(index, term uint64) {
	t.committed.Store(&logPosition{index, term})
	t.commits.Notify()
}

// emptyAfter returns the request without entries that can follow args. Its commit index is the one
// that the peer has after args.
func emptyAfter(args *raft.AppendEntriesRequest) raft.AppendEntriesRequest {
	next := *args
	if n := len(args.Entries); n > 0 {
		next.PrevLogEntry, next.PrevLogTerm, next.Entries = args.Entries[n-1].Index, args.Entries[n-1].Term, nil
	}
	next.LeaderCommitIndex = min(next.LeaderCommitIndex, next.PrevLogEntry)
	return next
}

// announce sends commit notices until the pipeline is closed.
func (p *pipeline) announce() {
	for {
		committed := p.t.commits.Wait()
		p.mu.Lock()
		err := p.announceLocked()
		p.mu.Unlock()
		if err != nil {
			p.rc.abort() // Raft's next request reports the failure
			return
		}
		select {
		case <-committed:
		case <-p.rc.done:
			return
		}
	}
}

// announceLocked sends a commit notice if the peer has been sent committed entries without being
// told so. The caller holds p.mu.
func (p *pipeline) announceLocked() error {
	c := p.t.committed.Load()
	if c == nil || c.term != p.sent.Term {
		return nil
	}
	index := min(c.index, p.sent.PrevLogEntry)
	if index <= p.sent.LeaderCommitIndex {
		return nil
	}
	p.sent.LeaderCommitIndex = index
	_, err := p.writeLocked(raftCommit, &p.sent)
	return err
}
