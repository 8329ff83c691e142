package storage

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestJournalTracker_ForgetsRemovedJournals(t *testing.T) {
	j := JournalTracker{of: map[string]*journalAck{"removed": {}, "kept": {}, "unreadable": {}}}
	j.ForgetRemoved(func(names []string) error {
		return map[string]error{"removed": command.ErrUnknownJournal, "unreadable": errors.New("no view")}[names[0]]
	})
	if len(j.of) != 2 || j.of["removed"] != nil {
		t.Errorf("acknowledgements: %v", j.of)
	}
}
