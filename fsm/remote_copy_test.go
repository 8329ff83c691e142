package fsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

// An older member loses the purpose when it adds the time of the original write, so the others must lose it too.
func TestRemoteCopy_KeepsThePurposeOnlyOnRequest(t *testing.T) {
	move := command.PurposeMove.Of("j")
	for keeps, want := range map[bool]command.Purpose{false: "", true: move} {
		f, s := newFSM(t)
		data := command.AppendProposal(logentry.NewEntry(0), &command.Proposal{
			Author:  (&command.Author{Reason: "ticket 42", Purpose: move}).Encode(),
			Command: &command.RemoteCopy{Writes: []command.CopiedWrite{{Key: "k", Written: 5}}, KeepsPurpose: keeps},
		})
		logentry.SetTime(data, 0, time.Unix(2, 0))
		apply(t, f, &raft.Log{Index: 1, Term: 1, Type: raft.LogCommand, Data: data})
		v, err := s.View()
		if err != nil {
			t.Fatal(err)
		}
		var got *command.Author
		err = v.KeyHistory("k", func(c command.Change) bool { got = command.DecodeAuthor(c.Author); return false })
		v.Close()
		if err != nil || got == nil || got.Purpose != want || (s.ProtocolUsed() >= command.ProtocolPurposes) != keeps {
			t.Errorf("KeepsPurpose is %v, and the author is %+v, %v", keeps, got, err)
		}
	}
}
