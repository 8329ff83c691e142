package fsm

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

// An older member loses the purpose when it adds the time of the original write, so the others must lose it too.
func TestRemoteCopy_KeepsThePurposeOnlyIfEveryMemberDoes(t *testing.T) {
	move := command.PurposeMove.Of("send j")
	for level, want := range map[uint32]command.Purpose{command.LevelPurposes - 1: "", command.LevelPurposes: move} {
		f, s := newFSM(t)
		apply(t, f, entry(1, 0, &command.MemberSet{Member: command.Member{ID: "a", Name: "a", Role: command.RoleVoter, Level: level}}))
		data := command.AppendProposal(logentry.NewEntry(0), &command.Proposal{
			Author:  (&command.Author{Reason: "ticket 42", Purpose: move}).Encode(),
			Command: &command.RemoteCopy{Writes: []command.CopiedWrite{{KV: command.KV{Key: "k"}, Written: 5}}},
		})
		logentry.SetTime(data, 0, time.Unix(2, 0))
		apply(t, f, &raft.Log{Index: 2, Term: 1, Type: raft.LogCommand, Data: data})
		v, err := s.View()
		if err != nil {
			t.Fatal(err)
		}
		var got *command.Author
		err = v.KeyHistory("k", func(c command.Change) bool { got = command.DecodeAuthor(c.Author); return false })
		v.Close()
		if err != nil || got == nil || got.Purpose != want || s.HasUsedLevel(command.LevelPurposes) != (want != "") {
			t.Errorf("at protocol version %d the author is %+v, %v", level, got, err)
		}
	}
}
