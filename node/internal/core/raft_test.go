package core

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// heldStore is a log store that blocks Raft's main loop in StoreLogs until open is closed.
type heldStore struct {
	*raft.InmemStore
	reached, open chan struct{}
}

func (s heldStore) StoreLogs([]*raft.Log) error {
	close(s.reached)
	<-s.open
	return errors.New("it was held")
}

// A future that is still incomplete when Raft shuts down returns raft.ErrRaftShutdown.
func TestEndWith_CompletesFutureAtShutdown(t *testing.T) {
	cfg := raft.DefaultConfig()
	cfg.LocalID, cfg.Logger, cfg.BatchApplyCh = "n1", hclog.NewNullLogger(), true
	log := heldStore{raft.NewInmemStore(), make(chan struct{}), make(chan struct{})}
	_, wire := raft.NewInmemTransport("n1")
	r, err := raft.NewRaft(cfg, nil, log, log, raft.NewInmemSnapshotStore(), wire)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = r.Shutdown().Error() }()
	defer close(log.open)
	_, leader := raft.NewInmemTransport("n2")
	leader.Connect("n1", wire)
	go func() {
		req := raft.AppendEntriesRequest{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte("n2"), Addr: []byte("n2"), Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1}}}
		_ = leader.AppendEntries("n1", "n1", &req, new(raft.AppendEntriesResponse))
	}()
	<-log.reached
	f := r.ApplyLog(raft.Log{}, 0)
	ended := make(chan struct{})
	endWith(f, ended)
	said := make(chan error, 1)
	go func() { said <- f.Error() }()
	select {
	case err := <-said:
		t.Fatalf("it is answered though Raft waits: %v", err)
	case <-time.After(10 * time.Millisecond):
	}
	close(ended)
	select {
	case err := <-said:
		if !errors.Is(err, raft.ErrRaftShutdown) {
			t.Error(err)
		}
	case <-time.After(10 * time.Second):
		t.Error("it waits though Raft has ended")
	}
}
