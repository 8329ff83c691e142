package storage

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// trim trims the log for the disk d, and returns the number of entries that are left.
func trim(t *testing.T, n *coretest.Node, l *Layer, d nodestatus.Disk) uint64 {
	coretest.Must(t, l.LogKeeper.trimLog(&logTrimmer{}, d))
	first, last, _ := n.Logs.Bounds()
	return last - first + 1
}

func TestLogKeeper_KeepsUnflushedEntriesEvenOnAFullDisk(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, n.Store.Flush(t.Context()))
		n.Put("a", "v")
		n.Put("b", "v")
		coretest.Equal(t, "entries, with the last flushed one", trim(t, n, l, nodestatus.Disk{State: command.DiskFull}), 3)
	})
}

func TestLogKeeper_KeepsMoreDuringATransferAndLessOnALowDisk(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		for range 2 * minTrailing {
			n.Put("k", "v")
		}
		coretest.Must(t, n.Store.Flush(t.Context()))
		release := l.LogKeeper.ExtendLog()
		coretest.Equal(t, "entries during a transfer", trim(t, n, l, nodestatus.Disk{}), n.Raft.LastIndex())
		release()
		coretest.Equal(t, "entries", trim(t, n, l, nodestatus.Disk{}), minTrailing)
		coretest.Equal(t, "entries on a low disk", trim(t, n, l, nodestatus.Disk{Reserve: 10 * lowLogShare * coretest.EntryBytes}), 10)
	}, func(n *coretest.Node) { n.Cfg.LogRetention = 1 })
}
