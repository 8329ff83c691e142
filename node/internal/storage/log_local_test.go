package storage

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func lastInLog(n *coretest.Node) uint64 {
	last, _ := n.Logs.LastIndex()
	return last
}

// appendUnapplied adds an entry to the log without applying it, and returns its index.
func appendUnapplied(t *testing.T, n *coretest.Node, term uint64, c command.Command) uint64 {
	coretest.Must(t, n.Logs.StoreLog(&raft.Log{Index: lastInLog(n) + 1, Term: term, Data: command.Append(logentry.NewEntry(0), c)}))
	return lastInLog(n)
}

func TestLocalLog_IsDroppedOnlyIfItConflictsWithTheState(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		last := appendUnapplied(t, n, 2, &command.Term{})
		coretest.Must(t, l.LocalLog.DropStaleLog())
		coretest.Equal(t, "last index", lastInLog(n), last)
		coretest.Must(t, n.Logs.StoreLog(&raft.Log{Index: last - 1, Term: 2}))
		coretest.Must(t, l.LocalLog.DropStaleLog())
		coretest.Equal(t, "last index after a conflict", lastInLog(n), 0)
	})
}

func TestLocalLog_ReplaysCommandsThatPrecedeAFinalNoOp(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		noop := appendUnapplied(t, n, 1, &command.Put{Key: "k", Value: []byte("committed")}) + 1
		coretest.Must(t, n.Logs.StoreLog(&raft.Log{Index: noop, Term: 1, Type: raft.LogNoop}))
		appendUnapplied(t, n, 1, &command.Put{Key: "k", Value: []byte("uncommitted")})
		coretest.Must(t, l.LocalLog.ApplyLog(noop))
		coretest.Equal(t, "value", string(n.Get("k").Value), "committed")
	})
}

func TestLocalLog_ListsTheFirstAndTheLatestOfTooManyTerms(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		from := epochs.LogPosition{Index: lastInLog(n), Term: 1}
		var ends []epochs.LogPosition
		for term := uint64(1); term < 50; term++ {
			appendUnapplied(t, n, term, &command.Term{})
			ends = append(ends, epochs.LogPosition{Index: appendUnapplied(t, n, term, &command.Put{Key: "k"}), Term: term})
		}
		last := Entry{appendUnapplied(t, n, 50, &command.Term{}), 50}
		coretest.Equal(t, "terms", l.LocalLog.EarlierTerms(from, last), slices.Concat(ends[:1], ends[len(ends)-maxEarlierTerms+1:]))
	})
}
