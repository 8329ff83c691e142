package store

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// The leader's check of a member's protocol version does not help if the leader itself is downgraded. A state
// that follows newer rules than those of the last release therefore gets a format which that release rejects.

// raisesFormat reports whether a change of the metadata gives the state file schema.RaisedFormat.
func raisesFormat(was, now *schema.Meta) bool {
	return was.Protocol <= command.MinProtocol && now.Protocol > command.MinProtocol
}

// flushFormatLimit is the timeout of flushFormat. A flush can be stalled by a full disk or a corrupt
// file, and the node must keep applying entries in order to recover from either.
const flushFormatLimit = 5 * time.Second

// flushFormat waits until the state file has the format that the published changes require, so that
// no client is told of their success earlier. Until then an older build opens the file, and fails only
// when it reaches the changes in the Raft log.
func (s *State) flushFormat() {
	if s.readOnly {
		return
	}
	ctx, cancel := context.WithTimeout(s.ctx, flushFormatLimit)
	defer cancel()
	if err := s.Flush(ctx); err != nil && !s.isClosed() {
		s.log.Warn("cannot write the state file in its new format yet", "error", err)
	}
}
