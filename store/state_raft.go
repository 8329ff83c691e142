package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// raftSnapshotDescriptor is the entire content of a Raft snapshot. The actual data is sent
// beforehand with WriteTransfer and ReceiveTransfer.
const raftSnapshotDescriptor = "holdfast: the state travels by its own stream\n"

// raftSnapshotStore implements raft.SnapshotStore. The state file is its only snapshot.
type raftSnapshotStore struct{ s *State }

// Snapshots returns the snapshot store for Raft.
//
// Its List method returns at most one snapshot, at the Raft index that is durable in the state file
// or in a saved delta. The list is empty while that index is 0. Open returns a small descriptor of
// fixed size.
//
// Closing the sink of a local snapshot makes the state durable up to the index passed to Create,
// and stores that index, term and configuration with it. A sink that has been written to belongs to
// an incoming snapshot. That snapshot is remembered for InstallTransfer but never listed.
func (s *State) Snapshots() raft.SnapshotStore { return raftSnapshotStore{s} }

// Create implements raft.SnapshotStore.
func (st raftSnapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if version != 1 {
		return nil, fmt.Errorf("snapshot version %d is not supported", version)
	}
	return &raftSnapshotSink{s: st.s, meta: raft.SnapshotMeta{
		Version: version, ID: raftSnapshotID("incoming", index, term), Index: index, Term: term,
		Configuration: conf, ConfigurationIndex: confIndex, Size: int64(len(raftSnapshotDescriptor)),
	}}, nil
}

func raftSnapshotID(kind string, index, term uint64) string {
	return fmt.Sprintf("%s-%d-%d", kind, term, index)
}

// snapshotMeta describes the newest state that is durable, in the state file or in a saved delta.
func (s *State) snapshotMeta() schema.Meta {
	// Load the saved delta before the file's metadata, because a flush clears it once the file
	// includes the delta.
	kept := s.transfers.savedDelta.Load()
	m := s.durable.Load().meta
	if kept != nil && kept.meta.RaftIndex > m.RaftIndex {
		return kept.meta
	}
	return m
}

// List implements raft.SnapshotStore.
func (st raftSnapshotStore) List() ([]*raft.SnapshotMeta, error) {
	m := st.s.snapshotMeta()
	if m.RaftIndex == 0 {
		return nil, nil
	}
	return []*raft.SnapshotMeta{{
		Version: 1, ID: raftSnapshotID("state", m.RaftIndex, m.RaftTerm), Index: m.RaftIndex, Term: m.RaftTerm,
		Configuration: m.Configuration(), ConfigurationIndex: m.ConfIndex, Size: int64(len(raftSnapshotDescriptor)),
	}}, nil
}

// Open implements raft.SnapshotStore. If the state has been flushed since it was listed, Open
// returns the newer snapshot.
func (st raftSnapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	body := io.NopCloser(bytes.NewReader([]byte(raftSnapshotDescriptor)))
	st.s.transfers.mu.Lock()
	in := st.s.transfers.announced
	st.s.transfers.mu.Unlock()
	if in != nil && in.ID == id {
		m := *in
		return &m, body, nil
	}
	list, err := st.List()
	if err != nil {
		return nil, nil, err
	}
	if len(list) == 0 || !bytes.HasPrefix([]byte(id), []byte("state-")) {
		return nil, nil, fmt.Errorf("there is no snapshot %q", id)
	}
	return list[0], body, nil
}

// raftSnapshotSink implements raft.SnapshotSink. It is not safe for concurrent use.
type raftSnapshotSink struct {
	s    *State
	meta raft.SnapshotMeta
	got  []byte
	done bool
	err  error
}

// ID implements raft.SnapshotSink.
func (k *raftSnapshotSink) ID() string { return k.meta.ID }

// Write implements raft.SnapshotSink. Only a descriptor is accepted.
func (k *raftSnapshotSink) Write(p []byte) (int, error) {
	if k.done {
		return 0, errors.New("snapshot has been closed")
	}
	if len(k.got)+len(p) > len(raftSnapshotDescriptor) {
		return 0, errors.New("unrecognised Raft snapshot: the nodes run incompatible versions")
	}
	k.got = append(k.got, p...)
	return len(p), nil
}

// Close implements raft.SnapshotSink. After a local snapshot is closed, all entries that Raft may
// now drop from its log are durable in the state file.
func (k *raftSnapshotSink) Close() error {
	if k.done {
		return k.err
	}
	k.done = true
	if len(k.got) == 0 {
		k.err = k.s.flushRaftSnapshot(k.meta)
	} else if string(k.got) != raftSnapshotDescriptor {
		k.err = errors.New("unrecognised Raft snapshot: the nodes run incompatible versions")
	} else {
		k.s.transfers.mu.Lock()
		k.s.transfers.announced = &k.meta
		k.s.transfers.mu.Unlock()
	}
	return k.err
}

// Cancel implements raft.SnapshotSink.
func (k *raftSnapshotSink) Cancel() error {
	k.done = true
	return nil
}

// flushTimeout is far longer than a normal flush takes.
const flushTimeout = 10 * time.Second

// flushRaftSnapshot makes the state durable together with the index, term and configuration of a
// Raft snapshot. That index may belong to a barrier entry, which the state never sees.
func (s *State) flushRaftSnapshot(m raft.SnapshotMeta) error {
	s.mu.Lock()
	n := *s.current.Load()
	conf := raft.EncodeConfiguration(m.Configuration)
	if n.meta.Raise(m.Index, m.Term, conf, m.ConfigurationIndex) {
		n.seq++
		s.current.Store(&n)
	}
	s.mu.Unlock()
	// Do not wait if the snapshot is durable already, as it is in a saved delta. Flushing a delta into a
	// large file takes longer than the leader waits for a response. The leader would then send another
	// delta, and repeat that for as long as there are writes.
	if durable := s.snapshotMeta(); !durable.Raise(m.Index, m.Term, conf, m.ConfigurationIndex) {
		return s.usable()
	}
	// On a full disk the flush waits for space, and that must not block the node's shutdown. Raft
	// retries the snapshot later.
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := s.Flush(ctx); err != nil {
		return fmt.Errorf("make snapshot durable: %w", err)
	}
	return nil
}
