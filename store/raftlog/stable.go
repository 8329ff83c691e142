package raftlog

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// The keys that hashicorp/raft uses in its stable store.
const (
	CurrentTermKey  = "CurrentTerm"
	LastVoteTermKey = "LastVoteTerm"
	LastVoteCandKey = "LastVoteCand"
)

// stable.db holds a single record under stableKey, in raft-boltdb's bucket stableTable.
const (
	stableTable = "conf"
	stableKey   = "holdfast.stable"
)

// openBolt opens a raft-boltdb file, or creates it and calls begin to write its initial contents. A
// new file is built under a temporary name, so that a crash cannot leave a partial file at path.
func openBolt(path string, begin func(*raftboltdb.BoltStore) error) (*raftboltdb.BoltStore, error) {
	open := func(path string) (s *raftboltdb.BoltStore, err error) {
		err = boltfile.Guard(path, func() error {
			s, err = raftboltdb.New(raftboltdb.Options{
				Path: path,
				BoltOptions: &bbolt.Options{
					Timeout: time.Second, // uncontended, as we hold the directory lock
					// Rebuild the freelist at each start instead of writing it with every commit.
					NoFreelistSync: true,
					FreelistType:   bbolt.FreelistMapType,
					OpenFile:       boltfile.OpenFile,
				},
			})
			return err
		})
		return s, err
	}

	if _, err := os.Stat(path); err == nil {
		if err := errors.Join(boltfile.Verify(path), boltfile.CheckMetas(path)); err != nil {
			return nil, err
		}
		return open(path)
	} else if !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}

	tmp := path + ".tmp"
	if err := os.Remove(tmp); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	s, err := open(tmp)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(begin(s), s.Close()); err != nil {
		return nil, err
	}

	if err := os.Rename(tmp, path); err != nil {
		return nil, err
	}
	if err := atomicfile.Sync(filepath.Dir(path)); err != nil {
		return nil, err
	}
	return open(path)
}

// openStable opens stable.db, or creates it for the given node.
func openStable(path, node string) (*raftboltdb.BoltStore, error) {
	return openBolt(path, func(db *raftboltdb.BoltStore) error {
		return (&stableRecord{Node: node}).write(db)
	})
}

// InspectStable returns an error if stable.db is missing, is truncated, or belongs to another node.
// Another node's file says nothing about the votes that this node has cast. InspectStable opens
// nothing for writing and takes no lock.
func InspectStable(dir, node string) error {
	f, err := boltfile.Open(filepath.Join(dir, StableFile))
	if err != nil {
		return err
	}
	defer f.Close()
	var r stableRecord
	if b, err := f.Get(stableTable, stableKey); err != nil || r.decode(b) != nil {
		return nil // a concurrent write or corruption; Open will detect the latter
	}
	return r.checkOwner(node)
}

// stableBackend stores the stable record. It is raft-boltdb or a test's fake.
type stableBackend interface {
	raft.StableStore
	Close() error
}

// stableRecord is the entire contents of the stable store. It is a single record, so that no field
// can be lost or be older than the others. A node that forgot its vote could vote twice in one
// term. On disk, the record is JSON followed by a CRC-32C (4 bytes, big endian).
type stableRecord struct {
	// Node is the ID of the node that owns the record. Older releases drop this field when they
	// write the record, and the next write by a newer release restores it.
	Node string `json:"node,omitempty"`
	// Term is Raft's current term, or 0 before the first term.
	Term uint64 `json:"term"`
	// VoteTerm and Candidate describe the last vote. They are 0 and nil if the node has never
	// voted.
	VoteTerm  uint64 `json:"vote_term,omitempty"`
	Candidate []byte `json:"candidate,omitempty"`
	// Peers holds the last observed state of each peer. The map is replaced rather than modified.
	Peers map[string]peerproto.PeerSeen `json:"peers,omitempty"`
}

func (r *stableRecord) write(db stableBackend) error {
	b, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return boltfile.Guard(StableFile, func() error {
		return db.Set([]byte(stableKey), binary.BigEndian.AppendUint32(b, bytesutil.CRC32C(0, b)))
	})
}

func (r *stableRecord) read(db stableBackend) error {
	var b []byte
	err := boltfile.Guard(StableFile, func() (err error) { b, err = db.Get([]byte(stableKey)); return err })
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return command.ErrCorrupt.With("term and vote are missing")
	}
	if err != nil {
		return err
	}
	return r.decode(b)
}

func (r *stableRecord) decode(b []byte) error {
	n := len(b) - 4
	if n < 0 || binary.BigEndian.Uint32(b[n:]) != bytesutil.CRC32C(0, b[:n]) {
		return command.ErrCorrupt.With("term and vote do not match their checksum")
	}
	return json.Unmarshal(b[:n], r)
}

// checkOwner returns an error if the record names an owner other than node.
func (r *stableRecord) checkOwner(node string) error {
	if r.Node != "" && r.Node != node {
		return fmt.Errorf("belongs to node %s, not to this node", r.Node)
	}
	return nil
}

// stableStore implements raft.StableStore. Writes are durable on return, with two exceptions:
//
//   - hashicorp/raft stores a vote as two values, first the term and then the candidate. The term
//     is kept in memory until the candidate arrives, and both are written together. Reads return
//     the vote that is on disk.
//   - After the first failed write, a new current term is kept in memory and reported as stored,
//     because hashicorp/raft would panic on an error. This is safe because the node no longer
//     grants votes or stores entries, so no majority depends on its term.
//
// The term never decreases, and storing the current term again does not touch the disk. See inTerm
// for why this matters.
type stableStore struct {
	db      stableBackend
	failure *disk.FirstError
	disk    *disk.Disk
	// writing is held during a write. Reads do not wait for it.
	writing sync.Mutex
	// stored is the record that is on disk. A published record is never modified.
	stored atomic.Pointer[stableRecord]
	// pendingTerm is the term of a vote whose candidate has not been set yet, or 0.
	pendingTerm atomic.Uint64
	// unsavedTerm is the current term if it could not be written to disk, and otherwise 0.
	unsavedTerm atomic.Uint64
	// changing is locked exclusively while a new current term is stored. inTerm holds it for
	// reading.
	changing sync.RWMutex
}

var _ raft.StableStore = (*stableStore)(nil)

func newStableStore(db stableBackend, node string, l *disk.FirstError, disk *disk.Disk) (*stableStore, error) {
	s, r := &stableStore{db: db, failure: l, disk: disk}, &stableRecord{}
	if err := r.read(db); err != nil {
		return nil, err
	}
	if err := r.checkOwner(node); err != nil {
		return nil, err
	}
	r.Node = node
	s.stored.Store(r)
	return s, nil
}

// write applies fn to a copy of the record and stores the result, unless an earlier write has
// failed.
func (s *stableStore) write(what string, fn func(r *stableRecord)) error {
	s.writing.Lock()
	defer s.writing.Unlock()
	if err := s.failure.Err(); err != nil {
		return err
	}
	r := *s.stored.Load()
	fn(&r)
	defer s.disk.Begin("store "+what, disk.Urgent)()
	if err := r.write(s.db); err != nil {
		return s.failure.Fail(fmt.Errorf("store %s: %w", what, err))
	}
	s.stored.Store(&r)
	return nil
}

func unknownStable(key []byte) error {
	return fmt.Errorf("the stable store does not support key %q", key)
}

// Set implements raft.StableStore.
func (s *stableStore) Set(key, val []byte) error {
	if string(key) != LastVoteCandKey {
		return unknownStable(key)
	}
	if err := s.write("vote", func(r *stableRecord) {
		if term := s.pendingTerm.Load(); term > 0 {
			r.VoteTerm = term
		}
		r.Candidate = bytes.Clone(val)
	}); err != nil {
		return err
	}
	s.pendingTerm.Store(0)
	return nil
}

// SetUint64 implements raft.StableStore.
func (s *stableStore) SetUint64(key []byte, val uint64) error {
	switch string(key) {
	case LastVoteTermKey:
		s.pendingTerm.Store(val)
		return s.failure.Err()
	case CurrentTermKey:
		if now := s.term(); val == now {
			return nil
		} else if val < now {
			return fmt.Errorf("the term cannot go back from %d to %d", now, val) // Raft panics on this error
		}
		s.changing.Lock()
		defer s.changing.Unlock()
		if err := s.write("term", func(r *stableRecord) { r.Term = val }); err != nil {
			s.unsavedTerm.Store(val)
		}
		return nil
	}
	return unknownStable(key)
}

// term returns Raft's current term, or 0 before the first term.
func (s *stableStore) term() uint64 { return max(s.stored.Load().Term, s.unsavedTerm.Load()) }

// inTerm runs fn while preventing the current term from changing. It returns false without running
// fn if the current term is not term or is being changed.
//
// hashicorp/raft handles heartbeats concurrently with its main loop. When a heartbeat reaches a
// candidate, the handler compares the terms, becomes a follower and stores the heartbeat's term. If
// the main loop stored a newer term in between, the term would go backward, possibly on a node that
// already leads in the newer term. Heartbeats must therefore be handled inside inTerm.
func (s *stableStore) inTerm(term uint64, fn func()) bool {
	if !s.changing.TryRLock() {
		return false
	}
	defer s.changing.RUnlock()
	if s.term() != term {
		return false
	}
	fn()
	return true
}

// Get implements raft.StableStore. For a key that was never set, it returns an error with the text
// "not found", which hashicorp/raft matches by its text.
func (s *stableStore) Get(key []byte) ([]byte, error) {
	if string(key) != LastVoteCandKey {
		return nil, unknownStable(key)
	}
	if c := s.stored.Load().Candidate; c != nil {
		return bytes.Clone(c), nil
	}
	return nil, raftboltdb.ErrKeyNotFound
}

// GetUint64 implements raft.StableStore.
func (s *stableStore) GetUint64(key []byte) (uint64, error) {
	r := s.stored.Load()
	var val uint64
	switch string(key) {
	case LastVoteTermKey:
		val = r.VoteTerm
	case CurrentTermKey:
		val = s.term()
	default:
		return 0, unknownStable(key)
	}
	if val == 0 {
		return 0, raftboltdb.ErrKeyNotFound
	}
	return val, nil
}

// setPeer stores the record for a peer, or deletes it if v is the zero value.
func (s *stableStore) setPeer(id string, v peerproto.PeerSeen) error {
	if s.stored.Load().Peers[id] == v {
		return nil // avoids blocking on a stalled disk
	}
	return s.write("the last known state of a peer", func(r *stableRecord) {
		peers := maps.Clone(r.Peers)
		if peers == nil {
			peers = map[string]peerproto.PeerSeen{}
		}
		peers[id] = v
		if v == (peerproto.PeerSeen{}) {
			delete(peers, id)
		}
		r.Peers = peers
	})
}

func (s *stableStore) advancePeers(indexes map[string]uint64) error {
	return s.write("the last known state of the peers", func(r *stableRecord) {
		r.Peers = s.peersSeen()
		for id, index := range indexes {
			p := r.Peers[id]
			p.LastIndex = max(p.LastIndex, index)
			r.Peers[id] = p
		}
	})
}

func (s *stableStore) peersSeen() map[string]peerproto.PeerSeen {
	if peers := maps.Clone(s.stored.Load().Peers); peers != nil {
		return peers
	}
	return map[string]peerproto.PeerSeen{}
}
