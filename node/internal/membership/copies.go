package membership

import "github.com/holdfast-db/holdfast/command"

// CopyError is the fatal error of a node that runs from a copy of the data directory of a running member.
type CopyError struct{ error }

// Unwrap returns a command.ErrNameInUse.
func (e CopyError) Unwrap() error { return e.error }

// CheckMoved returns a CopyError if this node has a new address, and the member still runs at the old one. It runs before
// Raft starts, so that copies never form a cluster of their own while their originals respond.
func (pe *Peers) CheckMoved() error {
	if m, listed := pe.cluster.Member(pe.ID); !listed || m.RaftAddr == pe.Cfg.Self.RaftAddr {
		return nil
	}
	return pe.checkNotCopy()
}

// checkNotCopy returns a CopyError if another process with this node's ID responds at the member's address.
func (pe *Peers) checkNotCopy() error {
	self := pe.Cfg.Self
	original := pe.transport.Original(command.Hello{ID: pe.ID, Site: self.Site, Incarnation: pe.Cfg.Incarnation})
	if original == "" {
		return nil
	}
	err := command.ErrNameInUse.With("%s is already running at %s, and this data directory is a copy of the one in use there", self.Name, original)
	err.Hint = "to move the node, stop it first; to test a backup or fill a staging cluster, see docs/recover/drill.md"
	return CopyError{err}
}
