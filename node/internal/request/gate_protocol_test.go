package request

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestWriteGate_RulesOutADowngradeOnlyIfADeleteMayMeetALock(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, propose(t.Context(), l, &command.Delete{Key: "k"}))
		newSession(n, "n1")
		coretest.Must(t, propose(t.Context(), l, &command.Put{Key: "k"}))
		coretest.Equal(t, "raised early", n.Store.HasUsedProtocol(command.ProtocolFleets), false)
		coretest.Must(t, propose(t.Context(), l, &command.Delete{Key: "k"}))
		coretest.Equal(t, "raised", n.Store.HasUsedProtocol(command.ProtocolLockRules), true)
	})
}
