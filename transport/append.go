package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// distantRoundTrip is the round trip from which a peer at another site counts as distant.
	distantRoundTrip = 20 * time.Millisecond
	// maxExtended is how many entries an extended request may have.
	maxExtended = 4096
)

// ReadEntriesFrom gives the transport this node's log, so that it can add entries to the requests
// for distant peers. Raft puts only a few dozen entries into a request, and sends a peer that is
// behind one request per round trip. Over a long link such a peer would never catch up.
func (t *Transport) ReadEntriesFrom(log raft.LogStore) { t.entries.Store(&log) }

// prepareAppend fits a request to the link to a peer, and returns its kind and how many bytes of
// entries it has. It keeps at least one entry. Raft goes by the entries that args holds afterwards.
func (t *Transport) prepareAppend(p *peer, args *raft.AppendEntriesRequest) (kind raftKind, bytes int) {
	if len(args.Entries) == 0 {
		return raftBare, 0
	}
	most := p.mostAppendBytes()
	for i, e := range args.Entries {
		if bytes+entryBytes(e) > most && i > 0 {
			args.Entries = args.Entries[:i]
			return raftAppend, bytes
		}
		bytes += entryBytes(e)
	}
	log := t.entries.Load()
	if log == nil || p.measuredRoundTrip() < distantRoundTrip {
		return raftAppend, bytes
	}
	// Only committed entries are added. Others may be replaced while they are read, if this node
	// loses its leadership.
	for next := args.Entries[len(args.Entries)-1].Index + 1; next <= args.LeaderCommitIndex && len(args.Entries) < maxExtended && bytes < most; next++ {
		e := new(raft.Log)
		if err := (*log).GetLog(next, e); err != nil || bytes+entryBytes(e) > most {
			break // Raft meets the same error with its next request, and handles it
		}
		args.Entries, bytes = append(args.Entries, e), bytes+entryBytes(e)
	}
	return raftAppend, bytes
}

func entryBytes(e *raft.Log) int { return len(e.Data) + len(e.Extensions) }
