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

func TestRelay_RejectsASiblingFromBeforeTheLastRelease(t *testing.T) {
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
		for _, version := range []uint32{command.MinProtocol - 1, command.MinProtocol} {
			_, err := link.Call(t.Context(), protocol.MethodGreet, bytesutil.MustJSON(protocol.Greeting{EdgeRecord: record, Protocol: version}), 0)
			if (err != nil) != (version < command.MinProtocol) {
				t.Errorf("a sibling at protocol version %d: %v", version, err)
			}
		}
	})
}
