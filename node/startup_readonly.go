package node

import (
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// NewReadOnly returns a node that only serves the state in parts, because its data directory cannot be
// used. The node behaves like one whose disk has failed: it serves stale reads and
// forwards writes, but takes no part in Raft. It has no log, so parts needs no Log, Stable or Logs.
func NewReadOnly(cfg Config, parts Parts, ro ReadOnly) (*Node, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	empty := raft.NewInmemStore()
	parts.Log, parts.Stable, parts.Logs = empty, empty, noLogs{ro.Why}
	n := assemble(cfg, parts)
	n.env.ReadOnly = &ro
	n.stack.Fence.LogStore = raft.NewInmemStore() // Raft must not see these entries
	if err := n.stack.Fence.LogStore.StoreLogs(ro.Unapplied); err != nil {
		return nil, err
	}
	// Other components read the configuration from Raft, so it is started and shut down at once.
	if err := n.startRaft(); err != nil {
		return nil, err
	}
	n.stack.Disk.DiskFailed(ro.Why)
	return n, nil
}

// noLogs is the Logs of a read-only node. It is empty, and remembers nothing about peers.
type noLogs struct{ why error }

func (noLogs) Bounds() (first, last uint64, err error)  { return 0, 0, nil }
func (l noLogs) Room() error                            { return l.why }
func (noLogs) Reset() error                             { return nil }
func (noLogs) ReleaseSpace() error                      { return nil }
func (noLogs) EntryTerm(uint64) (term uint64, ok bool)  { return 0, false }
func (noLogs) EntryBytes() uint64                       { return 0 }
func (noLogs) Bytes(after, last uint64) uint64          { return 0 }
func (noLogs) SetPeer(string, peerproto.PeerSeen) error { return nil }
func (noLogs) AdvancePeers(map[string]uint64) error     { return nil }
func (noLogs) Peers() map[string]peerproto.PeerSeen     { return nil }
