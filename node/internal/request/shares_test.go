package request

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestShareGate_LeavesRoomForTheResultsOfOtherTokens(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		write := func(token byte, i int) error {
			return propose(asToken(t.Context(), token), l, once(fmt.Sprint(token, i), &command.Put{Key: "k"}))
		}
		var err error
		for i := 0; i < 1000 && err == nil; i++ {
			err = write(1, i)
		}
		coretest.Is(t, err, command.ErrOnceFull)
		coretest.Must(t, write(1, 0)) // a retry stores nothing
		coretest.Must(t, write(2, 0))
	}, func(n *coretest.Node) { n.Cfg.OnceBytes = 16 << 10 })
}

func TestShareGate_AdmitsADueHeartbeatWithALongTTL(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		heartbeat := &command.Put{Key: "k", TTL: 3 * time.Minute}
		n.Apply(heartbeat)
		coretest.Must(t, l.Shares.small.Wait(t.Context(), time.Hour))
		admits := func(c command.Command) bool {
			return l.Shares.awaitHistory(t.Context(), &groupcommit.Write{Command: c})
		}
		coretest.Equal(t, "an early heartbeat", admits(heartbeat), false)
		coretest.Advance(time.Minute)
		coretest.Equal(t, "a due heartbeat", admits(heartbeat), true)
		coretest.Equal(t, "a write without keys", admits(&command.SessionCreate{}), false)
	})
}
