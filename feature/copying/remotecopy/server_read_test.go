package remotecopy

import (
	"errors"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestViewAt_DoesNotBlameABackupAloneForADifferentHistory(t *testing.T) {
	c := &call{Server: &Server{Node: newNode(t, "a")}}
	err := c.viewAt(t.Context(), readConsistent, HistoryPoint{Revision: 1, Lineage: []byte("other")}, func(command.View) error { return nil })
	if !errors.Is(err, command.ErrCompacted) || !strings.Contains(err.Error(), "the cluster was reverted") {
		t.Error(err)
	}
}
