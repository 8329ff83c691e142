package node

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/peerproto"
)

// ReadOnly says why a node cannot use its data directory.
type ReadOnly struct {
	Why error
	// Replacing is set if the node's owner fetches a new copy of the data whenever it reaches the cluster.
	Replacing bool
	// Unapplied holds the readable log entries after the state. They are never served, but may have granted locks.
	Unapplied []*raft.Log
}

// NewReadOnly returns a node that only serves the state in parts, because its data directory cannot be
// used. The node behaves like one whose disk has failed: it serves stale reads and
// forwards writes, but takes no part in Raft. It has no log, so parts needs no Log, Stable or Logs.
func NewReadOnly(cfg Config, parts Parts, ro ReadOnly) (*Node, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	empty := raft.NewInmemStore()
	parts.Log, parts.Stable, parts.Logs = empty, empty, noLogs{ro.Why}
	n := assemble(cfg, parts)
	n.env.readOnly = &ro
	n.fence.logStore = raft.NewInmemStore() // Raft must not see these entries
	if err := n.fence.logStore.StoreLogs(ro.Unapplied); err != nil {
		return nil, err
	}
	// Other components read the configuration from Raft, so it is started and shut down at once.
	if err := n.startRaft(); err != nil {
		return nil, err
	}
	n.disk.diskFailed(ro.Why)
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
func (noLogs) Peers() map[string]peerproto.PeerSeen     { return nil }

// FetchState updates a state, which belongs to no running node, with a state transfer from the
// member at addr. If the transfer is interrupted, the next call continues it.
func FetchState(ctx context.Context, cfg Config, state TransferState, t Transport, addr string) error {
	if err := cfg.validate(); err != nil {
		return err
	}
	tr := &stateTransfer{env: newEnv(cfg), state: state, transport: t}
	defer tr.cancel()
	return tr.repairFrom(ctx, addr, false)
}
