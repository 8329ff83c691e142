package node

import (
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// raftRunner owns the hashicorp/raft instance: it waits for its futures and shuts it down.
type raftRunner struct {
	*env
	*raft.Raft // nil until Node.startRaft has run
	transport  RaftControl
	raftLog    *asynclog.Log
	cluster    *clusterView
	disk       interface{ raftStuck() error }

	ended chan struct{} // closed when Raft has ended
}

// running reports whether Raft has been started.
func (rr *raftRunner) running() bool { return rr.Raft != nil }

// observeLeader calls fn after each change of leader, until the node stops.
func (rr *raftRunner) observeLeader(fn func()) {
	changes := make(chan raft.Observation, 16)
	o := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	rr.RegisterObserver(o)
	rr.spawn(func() {
		defer rr.DeregisterObserver(o)
		for {
			select {
			case <-changes:
				fn()
			case <-rr.ctx.Done():
				return
			}
		}
	})
}

// apply hands an entry to Raft, with its checksum.
func (rr *raftRunner) apply(entry []byte) raft.ApplyFuture {
	f := rr.ApplyLog(raft.Log{Data: entry, Extensions: command.Seal(entry)}, 0)
	endWith(f, rr.ended)
	return f
}

// wait returns the result of a future, or raft.ErrRaftShutdown if the node stops first.
// hashicorp/raft never completes some futures when it shuts down.
func (rr *raftRunner) wait(f raft.Future) error {
	endWith(f, rr.ended)
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-rr.ctx.Done():
		return raft.ErrRaftShutdown
	}
}

// mayWriteLater reports whether entries are committed by the answers of others only: this
// node leads, and is not the only voter. It is asked on Raft's main loop, where neither
// changes meanwhile.
func (rr *raftRunner) mayWriteLater() bool {
	return rr.cluster.isLeader() && slices.ContainsFunc(rr.cluster.servers(),
		func(s raft.Server) bool { return s.Suffrage == raft.Voter && string(s.ID) != rr.id })
}

// raftError turns Raft's words for lost leadership into ours.
func raftError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		return command.ErrNoLeader.With("%v", err)
	default:
		return err
	}
}

// abandonAfter is how long the end of Raft is waited for when its disk hangs.
const abandonAfter = 2 * time.Second

func (rr *raftRunner) shutdownRaft() error {
	f := rr.Shutdown()
	rr.raftLog.Stop()
	// A replication call held for an absent peer would keep Raft from ending;
	// the leadership loop may just be about to hold them.
	done := make(chan error, 1)
	go func() {
		err := f.Error()
		<-rr.raftLog.Done()
		done <- err
	}()
	for began := time.Now(); ; {
		rr.transport.SetLeading(false)
		rr.transport.CloseStreams()
		select {
		case err := <-done:
			return err
		case <-time.After(10 * time.Millisecond):
		}
		if err := rr.disk.raftStuck(); err != nil && time.Since(began) > abandonAfter {
			return err
		}
	}
}

// stopRaft shuts Raft down for the last time, and completes the futures that it leaves behind.
func (rr *raftRunner) stopRaft() error {
	defer close(rr.ended)
	return rr.shutdownRaft()
}

// endWith has a future of Raft end with Raft. The library gives its futures a channel for that,
// but sets it in few of them, and leaves some unanswered when it shuts down: who waits for one
// would wait for ever, in a process that goes on. The field is exported, its type is not.
func endWith(f raft.Future, ended chan struct{}) {
	v := reflect.ValueOf(f)
	if v.Kind() != reflect.Pointer || v.Elem().Kind() != reflect.Struct {
		return
	}
	at, known := shutdownFields.Load(v.Type())
	if !known {
		field, _ := v.Type().Elem().FieldByName("ShutdownCh")
		at, _ = shutdownFields.LoadOrStore(v.Type(), field.Index)
	}
	if index := at.([]int); len(index) > 0 {
		if c := v.Elem().FieldByIndex(index); c.CanSet() && c.IsNil() {
			c.Set(reflect.ValueOf(ended))
		}
	}
}

// shutdownFields are the places of that channel: reflect.Type -> []int, empty where there is none.
var shutdownFields sync.Map
