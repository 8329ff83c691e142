package readreplica

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
)

func TestHoldBack_DelaysOnceUntilTheNodeCatchesUp(t *testing.T) {
	for lag, want := range map[time.Duration]time.Duration{time.Second: time.Second, time.Hour: maxHold} {
		synctest.Test(t, func(t *testing.T) {
			n := newFake(true)
			n.state.revision.Store(5)
			r := NewReader(Config{}, n, &n.state)
			n.state.revision.Store(9)
			info, began := command.ReadInfo{Revision: 9}, node.Now(r.clock)
			if ended := r.HoldBack(command.ReadOptions{}, info, 5); ended != nil {
				t.Error("a result from before the backlog is held back")
			}
			ended := r.HoldBack(command.ReadOptions{}, info, 7)
			if ended == nil {
				t.Fatal("a result from the backlog is not held back")
			}
			r.Prove(began.Before(time.Minute)) // it has waited in a buffer
			defer time.AfterFunc(lag, func() { r.Prove(began) }).Stop()
			<-ended
			if took := age(began, r.clock); took != want {
				t.Errorf("with a lag of %v, the hold took %v", lag, took)
			}
			if ended := r.HoldBack(command.ReadOptions{}, info, 7); ended != nil {
				t.Error("the result is held back again")
			}
			if ended := r.HoldBack(command.ReadOptions{}, command.ReadInfo{Revision: 10}, 10); (ended == nil) != (want == maxHold) {
				t.Errorf("with a lag of %v, the hold of the next change is %v", lag, ended)
			}
		})
	}
}
