package request

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func pauseLocks(n *coretest.Node, p command.LockPause) {
	p.Cluster = coretest.ClusterID
	n.Apply(setLockPause(p))
}

func TestWriteGate_RefusesOnlyLocksDuringAPause(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		session := newSession(n, "n1")
		pauseLocks(n, command.LockPause{Length: time.Minute})
		coretest.Is(t, propose(t.Context(), l, acquire("lock", session)), command.ErrBusy)
		coretest.Is(t, propose(t.Context(), l, &command.Lock{Key: "lock", Session: session}), command.ErrBusy)
		coretest.Is(t, propose(t.Context(), l, &command.Lock{Key: "lock", Session: session, Wait: true}), command.ErrBusy)
		coretest.Is(t, propose(t.Context(), l, &command.Put{Key: "s" + command.SemaphoreSuffix, Value: []byte(`{"Holders":{"new":true}}`)}), command.ErrBusy)
		coretest.Must(t, propose(t.Context(), l, &command.Put{Key: "k"}))
		synctest.Sleep(time.Minute)
		coretest.Must(t, propose(t.Context(), l, acquire("lock", session)))
	})
}

func TestWriteGate_EndsThePauseOfALostLockWhenItsHolderReleasesIt(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		holder, next := newSession(n, "n1"), newSession(n, "n1")
		pauseLocks(n, command.LockPause{Keys: []command.PausedKeys{{Key: []byte("lock"), Until: command.Never, Holder: holder}}})
		acquireAfterReleaseBy := func(session string) error {
			coretest.Must(t, coretest.Err(l.Writes.Propose(t.Context(), &command.Put{Key: "lock", Mode: command.PutRelease, Session: session})))
			return propose(t.Context(), l, acquire("lock", next))
		}
		coretest.Is(t, acquireAfterReleaseBy(next), command.ErrBusy)
		coretest.Must(t, acquireAfterReleaseBy(holder))
	})
}

func TestWriteGate_DoesNotConfirmALostLockToARetry(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		session := newSession(n, "n1")
		lock := once("key", acquire("lock", session))
		coretest.Must(t, propose(t.Context(), l, lock))
		coretest.Must(t, propose(t.Context(), l, lock))
		n.Apply(&command.SessionDestroy{ID: session})
		coretest.Is(t, propose(t.Context(), l, lock), errFalse)
	})
}

func TestWriteGate_RenewsNoSessionFromBeforeAnUnfinishedRestore(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		before := command.Session{TTL: "10s", CreateRevision: n.Store.Revision()}
		coretest.Must(t, l.Gate.CheckRenewable(before))
		pauseLocks(n, command.LockPause{Length: time.Minute, Uncarried: true})
		coretest.Is(t, l.Gate.CheckRenewable(before), command.ErrSessionNotFound)
		coretest.Must(t, l.Gate.CheckRenewable(command.Session{TTL: "10s", CreateRevision: n.Store.Revision() + 1}))
	})
}
