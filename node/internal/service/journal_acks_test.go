package service

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestAckJournal_RegistersAJournalWithOneWrite(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Is(t, l.Journals.KnowsJournals([]string{"vault"}), command.ErrUnknownJournal)
		before := n.Raft.LastIndex()
		for range 2 {
			coretest.Must(t, coretest.Err(l.Acks.AckJournal(n.Ctx, "vault", command.JournalAck{})))
		}
		coretest.Must(t, l.Journals.KnowsJournals([]string{"vault"}))
		coretest.Equal(t, "entries", n.Raft.LastIndex()-before, 1)
	})
}
