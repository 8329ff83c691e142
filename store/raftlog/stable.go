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
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// The keys of Raft's stable values, as the library names them.
const (
	CurrentTermKey  = "CurrentTerm"
	LastVoteTermKey = "LastVoteTerm"
	LastVoteCandKey = "LastVoteCand"
)

// stableKey is the one name in stable.db, in the library's table.
const (
	stableTable = "conf"
	stableKey   = "holdfast.stable"
)

// openBolt opens a raft-boltdb file, or creates it: under another name first,
// so that a crash leaves no half-made file under this one. begin puts into a new file
// what is always there.
func openBolt(path string, begin func(*raftboltdb.BoltStore) error) (*raftboltdb.BoltStore, error) {
	open := func(path string) (s *raftboltdb.BoltStore, err error) {
		err = boltfile.Guard(path, func() error {
			s, err = raftboltdb.New(raftboltdb.Options{
				Path: path,
				BoltOptions: &bbolt.Options{
					Timeout: time.Second, // the directory's lock is ours, so nobody has it
					// The list of free pages is made anew at each start instead of
					// being written with each commit.
					NoFreelistSync: true,
					FreelistType:   bbolt.FreelistMapType,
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
	if err := disk.SyncPath(filepath.Dir(path)); err != nil {
		return nil, err
	}
	return open(path)
}

// openStable opens stable.db, or creates it for a node.
func openStable(path, node string) (*raftboltdb.BoltStore, error) {
	return openBolt(path, func(db *raftboltdb.BoltStore) error {
		return (&stableRecord{Node: node}).write(db)
	})
}

// InspectStable returns nil when stable.db is there, not cut short, and not that of another node,
// whose promises say nothing of what this one has promised. It opens nothing for writing and takes
// no lock.
func InspectStable(dir, node string) error {
	f, err := boltfile.Open(filepath.Join(dir, StableFile))
	if err != nil {
		return err
	}
	defer f.Close()
	var r stableRecord
	if b, err := f.Get(stableTable, stableKey); err != nil || r.decode(b) != nil {
		return nil // being written, or damaged: to open it tells
	}
	return r.of(node)
}

// stableBackend is what keeps the stable values: raft-boltdb, or a test's.
type stableBackend interface {
	raft.StableStore
	Close() error
}

// stableRecord is all that the stable store holds. It is one record, so that no part of
// it can be lost alone, or be older than the rest: a promise that is forgotten is one
// that can be given twice. On disk it is JSON with a CRC32C (4 bytes, big endian) at its
// end.
type stableRecord struct {
	// Node is the id of the node whose record it is. Builds that do not know it leave it out;
	// then the next write puts it in again.
	Node string `json:"node,omitempty"`
	// Term is Raft's current term; 0 before there was one.
	Term uint64 `json:"term"`
	// VoteTerm and Candidate are the last vote; 0 and nil when none was given.
	VoteTerm  uint64 `json:"vote_term,omitempty"`
	Candidate []byte `json:"candidate,omitempty"`
	// Peers is what was last seen of each peer. It is replaced, never changed.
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
		return command.ErrDamaged.With("term and vote are missing")
	}
	if err != nil {
		return err
	}
	return r.decode(b)
}

func (r *stableRecord) decode(b []byte) error {
	n := len(b) - 4
	if n < 0 || binary.BigEndian.Uint32(b[n:]) != bytesutil.CRC32C(0, b[:n]) {
		return command.ErrDamaged.With("term and vote do not match their checksum")
	}
	return json.Unmarshal(b[:n], r)
}

// of returns an error when the record is known to be another node's.
func (r *stableRecord) of(node string) error {
	if r.Node != "" && r.Node != node {
		return fmt.Errorf("belongs to node %s, and its own is missing", r.Node)
	}
	return nil
}

// stableStore is Raft's stable store. What a call wrote is durable on return,
// with two exceptions:
//
//   - The library stores a vote as two values, the term first. The term is
//     held back until the candidate comes, and both are written at once.
//     Reads give the vote that is on disk.
//   - After the first failed write of this process a new current term is kept
//     in memory and reported as stored, where the library would otherwise end
//     the process. That is safe: such a node grants no vote and stores no
//     entry any more, so no majority ever counts on its term.
//
// The term never goes back, and to store the one there is costs nothing: see inTerm.
type stableStore struct {
	db      stableBackend
	failure *disk.FirstError
	disk    *disk.Disk
	// writing is held during a write. Reads do not wait for it.
	writing sync.Mutex
	// stored is what is on disk. What it points to is never changed.
	stored atomic.Pointer[stableRecord]
	// pendingTerm is that of a vote whose candidate has not come yet; 0: none.
	pendingTerm atomic.Uint64
	// unsavedTerm is the current term when it could not be stored; 0: it could.
	unsavedTerm atomic.Uint64
	// changing is held while a new current term is stored, and shared by inTerm.
	changing sync.RWMutex
}

var _ raft.StableStore = (*stableStore)(nil)

func newStableStore(db stableBackend, node string, l *disk.FirstError, disk *disk.Disk) (*stableStore, error) {
	s, r := &stableStore{db: db, failure: l, disk: disk}, &stableRecord{}
	if err := r.read(db); err != nil {
		return nil, err
	}
	if err := r.of(node); err != nil {
		return nil, err
	}
	r.Node = node
	s.stored.Store(r)
	return s, nil
}

// write changes the record, unless an earlier write failed.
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

func unknownStable(key []byte) error { return fmt.Errorf("the stable store has no place for %q", key) }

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
			return fmt.Errorf("the term is %d already, and would go back to %d", now, val) // Raft ends the process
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

// term is Raft's current term; 0 before there was one.
func (s *stableStore) term() uint64 { return max(s.stored.Load().Term, s.unsavedTerm.Load()) }

// inTerm runs fn while the current term is term and stays so, or says that it is another
// one, or about to be.
//
// Raft handles heartbeats beside its main loop. One that finds a candidate makes it
// a follower and stores the heartbeat's term, which it has compared before. If the main
// loop had stored a new one meanwhile, the term went back, under a node that led in the
// new one by then. So this is how such a heartbeat is to be handled.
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

// Get implements raft.StableStore. A key that was never set is the error "not
// found", which the library compares by its text.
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

// setPeer records a peer; the zero value forgets it.
func (s *stableStore) setPeer(id string, v peerproto.PeerSeen) error {
	if s.stored.Load().Peers[id] == v {
		return nil // without waiting for a disk that hangs
	}
	return s.write("what was seen of a peer", func(r *stableRecord) {
		peers := maps.Clone(r.Peers)
		if peers == nil {
			peers = map[string]peerproto.PeerSeen{}
		}
		if peers[id] = v; v == (peerproto.PeerSeen{}) {
			delete(peers, id)
		}
		r.Peers = peers
	})
}

func (s *stableStore) peersSeen() map[string]peerproto.PeerSeen {
	if peers := maps.Clone(s.stored.Load().Peers); peers != nil {
		return peers
	}
	return map[string]peerproto.PeerSeen{}
}
