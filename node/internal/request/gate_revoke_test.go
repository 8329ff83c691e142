package request

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestWriteGate_WithholdsTheLockOfASessionThatAnotherTokenDestroys(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		for destroyer, want := range map[byte]error{1: nil, 2: errFalse} {
			s := command.Session{ID: command.UUID{15: destroyer}.String(), TTL: "20s", LockDelay: time.Second, Behavior: command.BehaviorRelease}
			key := "lock/" + s.ID
			coretest.Must(t, propose(asToken(t.Context(), 1), l, &command.SessionCreate{Session: s}))
			n.Apply(acquire(key, s.ID))
			coretest.Must(t, propose(asToken(t.Context(), destroyer), l, &command.SessionDestroy{ID: s.ID}))
			coretest.Advance(2 * s.LockDelay)
			coretest.Is(t, propose(t.Context(), l, acquire(key, newSession(n, "n1"))), want)
		}
	})
}
