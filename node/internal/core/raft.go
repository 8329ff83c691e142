package core

import (
	"errors"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// RaftRunner owns the hashicorp/raft instance: it waits for its futures and shuts it down.
type RaftRunner struct {
	*Env
	*raft.Raft // nil until Node.startRaft has run
	transport  RaftControl
	RaftLog    *asynclog.Log
	cluster    *ClusterView
	disk       *DiskStatus

	ended chan struct{} // closed when Raft has shut down
}

// Running reports whether Raft has been started.
func (rr *RaftRunner) Running() bool { return rr.Raft != nil }

// ObserveLeader calls fn after each change of leader, until the node stops.
func (rr *RaftRunner) ObserveLeader(fn func()) {
	changes := make(chan raft.Observation, 16)
	o := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	rr.RegisterObserver(o)
	rr.Spawn(func() {
		defer rr.DeregisterObserver(o)
		for {
			select {
			case <-changes:
				fn()
			case <-rr.Ctx.Done():
				return
			}
		}
	})
}

// Apply submits an entry to Raft, together with its checksum.
func (rr *RaftRunner) Apply(entry []byte) raft.ApplyFuture {
	f := rr.ApplyLog(raft.Log{Data: entry, Extensions: logentry.Seal(entry)}, 0)
	endWith(f, rr.ended)
	return f
}

// Wait returns the result of a future, or raft.ErrRaftShutdown if the node stops first.
// hashicorp/raft never completes some futures when it shuts down.
func (rr *RaftRunner) Wait(f raft.Future) error {
	endWith(f, rr.ended)
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-rr.Ctx.Done():
		return raft.ErrRaftShutdown
	}
}

// MayWriteLater reports whether the log may write entries in the background. That is safe if this
// node is the leader and there are other voters, because a commit then needs their
// acknowledgements, which the transport holds back until the local write is done. It is called on
// Raft's main loop, so neither condition can change during the append.
func (rr *RaftRunner) MayWriteLater() bool {
	return rr.cluster.IsLeader() && slices.ContainsFunc(rr.cluster.Servers(),
		func(s raft.Server) bool { return s.Suffrage == raft.Voter && string(s.ID) != rr.ID })
}

// RaftError converts the errors by which hashicorp/raft reports lost leadership to
// command.ErrNoLeader.
func RaftError(err error) error {
	if errors.Is(err, raft.ErrNotLeader) || errors.Is(err, raft.ErrLeadershipLost) || errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		return command.ErrNoLeader.With("%v", err)
	}
	return err
}

// abandonAfter is how long ShutdownRaft waits for Raft to shut down while the disk hangs.
const abandonAfter = 2 * time.Second

// ShutdownRaft stops Raft and the writer of its log, and waits for them unless the disk hangs. It may be called
// more than once.
func (rr *RaftRunner) ShutdownRaft() error {
	f := rr.Shutdown()
	rr.RaftLog.Stop()
	// While a peer is unreachable, the transport can hold back replication calls to it, and such a
	// call would block the shutdown. The leadership loop may enable this behavior again at any
	// time, so release the calls repeatedly.
	done := make(chan error, 1)
	go func() {
		err := f.Error()
		<-rr.RaftLog.Done()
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
		if err := rr.disk.RaftStuck(); err != nil && time.Since(began) > abandonAfter {
			return err
		}
	}
}

// StopRaft shuts Raft down for the last time, and completes the futures that it leaves behind.
func (rr *RaftRunner) StopRaft() error {
	defer close(rr.ended)
	return rr.ShutdownRaft()
}

// endWith makes a Raft future complete when the given channel is closed. hashicorp/raft leaves some
// futures incomplete when it shuts down, so a goroutine that waits for one would leak. Futures have
// a ShutdownCh field for this purpose, but hashicorp/raft rarely sets it. endWith sets it by
// reflection, because the field is exported but the types that have it are not.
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

// shutdownFields caches the field index of ShutdownCh for each type of future. It maps a
// reflect.Type to a []int, which is empty if the type has no such field.
var shutdownFields sync.Map
