package node

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestTaskLeases_ForgetsUnclaimedTasks(t *testing.T) {
	var d taskLeases
	d.noteHeld("ended job", true, time.Second)
	d.noteHeld("backup", true, taskMemory)
	d.noteHeld("new job", true, taskMemory+2*time.Second)
	if d.holds("ended job") || !d.holds("backup") || !d.holds("new job") {
		t.Errorf("held: %v", d.held)
	}
}

func TestJournalTracker_ForgetsRemovedJournals(t *testing.T) {
	j := journalTracker{of: map[string]*journalAck{"removed": {}, "kept": {}, "unreadable": {}}}
	j.forgetRemoved(func(names []string) error {
		return map[string]error{"removed": command.ErrUnknownJournal, "unreadable": errors.New("no view")}[names[0]]
	})
	if len(j.of) != 2 || j.of["removed"] != nil {
		t.Errorf("acknowledgements: %v", j.of)
	}
}
