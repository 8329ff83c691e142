package storage

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestJournalTracker_ForgetsRemovedJournals(t *testing.T) {
	j := JournalTracker{of: map[string]*journalAck{"removed": {}, "kept": {}, "unreadable": {}}}
	j.ForgetRemoved(func(names []string) error {
		return map[string]error{"removed": command.ErrUnknownJournal, "unreadable": errors.New("no view")}[names[0]]
	})
	if len(j.of) != 2 || j.of["removed"] != nil {
		t.Errorf("acknowledgements: %v", j.of)
	}
}

// addJournal registers the journal j, and returns its acknowledgement of the current state.
func addJournal(t *testing.T, n *coretest.Node) NamedAck {
	res := n.Apply(&command.SettingPut{Name: command.SettingsOfJournals + "j", Value: []byte("{}")})
	durable, err := n.Store.PointOf(res.Revision)
	coretest.Must(t, err)
	return NamedAck{"j", command.JournalAck{Location: "dir", Since: res.Revision, Durable: durable}}
}

func isJournaled(l *Layer, revision uint64) bool {
	return len(l.Journals.AwaitJournals(l.Journals.Ctx, []string{"j"}, 1, revision, time.Second)) == 1
}

func TestJournalTracker_ConfirmsOnlyTheRevisionsThatAJournalHas(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		a := addJournal(t, n)
		coretest.Must(t, coretest.Err(l.Journals.RecordAck(t.Context(), a)))
		coretest.Equal(t, "its revision", isJournaled(l, a.Ack.Since), true)
		coretest.Equal(t, "the one before its start", isJournaled(l, a.Ack.Since-1), false)
		next := n.Put("k", "v")
		coretest.Equal(t, "the next one", isJournaled(l, next), false)
		wanted, err := l.Journals.RecordAck(t.Context(), a)
		coretest.Must(t, err)
		coretest.Equal(t, "wanted revision", wanted, next)
	})
}

func TestJournalTracker_IgnoresTheSameRevisionOfAnotherHistory(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		a := addJournal(t, n)
		a.Ack.Durable.Lineage = "another"
		coretest.Must(t, coretest.Err(l.Journals.RecordAck(t.Context(), a)))
		coretest.Equal(t, "journaled", isJournaled(l, a.Ack.Since), false)
	})
}

func TestJournalTracker_HoldsBackCompactionForALimitedTime(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		oldest := func() uint64 {
			revision, err := l.Journals.OldestNeeded(100)
			coretest.Must(t, err)
			return revision
		}
		a := addJournal(t, n)
		coretest.Must(t, coretest.Err(l.Journals.RecordAck(t.Context(), a)))
		coretest.Equal(t, "needed by a working journal", oldest(), a.Ack.Durable.Revision)
		synctest.Sleep(journalGrace)
		coretest.Equal(t, "needed by a silent journal", oldest(), 100)
		n.Lead()
		coretest.Equal(t, "needed in a new term", oldest(), 0)
	})
}

func TestJournalTracker_DoesNotWaitForASilentJournal(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Apply(&command.SettingPut{Name: command.SettingsOfJournals + "silent", Value: []byte("{}")})
		synctest.Sleep(JournalLate)
		coretest.Must(t, coretest.Err(l.Journals.RecordAck(t.Context(), addJournal(t, n))))
		began := time.Now()
		late, copied := l.Journals.LateJournals(n.Store.Revision())
		coretest.Equal(t, "late", late, []string{"silent"})
		coretest.Equal(t, "copied", copied, true)
		coretest.Equal(t, "wait", time.Since(began), 0)
	})
}

func TestJournalTracker_AsksTheLeaderForRequirementsWhileBehind(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Transport.Respond(peerproto.MethodRequired, []command.JournalRequirement{{Prefix: "safe/", Journaled: "j", Wait: "1s"}})
		await := func(key string) error {
			return l.Journals.AwaitRequired(t.Context(), &command.Put{Key: key}, n.Store.Revision()+1)
		}
		coretest.Must(t, await("other"))
		coretest.Is(t, await("safe/k"), command.ErrNotJournaled)
		n.Transport.Respond(peerproto.MethodAwaitJournals, []string{"j"})
		coretest.Must(t, await("safe/k"))
	}, coretest.AsLearner)
}
