package transport

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// rivalSighting records a handshake with a node that follows a rival home site.
type rivalSighting struct {
	command.Rival
	at time.Time
}

// noteRival records r, unless a rival with a higher revision has been seen recently.
func (t *Transport) noteRival(r command.Rival) {
	if known, ok := t.Rival(); !ok || r.Revision >= known.Revision {
		t.rival.Store(&rivalSighting{r, time.Now()})
	}
}

// Rival returns a node that a recent handshake has shown to follow a rival home site.
func (t *Transport) Rival() (command.Rival, bool) {
	if s := t.rival.Load(); s != nil && time.Since(s.at) <= foreignMemory {
		return s.Rival, true
	}
	return command.Rival{}, false
}
