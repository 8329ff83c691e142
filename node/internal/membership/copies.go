package membership

import (
	"fmt"

	"github.com/holdfast-db/holdfast/command"
)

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
	return newCopyError(fmt.Sprintf("%s is already running at %s, so it cannot also run here, at %s", self.Name, original, self.RaftAddr))
}

func newCopyError(cause string) error {
	err := command.ErrNameInUse.With("%s", cause)
	err.Hint = "if the node has moved there, leave this host stopped; to move it here, stop it, copy its data directory, and start it here again; " +
		"to test a backup or fill a staging cluster, see docs/recover/drill.md"
	return CopyError{err}
}

// copyClaim is a peer's rejection of this node because another process has its ID.
type copyClaim struct {
	by     command.Hello
	reason error
}

// CopyLoop stops the node when its cluster rejects it as a duplicate.
func (pe *Peers) CopyLoop() {
	for {
		select {
		case claim := <-pe.calledCopy:
			if err := pe.checkNotCopy(); err != nil {
				pe.Fail(err, true)
			} else if pe.cluster.LeaderID() == "" && pe.speaksForCluster(claim.by) {
				pe.Fail(newCopyError(claim.reason.Error()), true)
			}
		case <-pe.Ctx.Done():
			return
		}
	}
}

// speaksForCluster reports whether the peer's members table overrules this node's. A peer at a new address may be a copy itself.
func (pe *Peers) speaksForCluster(peer command.Hello) bool {
	m, listed := pe.cluster.Member(peer.ID)
	if peer.MayOnlyLearn || (listed && (m.RaftAddr != peer.RaftAddr || !m.Role.MayVote())) {
		return false
	}
	applied, _ := pe.state.Applied()
	return peer.ID != pe.ID && peer.Applied >= applied
}
