package command

import "testing"

func TestAuthor_MadeFor(t *testing.T) {
	for _, c := range []struct {
		author *Author
		kind   PurposeKind
		id     string
	}{
		{nil, "", ""},
		{&Author{Reason: "ticket 42"}, "", ""},
		{&Author{Reason: "rollout of ticket 42", Purpose: PurposeMove.Of("j")}, PurposeMove, "j"},
		{&Author{Expired: true, Purpose: PurposeRecovery.Of("7")}, PurposeRecovery, "7"},
		// Releases stored these.
		{&Author{Reason: "send j (move)"}, PurposeMove, "j"},
		{&Author{Reason: "ticket 42, lost writes up to revision 7"}, PurposeRecovery, "7"},
		{&Author{Reason: "rollout r: ticket 42"}, PurposeRollout, "r"},
		{&Author{Reason: "rollback of rollout r"}, PurposeRollback, "r"},
	} {
		if kind, id := DecodeAuthor(c.author.Encode()).MadeFor(); kind != c.kind || id != c.id {
			t.Errorf("%+v was made for %q %q", c.author, kind, id)
		}
	}
}
