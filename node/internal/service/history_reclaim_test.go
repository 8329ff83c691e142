package service

import (
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// overwrite creates history of more than the disk reserve.
func overwrite(n *coretest.Node) {
	for i := range 20 {
		n.Put("k", strings.Repeat(strconv.Itoa(i%10), 64<<10))
	}
}

func stagedID(t *testing.T, n *coretest.Node) string {
	t.Helper()
	id, _, err := n.Store.StagedRestore()
	coretest.Must(t, err)
	return id
}

func TestCompactor_DropsHistoryForAVotersDiskButNotALearners(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		overwrite(n)
		oldest := n.Store.OldestRevision()
		n.Spawn(l.Compactor.ReclaimLoop)
		dropsFor := func(id string) bool {
			n.Report(id, func(r *core.Report) { r.FreeMiB = 1 })
			synctest.Sleep(reclaimSettle + reclaimPeriod)
			return n.Store.OldestRevision() > oldest
		}
		coretest.Equal(t, "dropped for a learner", dropsFor("l1"), false)
		coretest.Equal(t, "dropped for a voter", dropsFor("n2"), true)
	})
}

func TestCompactor_KeepsHistoryThatWouldFreeTooLittle(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		for i := range 10 {
			n.Put("k", strconv.Itoa(i))
		}
		oldest := n.Store.OldestRevision()
		n.Report("n2", func(r *core.Report) { r.FreeMiB = 1 })
		n.Spawn(l.Compactor.ReclaimLoop)
		synctest.Sleep(reclaimSettle + reclaimPeriod)
		coretest.Equal(t, "oldest revision", n.Store.OldestRevision(), oldest)
	})
}

func TestCompactor_DropsChunksOnceTheirNodeRunsNoRestore(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		id := restorePrefix("n2") + "x"
		n.Apply(&command.Stage{ID: id, Data: []byte{1}})
		n.Spawn(l.Compactor.ReclaimLoop)
		for _, response := range []any{true, coretest.ErrUnreachable} {
			n.Transport.Respond(peerproto.MethodRestoring, response)
			synctest.Sleep(stagedPeriod)
			coretest.Equal(t, "staged", stagedID(t, n), id)
		}
		n.Transport.Respond(peerproto.MethodRestoring, false)
		synctest.Sleep(stagedPeriod)
		coretest.Equal(t, "staged after the node's restart", stagedID(t, n), "")
	})
}

func TestCompactor_TimesOutARestoreFromItsLastChunk(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Spawn(l.Compactor.ReclaimLoop)
		for chunk := range uint64(2) {
			n.Apply(&command.Stage{ID: "x", Piece: chunk, Data: []byte{1}})
			synctest.Sleep(stagedTimeout - time.Minute)
			coretest.Equal(t, "staged", stagedID(t, n), "x")
		}
		synctest.Sleep(2 * time.Minute)
		coretest.Equal(t, "staged after the timeout", stagedID(t, n), "")
	})
}
