package request

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestWriteGate_WithholdsOnlyTheQueuedLockOfASessionThatAnotherTokenDestroys(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		for i, c := range []struct {
			destroyer byte
			queued    bool
			want      error
		}{{1, true, nil}, {2, true, errFalse}, {2, false, nil}} {
			s := command.Session{ID: command.UUID{15: byte(1 + i)}.String(), TTL: "20s", LockDelay: time.Second, Behavior: command.BehaviorRelease}
			key := "lock/" + s.ID
			coretest.Must(t, propose(asToken(t.Context(), 1), l, &command.SessionCreate{Session: s}))
			if c.queued {
				coretest.Must(t, propose(t.Context(), l, &command.Lock{Key: key, Session: s.ID}))
			} else {
				n.Apply(acquire(key, s.ID))
			}
			coretest.Must(t, propose(asToken(t.Context(), c.destroyer), l, &command.SessionDestroy{ID: s.ID}))
			synctest.Sleep(2 * s.LockDelay)
			coretest.Is(t, propose(t.Context(), l, acquire(key, newSession(n, "n1"))), c.want)
		}
	})
}
