package raftlog

import (
	"encoding/binary"
	"errors"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
)

// A boltLog is a raft-boltdb log store with corruption checks and a way to release disk space.
//
// Neither raft-boltdb nor bbolt verifies what it reads, so a leader could replicate a corrupt entry
// to all other nodes. A boltLog therefore appends a CRC-32C of the whole entry (4 bytes, big
// endian) to the entry's extensions. It also converts the panics that bbolt raises for corrupt
// pages into command.ErrDamaged.
type boltLog struct{ *raftboltdb.BoltStore }

// FirstIndex implements raft.LogStore.
func (s boltLog) FirstIndex() (first uint64, err error) {
	err = boltfile.Guard(BoltFile, func() (err error) { first, err = s.BoltStore.FirstIndex(); return err })
	return first, err
}

// LastIndex implements raft.LogStore.
func (s boltLog) LastIndex() (last uint64, err error) {
	err = boltfile.Guard(BoltFile, func() (err error) { last, err = s.BoltStore.LastIndex(); return err })
	return last, err
}

// DeleteRange implements raft.LogStore.
func (s boltLog) DeleteRange(first, last uint64) error {
	return boltfile.Guard(BoltFile, func() error { return s.BoltStore.DeleteRange(first, last) })
}

const entrySumSize = 4

// entrySum returns the checksum of an entry in the form in which Raft sees it, without a stored
// checksum.
func entrySum(l *raft.Log) (uint32, error) {
	e := *l
	e.AppendedAt = l.AppendedAt.UTC() // the time may be read back in a different time zone
	b, err := appendEntry(make([]byte, 0, len(l.Data)+len(l.Extensions)+entryOverhead), &e)
	return bytesutil.CRC32C(0, b), err
}

// StoreLogs implements raft.LogStore.
func (s boltLog) StoreLogs(logs []*raft.Log) error {
	summed := make([]*raft.Log, len(logs))
	for i, l := range logs {
		sum, err := entrySum(l)
		if err != nil {
			return err
		}
		e := *l
		e.Extensions = binary.BigEndian.AppendUint32(e.Extensions[:len(e.Extensions):len(e.Extensions)], sum)
		summed[i] = &e
	}
	return boltfile.Guard(BoltFile, func() error { return s.BoltStore.StoreLogs(summed) })
}

// StoreLog implements raft.LogStore.
func (s boltLog) StoreLog(log *raft.Log) error { return s.StoreLogs([]*raft.Log{log}) }

// GetLog implements raft.LogStore.
func (s boltLog) GetLog(index uint64, log *raft.Log) error {
	// A corrupt value may fail to decode as an entry at all.
	err := boltfile.Guard(BoltFile, func() error { return s.BoltStore.GetLog(index, log) })
	if errors.Is(err, raft.ErrLogNotFound) || errors.Is(err, command.ErrDamaged) {
		return err
	} else if err != nil {
		return command.ErrDamaged.With("an entry of the Raft log cannot be decoded: %v", err)
	}
	n := len(log.Extensions) - entrySumSize
	if n >= 0 {
		want := binary.BigEndian.Uint32(log.Extensions[n:])
		if log.Extensions = log.Extensions[:n:n]; n == 0 {
			log.Extensions = nil
		}
		if got, err := entrySum(log); err == nil && got == want {
			return nil
		}
	}
	return command.ErrDamaged.With("an entry of the Raft log does not match its checksum")
}
