package request

import (
	"context"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// countingStep holds something for each write that it admits.
type countingStep struct {
	refusal            error
	first              func() // is called during the first admission
	admitted, released int
}

func (s *countingStep) Admit(_ context.Context, w groupcommit.Write) (groupcommit.Write, Hold, error) {
	if s.refusal != nil {
		return w, nil, Refuse(s.refusal)
	}
	s.admitted++
	if s.admitted == 1 && s.first != nil {
		s.first()
	}
	return w, s, nil
}

func (s *countingStep) Release(error) { s.released++ }

func TestAdmission_ReturnsARefusalAsTheResultAndReleasesEarlierSteps(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		earlier, before := &countingStep{}, n.Store.Revision()
		l.Gate.Steps = Steps{Schemas: earlier, Shares: &countingStep{refusal: command.ErrHistoryShare}}
		res, err := l.Writes.Propose(t.Context(), &command.Put{Key: "k"})
		coretest.Must(t, err)
		coretest.Is(t, res.Err, command.ErrHistoryShare)
		coretest.Equal(t, "releases", earlier.released, 1)
		coretest.Equal(t, "the revision", n.Store.Revision(), before)
	})
}

func TestAdmission_KeepsItsShareWhileItWaitsForARestore(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		connect(n, l)
		shares, before := &countingStep{}, n.Store.Revision()
		l.Gate.Steps.Shares = shares
		l.Gate.restoring.Store(true)
		time.AfterFunc(time.Second, func() {
			l.Gate.schemaVersion.Add(2)
			l.Gate.restoring.Store(false)
		})
		coretest.Must(t, propose(t.Context(), l, &command.Put{Key: "k"}))
		coretest.Equal(t, "admissions, one for each version of the schemas", shares.admitted, 2)
		coretest.Equal(t, "releases", shares.released, 2)
		coretest.Equal(t, "the revision", n.Store.Revision(), before+1)
	})
}
