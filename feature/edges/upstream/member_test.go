package upstream

import (
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

type fencedMember struct{ Member }

func (fencedMember) Failure() error { return command.ErrFenced }

func TestMemberSource_OffersNothingOnceFenced(t *testing.T) {
	m := memberSource{member: fencedMember{}}
	if _, err := m.Open("shop"); !errors.Is(err, command.ErrNotReady) {
		t.Errorf("Open returned %v", err)
	}
}
