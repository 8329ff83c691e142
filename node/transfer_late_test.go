package node_test

import (
	"io"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/store/raftlog"
)

// An InstallSnapshot request may arrive late, over a connection that its sender has abandoned,
// after the voter has acknowledged later entries. Raft would delete those entries, and fail to find
// them once they are committed.
func TestInstallSnapshot_LateRequestKeepsAcknowledgedEntries(t *testing.T) {
	for _, logStore := range []string{raftlog.WAL, raftlog.Bolt} {
		t.Run(logStore, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newClusterOf(t, nil, func(m *member) { m.logStore = logStore })
				leader := c.leader()
				leader.mustPut("k", "1")
				if err := leader.n.Load().Raft().Snapshot().Error(); err != nil {
					t.Fatal(err)
				}
				list, err := leader.state.Snapshots().List()
				if err != nil {
					t.Fatal(err)
				}
				meta, data, err := leader.state.Snapshots().Open(list[0].ID)
				if err != nil {
					t.Fatal(err)
				}
				defer data.Close()
				leader.mustPut("k", "2")
				c.awaitInSync()
				voter := c.followersOf(leader)[0]
				_, last, err := voter.logs.Bounds()
				if err != nil || last <= meta.Index {
					t.Fatalf("the log ends with entry %d, the copy with %d, %v", last, meta.Index, err)
				}
				req := &raft.InstallSnapshotRequest{
					ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.id.ID), Addr: []byte(leader.id.ID),
					SnapshotVersion: meta.Version, Term: leader.n.Load().Raft().CurrentTerm(), LastLogIndex: meta.Index, LastLogTerm: meta.Term,
					Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex, Size: meta.Size,
				}
				var resp raft.InstallSnapshotResponse
				err = leader.tr.InstallSnapshot(raft.ServerID(voter.id.ID), "", req, &resp, io.LimitReader(data, meta.Size))
				if err != nil || !resp.Success { // else a leader that missed responses would resend forever
					t.Errorf("the voter does not say that it has all of it: %+v, %v", resp, err)
				}
				if _, now, err := voter.logs.Bounds(); err != nil || now < last {
					t.Fatalf("the log ended with entry %d, now with %d, %v", last, now, err)
				}
				leader.mustPut("k", "3")
				c.awaitInSync()
			})
		})
	}
}
