package command

import "encoding/binary"

// MaxAdvance is the highest AdvanceRevision.After. It leaves room for millions of further jumps below
// 2^53, above which JSON numbers are not exact.
const MaxAdvance = 1 << 50

// AdvanceRevision makes revisions jump far above both the current revision and After, so that the fencing
// tokens of a lost history are not issued again. It keeps keys, sessions and history. It also starts a
// LockPause, because holders from the lost history may still be running.
type AdvanceRevision struct{ After uint64 }

// Kind implements Command.
func (*AdvanceRevision) Kind() Kind { return KindAdvanceRevision }

func (c *AdvanceRevision) append(b []byte) []byte { return binary.AppendUvarint(b, c.After) }

// Witness is a replica or a journal that has a revision which the cluster may have lost in a rollback.
type Witness struct {
	// Name describes the witness in the leader's log.
	Name            string
	Epoch, Revision uint64
	// Lineage is in hexadecimal, or empty if it is unknown.
	Lineage string `json:",omitempty"`
}
