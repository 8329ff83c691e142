package request

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/internal/tasklease"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestTaskLeases_ForgetsUnclaimedTasks(t *testing.T) {
	var d TaskLeases
	d.noteHeld("ended job", true, time.Second)
	d.noteHeld("backup", true, taskMemory)
	d.noteHeld("new job", true, taskMemory+2*time.Second)
	if d.holds("ended job") || !d.holds("backup") || !d.holds("new job") {
		t.Errorf("held: %v", d.held)
	}
}

// claims reports whether the leader grants a member the backup.
func claims(t *testing.T, l *Layer, member string, holds bool) bool {
	granted, err := l.Tasks.GrantLease(member, TaskClaim{Task: "backup", Holds: holds})
	coretest.Must(t, err)
	return granted
}

func TestTaskLeases_StayWithTheirHolderUnderANewLeader(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Equal(t, "granted to a newcomer", claims(t, l, "n3", false), false)
		coretest.Equal(t, "granted to the holder", claims(t, l, "n2", true), true)
		synctest.Sleep(tasklease.Duration - time.Millisecond)
		coretest.Equal(t, "granted during the lease", claims(t, l, "n3", true), false)
		synctest.Sleep(time.Millisecond)
		coretest.Equal(t, "granted after the lease", claims(t, l, "n3", false), true)
	})
}

func TestTaskLeases_LetALearnerTakeOverFromAVoterOnlyOnce(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		synctest.Sleep(taskGrace)
		coretest.Equal(t, "granted to the voter", claims(t, l, "n2", true), true)
		coretest.Equal(t, "taken over", claims(t, l, "l1", false), true)
		synctest.Sleep(tasklease.Duration)
		coretest.Equal(t, "given back at once", claims(t, l, "n2", false), false)
		synctest.Sleep(taskGrace)
		coretest.Equal(t, "given back", claims(t, l, "n2", false), true)
		coretest.Equal(t, "taken over again", claims(t, l, "l1", true), false)
	})
}
