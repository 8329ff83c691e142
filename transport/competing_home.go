package transport

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// competingHome records a handshake with a node that follows another site's promotion to this node's epoch.
type competingHome struct {
	command.Rival
	at time.Time
}

// noteCompetingHome records r, unless a recent handshake with such a node has shown a higher revision.
func (t *Transport) noteCompetingHome(r command.Rival) {
	if known, ok := t.CompetingHome(); !ok || r.Revision >= known.Revision {
		t.competing.Store(&competingHome{r, time.Now()})
	}
}

// CompetingHome returns a node that follows a competing home site, if a recent handshake has revealed one.
func (t *Transport) CompetingHome() (command.Rival, bool) {
	if s := t.competing.Load(); s != nil && time.Since(s.at) <= foreignMemory {
		return s.Rival, true
	}
	return command.Rival{}, false
}
