package membership

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestPeers_OffersItsDataOnlyOnceItHasRecordedItsAddress(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		manage(n, l)
		n.Transport.Handle(peerproto.MethodPing, func(context.Context, string, []byte) ([]byte, error) {
			return bytesutil.MustJSON(core.Pong{Leader: n.ID, Disk: command.DiskOK}), nil
		})
		restored := n.Cfg.Self
		restored.RaftAddr = ""
		coretest.Must(t, l.Roster.setMember(n.Ctx, restored))
		coretest.Equal(t, "confirmed without an address", l.Peers.majorityHasData(n.Ctx, "e1"), false)
		coretest.Must(t, l.Roster.setMember(n.Ctx, n.Cfg.Self))
		coretest.Equal(t, "confirmed with an address", l.Peers.majorityHasData(n.Ctx, "e1"), true)
	})
}

// A node of the last release gives up its data unless the response says no.
func TestPong_StatesThatTheDataIsNotKept(t *testing.T) {
	if encoded := string(bytesutil.MustJSON(core.Pong{Leader: "n1"})); !strings.Contains(encoded, `"kept":false`) {
		t.Errorf("got %s", encoded)
	}
}
