package agent

import (
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// standIn responds to clients while the node starts, and tells the host why the start is delayed.
type standIn struct {
	*http.StandIn
	waiting func(reason string) // Host.Waiting; may be nil
}

// SetStatus sets the reason why the node is not ready.
func (s *standIn) SetStatus(disk nodestatus.Disk, reason string) {
	s.StandIn.SetStatus(disk, reason)
	if s.waiting != nil {
		s.waiting(reason)
	}
}
