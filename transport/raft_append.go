package transport

import (
	"time"

	"github.com/hashicorp/raft"
)

const (
	// distantRoundTrip is the round-trip time at or above which a peer at another site counts as
	// distant.
	distantRoundTrip = 20 * time.Millisecond
	// maxExtended is the maximum number of entries in a request that prepareAppend has extended.
	maxExtended = 4096
)

// ReadEntriesFrom gives the transport access to this node's log, so that it can add entries to
// requests for distant peers. hashicorp/raft puts only a few dozen entries into a request, and
// sends a lagging peer one request per round trip. Over a high-latency link, such a peer would
// never catch up.
func (t *Transport) ReadEntriesFrom(log raft.LogStore) { t.entries.Store(&log) }

// prepareAppend trims or extends args.Entries to suit the link to p, always keeping at least one
// entry. It returns the message kind and the total size of the entries in bytes. Changing args is
// safe because Raft reads args.Entries after the call to learn which entries were sent.
func (t *Transport) prepareAppend(p *peer, args *raft.AppendEntriesRequest) (kind raftKind, bytes int) {
	if len(args.Entries) == 0 {
		return raftEmptyAppend, 0
	}
	limit := p.appendLimit()
	for i, e := range args.Entries {
		if bytes+entryBytes(e) > limit && i > 0 {
			args.Entries = args.Entries[:i]
			return raftAppend, bytes
		}
		bytes += entryBytes(e)
	}
	log := t.entries.Load()
	if log == nil || p.measuredRoundTrip() < distantRoundTrip {
		return raftAppend, bytes
	}
	// Add only committed entries. Uncommitted ones could be overwritten while they are being read,
	// if this node loses leadership.
	for next := lastIndex(args) + 1; next <= args.LeaderCommitIndex && len(args.Entries) < maxExtended && bytes < limit; next++ {
		e := new(raft.Log)
		if err := (*log).GetLog(next, e); err != nil || bytes+entryBytes(e) > limit {
			break // Raft hits the same error on its next request, and handles it
		}
		args.Entries, bytes = append(args.Entries, e), bytes+entryBytes(e)
	}
	return raftAppend, bytes
}

func entryBytes(e *raft.Log) int { return len(e.Data) + len(e.Extensions) }
