package store

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Builds below command.ProtocolFleets can decode the settings of that protocol version, but would misread them
// and expose keys. The leader's check of a member's protocol version does not help if the leader itself is
// downgraded. Each file that has such a setting therefore gets a format that those builds reject.

// raisesFormat reports whether a change of the metadata gives the state file schema.FleetsFormat or a later one.
func raisesFormat(was, now *schema.Meta) bool {
	return was.Protocol < now.Protocol && now.Protocol >= command.ProtocolFleets
}

// flushFormatLimit is the timeout of flushFormat. A flush can be stalled by a full disk or a corrupt
// file, and the node must keep applying entries in order to recover from either.
const flushFormatLimit = 5 * time.Second

// flushFormat waits until the state file has the format that the published changes require, so that
// no client is told of their success earlier. Until then an older build opens the file, and fails only
// when it reaches the changes in the Raft log (see logentry.RequireProtocol).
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
