package asynclog_test

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// If a log store allows gaps, Raft keeps the entries after an installed snapshot, even if the log
// conflicts with the snapshot's last entry.
func TestAsyncLog_IsClearedByInstalledSnapshot(t *testing.T) {
	log := asynclog.New(raft.NewInmemStore(), func() error { return nil })
	stable := raft.NewInmemStore()
	for i := range uint64(10) {
		if err := log.StoreLog(&raft.Log{Index: 1 + i, Term: 1, Type: raft.LogNoop}); err != nil {
			t.Fatal(err)
		}
	}
	_, peer := raft.NewInmemTransport("n1")
	address, own := raft.NewInmemTransport("n2")
	peer.Connect(address, own)
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger = "n2", hclog.NewNullLogger()
	r, err := raft.NewRaft(cfg, &raft.MockFSM{}, log, stable, raft.NewInmemSnapshotStore(), own)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := r.Shutdown().Error(); err != nil {
			t.Error(err)
		}
	}()
	const empty = "\x90" // an empty list, in the mock state machine's encoding
	header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n1"), Addr: []byte("n1")}
	var resp raft.InstallSnapshotResponse
	err = peer.InstallSnapshot("n2", address, &raft.InstallSnapshotRequest{
		RPCHeader: header, SnapshotVersion: 1, Term: 3, LastLogIndex: 5, LastLogTerm: 2, Size: int64(len(empty)),
		Configuration: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "n1"}}}), ConfigurationIndex: 1,
	}, &resp, strings.NewReader(empty))
	if err != nil || !resp.Success {
		t.Fatalf("%+v, %v", resp, err)
	}
	if last, err := log.LastIndex(); err != nil || last != 0 {
		t.Errorf("the log still goes to entry %d, %v", last, err)
	}
}
