package request

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestLockCarrier_GivesEachLockBackToItsHolderFromBeforeTheRestore(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		holder := newSession(n, "n1")
		n.Apply(acquire("lock", holder))
		before, err := n.Store.LockState()
		coretest.Must(t, err)

		// The restored state has an earlier holder instead.
		n.Apply(&command.SessionDestroy{ID: holder})
		earlier := newSession(n, "n1")
		n.Apply(acquire("lock", earlier))
		n.Apply(acquire("released", earlier))

		carrier := lockCarrier{gate: &l.Gate, ctx: t.Context(), term: 1, clock: l.Cluster.Tenure(), before: before}
		coretest.Must(t, carrier.run())
		coretest.Equal(t, "holder", n.Get("lock").Session, holder)
		coretest.Equal(t, "holder of the released lock", n.Get("released").Session, "")
		_, _, err = n.Store.SessionWithCreator(earlier)
		coretest.Is(t, err, command.ErrSessionNotFound)
	})
}

func TestWriteGate_DropsARestoreThatWouldUndoARestriction(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		digest, err := RestrictionsDigest(n.Parts.State)
		coretest.Must(t, err)
		id := "restore" + DigestMark + digest
		n.Apply(&command.Stage{ID: id, Data: []byte("chunk")})
		survives := func() bool {
			coretest.Must(t, l.Gate.dropIfOutdated(id))
			staged, _, err := n.Store.StagedRestore()
			coretest.Must(t, err)
			return staged == id
		}
		set(n, command.SettingsOfEdges+"e1", command.EdgeRecord{Name: "e1"})
		coretest.Equal(t, "survives a routine change", survives(), true)
		restrictEast(n, command.SitePolicy{ReadOnly: true})
		coretest.Equal(t, "survives a new policy", survives(), false)
	})
}
