package node

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// maxAppendEntries is how many entries go into one message at most. The transport
// bounds its bytes, but only after Raft has read so many from the log, however
// large they are: so many of command.MaxEntry are what the log keeps for the next
// message (store.Logs), and more would be read again and again.
const maxAppendEntries = 64

func (n *Node) startRaft() error {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(n.id)
	rc.HeartbeatTimeout = n.cfg.Heartbeat
	rc.ElectionTimeout = n.cfg.Heartbeat
	// A leader that is cut off is replaced before Raft's timers would; until it notices,
	// it takes writes whose outcome stays unknown.
	rc.LeaderLeaseTimeout = n.cfg.Heartbeat / 2
	rc.CommitTimeout = n.cfg.CommitInterval
	rc.MaxAppendEntries = maxAppendEntries
	rc.SnapshotInterval = 10 * time.Second
	rc.SnapshotThreshold, rc.TrailingLogs = n.logBudget()
	rc.NoSnapshotRestoreOnStart = true // the state file is the snapshot
	rc.ShutdownOnRemove = false
	rc.NoLegacyTelemetry = true
	rc.Logger = n.cfg.RaftLog
	// Without Close: a node that leaves Raft because its disk failed goes on
	// talking to its peers, and the library would close what it did not open.
	n.raftLog = asynclog.New(n.parts.Log, n.parts.Logs.Room)
	n.parts.Transport.HoldAnswers(n.raftLog.WaitDurable)
	n.parts.Transport.ReadEntriesFrom(n.raftLog)
	r, err := raft.NewRaft(rc, stateMachine{n.parts.FSM, n}, n.raftLog, n.parts.Stable,
		snapshots{n.parts.Snapshots, n}, struct{ Transport }{n.parts.Transport})
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	n.raft = r
	go n.raftLog.Run()
	return nil
}

// running reports whether Raft has been started.
func (n *Node) running() bool { return n.raft != nil }

// observeLeader calls fn after each change of leader, until the node stops.
func (n *Node) observeLeader(fn func()) {
	changes := make(chan raft.Observation, 16)
	o := raft.NewObserver(changes, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	n.raft.RegisterObserver(o)
	n.loop(func() {
		defer n.raft.DeregisterObserver(o)
		for {
			select {
			case <-changes:
				fn()
			case <-n.ctx.Done():
				return
			}
		}
	})
}

// apply hands an entry to Raft, with its checksum.
func (n *Node) apply(entry []byte) raft.ApplyFuture {
	f := n.raft.ApplyLog(raft.Log{Data: entry, Extensions: command.Seal(entry)}, 0)
	endWith(f, n.ended)
	return f
}

// wait returns the result of a future, or raft.ErrRaftShutdown if the node stops first.
// hashicorp/raft never completes some futures when it shuts down.
func (n *Node) wait(f raft.Future) error {
	endWith(f, n.ended)
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-n.ctx.Done():
		return raft.ErrRaftShutdown
	}
}

// mayWriteLater reports whether entries are committed by the answers of others only: this
// node leads, and is not the only voter. It is asked on Raft's main loop, where neither
// changes meanwhile.
func (n *Node) mayWriteLater() bool {
	return n.isLeader() && slices.ContainsFunc(n.servers(),
		func(s raft.Server) bool { return s.Suffrage == raft.Voter && string(s.ID) != n.id })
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

func (n *Node) shutdownRaft() error {
	f := n.raft.Shutdown()
	n.raftLog.Stop()
	// A replication call held for an absent peer would keep Raft from ending;
	// the leadership loop may just be about to hold them.
	done := make(chan error, 1)
	go func() {
		err := f.Error()
		<-n.raftLog.Done()
		done <- err
	}()
	for began := time.Now(); ; {
		n.parts.Transport.SetLeading(false)
		n.parts.Transport.CloseStreams()
		select {
		case err := <-done:
			return err
		case <-time.After(10 * time.Millisecond):
		}
		if err := n.raftStuck(); err != nil && time.Since(began) > abandonAfter {
			return err
		}
	}
}

// stopRaft shuts Raft down for the last time, and completes the futures that it leaves behind.
func (n *Node) stopRaft() error {
	defer close(n.ended)
	return n.shutdownRaft()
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
