package remotecopy

import (
	"context"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

type unreadableStore struct {
	Store
	err error
}

func (s unreadableStore) Info(context.Context) (Info, error) { return Info{}, s.err }

func TestIsUnused_TakesNoFailureForAKey(t *testing.T) {
	for err, want := range map[error]bool{context.DeadlineExceeded: true, command.ErrRemote: true, command.ErrForbidden: false} {
		if got := IsUnused(t.Context(), unreadableStore{err: err}); got != want {
			t.Errorf("%v: got %v", err, got)
		}
	}
}
