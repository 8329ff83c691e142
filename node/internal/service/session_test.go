package service

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
	"github.com/holdfast-db/holdfast/node/internal/sessiontimer"
)

const sessionID = "11111111-1111-1111-1111-111111111111"

func createSession(n *coretest.Node) {
	n.Apply(&command.SessionCreate{Session: command.Session{ID: sessionID, TTL: "10s", Behavior: command.BehaviorRelease}})
}

func TestRenewSession_RestartsTheTTL(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		createSession(n)
		n.Raft.RemoveServer("n2", 0, 0) // a single voter confirms its own leadership
		n.Raft.RemoveServer("n3", 0, 0)
		l.Sessions.Timers.Begin(1)
		n.Spawn(l.Sessions.Run)
		for range 4 {
			synctest.Sleep(19 * time.Second) // a session lasts for twice its TTL
			coretest.Must(t, coretest.Err(l.Sessions.RenewSession(n.Ctx, sessionID)))
		}
		synctest.Sleep(21 * time.Second)
		coretest.Is(t, coretest.Err(l.Sessions.RenewSession(n.Ctx, sessionID)), command.ErrSessionNotFound)
	})
}

func TestRenewSession_FailsIfTheSessionExpiresAfterItsLookup(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		createSession(n)
		n.Raft.RemoveServer("n2", 0, 0)
		n.Raft.RemoveServer("n3", 0, 0)

		// The timers read the clock when the renewal restarts one, so the expiry is applied then.
		beforeRestart := func() {}
		now := func() time.Duration {
			beforeRestart()
			return 0
		}
		l.Sessions.Timers = sessiontimer.New(sessiontimer.Config{Now: now})
		l.Sessions.Timers.Begin(1)
		beforeRestart = func() { n.Apply(&command.SessionDestroy{ID: sessionID}) }

		coretest.Is(t, coretest.Err(l.Sessions.RenewSession(n.Ctx, sessionID)), command.ErrSessionNotFound)
	})
}

func TestRenewSession_DecidesNothingWithoutAQuorum(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		createSession(n)
		l.Sessions.Timers.Begin(1)
		coretest.Is(t, coretest.Err(l.Sessions.RenewSession(n.Ctx, sessionID)), command.ErrNoLeader)
		coretest.Is(t, coretest.Err(l.Sessions.RenewSession(n.Ctx, "unknown")), command.ErrNoLeader)
	})
}
