package request

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// Steps holds the steps that features add to the leader's admission of writes. A step that is nil admits every write.
type Steps struct {
	Schemas Step // validates the values of a write that has any; see awaitSchemas
	Shares  Step // keeps each team within its shares
}

// Step is a feature's part in the admission of a client's write.
type Step interface {
	// Admit returns w, which it may have amended, and a Hold if it has reserved anything for w. It may wait. After
	// an error, the step must hold nothing, and w is not written; see Refuse.
	Admit(ctx context.Context, w groupcommit.Write) (groupcommit.Write, Hold, error)
}

// Hold is a reservation for a write in flight. A step that makes one for every write should take it from a sync.Pool.
type Hold interface {
	// Release is called once, when the write has been applied or has failed with err.
	Release(err error)
}

// Refuse returns the error of a step that refuses a write for good. The sender gets the first reason as command.Result.Err,
// which all releases treat as final, even if they do not know its code. Only a dry run reports more than one reason.
func Refuse(reasons ...error) error { return &refusal{command.Result{Err: reasons[0]}, reasons} }

// Amend replaces the proposal in w.
func Amend(w *groupcommit.Write, p *command.Proposal) {
	w.Encoded = command.AppendProposal(nil, p)
	describe(w, p.Command)
}

// refusal is the error of a step that decides the result of a write itself.
type refusal struct {
	result  command.Result
	reasons []error
}

func (*refusal) Error() string { return "the leader refused the write" }
