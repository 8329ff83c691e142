package service

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func TestExpirer_NoticesAnEarlierDeadline(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Spawn(l.Expirer.Run)
		n.Apply(&command.Put{Key: "late", TTL: time.Hour})
		synctest.Sleep(time.Second)
		n.Apply(&command.Put{Key: "soon", TTL: time.Second})
		synctest.Sleep(time.Second - time.Millisecond)
		coretest.Equal(t, "before the deadline", n.Get("soon").Key, "soon")
		synctest.Sleep(time.Millisecond)
		coretest.Equal(t, "at the deadline", n.Get("soon").Key, "")
		coretest.Equal(t, "other key", n.Get("late").Key, "late")
	})
}

func TestExpirer_RecordsClusterTimeOnlyWhileAKeyHasATTL(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.Spawn(l.Expirer.Run)
		before := n.Raft.LastIndex()
		synctest.Sleep(time.Minute)
		coretest.Equal(t, "last index of an idle cluster", n.Raft.LastIndex(), before)
		n.Apply(&command.Put{Key: "k", TTL: time.Hour})
		synctest.Sleep(2 * time.Minute)
		recorded, _ := n.Store.Stamp()
		coretest.Equal(t, "recorded within a minute", time.Duration(l.Cluster.Tenure().Now()-recorded) < time.Minute, true)
	})
}
