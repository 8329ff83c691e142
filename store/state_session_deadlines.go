package store

import (
	"encoding/binary"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// spaceSessionDeadlines holds the deadlines of command.SetSessionDeadlines, under the IDs of their
// sessions. A record's flags are the epoch in which it was written. It is void in any other epoch,
// because a promoted site may have missed the renewal that deleted it.
const spaceSessionDeadlines = schema.SystemSpace + "n/"

// SetSessionDeadline stores the deadline of a session, or deletes it if d.At is 0.
func (b *Batch) SetSessionDeadline(d command.SessionDeadline) error {
	if d.At != 0 {
		return b.Set(spaceSessionDeadlines+d.ID, binary.BigEndian.AppendUint64(nil, uint64(d.At)), b.Cluster().Epoch)
	}
	if b.HasUsedProtocol(command.ProtocolFleets) {
		b.Delete(spaceSessionDeadlines + d.ID)
	}
	return b.err
}

// dropSessionDeadlines deletes all stored deadlines.
func (b *Batch) dropSessionDeadlines() error {
	var keys []string
	err := b.ScanKeys(spaceSessionDeadlines, func(key string) bool { keys = append(keys, strings.Clone(key)); return true })
	for _, key := range keys {
		b.Delete(key)
	}
	return err
}

// SessionDeadline returns the stored deadline of a session, or 0 if it has none.
func (s *State) SessionDeadline(id string) (command.Stamp, error) {
	if s.current.Load().meta.Protocol < command.ProtocolFleets {
		return 0, nil
	}
	v, err := s.view()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	switch rec, err := v.Get(spaceSessionDeadlines + id); {
	case errors.Is(err, command.ErrKeyNotFound):
		return 0, nil
	case err != nil || rec.Flags != v.Cluster().Epoch:
		return 0, err
	default:
		return command.Stamp(binary.BigEndian.Uint64(rec.Value)), nil
	}
}
