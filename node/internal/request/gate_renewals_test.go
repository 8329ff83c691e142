package request

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestWriteGate_AdmitsOnlyWritesThatAddNothingToAFullStore(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		beat := func(value string) *command.Put {
			return &command.Put{Key: "beat", Value: []byte(value), TTL: time.Minute}
		}
		session, repeated := newSession(n, "n1"), once("key", &command.Put{Key: "k"})
		for _, c := range []command.Command{beat("1"), acquire("lock", session), repeated} {
			n.Apply(c)
		}
		n.Cfg.MaxData = n.Store.DataBytes()
		coretest.Is(t, propose(t.Context(), l, &command.Put{Key: "new"}), command.ErrDataFull)
		coretest.Is(t, propose(t.Context(), l, beat("longer")), command.ErrDataFull)
		for _, c := range []command.Command{beat("2"), &command.Put{Key: "lock", Mode: command.PutRelease, Session: session}, repeated, &command.Delete{Key: "k"}} {
			coretest.Must(t, propose(t.Context(), l, c))
		}
	})
}
