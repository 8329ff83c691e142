package edge

import (
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
	"github.com/holdfast-db/holdfast/transport"
)

func TestRelay_AsksForNoShortcutsUntilItsSiblingIsUpgraded(t *testing.T) {
	withLoneEdge(t, func(t *testing.T, e *Edge, peer *simnet.Process) {
		check := func(err error) {
			if err != nil {
				t.Fatal(err)
			}
		}
		record := command.EdgeRecord{ID: peerHello.ID, Name: peerHello.Name, Site: peerHello.Site}
		entry := edgedb.Entry{Name: edgedb.EntryOfSetting + command.SettingsOfEdges + record.Name, Value: bytesutil.MustJSON(record)}
		check(e.cfg.Replica.Apply(edgedb.Update{Head: exampleHead, Catalog: edgedb.CatalogDiff{Put: []edgedb.Entry{entry}}}))
		conn, err := peer.Dial(t.Context(), "relay:1")
		check(err)
		link, err := transport.DialEdge(t.Context(), conn, peerHello)
		check(err)
		defer link.Close()
		for _, level := range []uint32{command.LevelFleets - 1, command.LevelFleets} {
			_, err := link.Call(t.Context(), protocol.MethodGreet, bytesutil.MustJSON(protocol.Greeting{EdgeRecord: record, Level: level}), 0)
			check(err)
			if r := (&follower{Edge: e}).report(); r.InOrder != (level < command.LevelFleets) {
				t.Errorf("with a sibling at level %d, the report is %+v", level, r)
			}
		}
	})
}
