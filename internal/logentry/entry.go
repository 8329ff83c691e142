// Package logentry encodes a batch of commands as the data of one Raft log entry, and protects it with a
// checksum.
package logentry

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A log entry has the format
//
//	version (1 byte) | term (8) | stamp (8) | wall (8) | commands
//
// Package command defines the format of each command.
const (
	entryVersion = 3
	// firstEntryVersion has the same layout. Releases wrote it for commands below command.ProtocolFleets.
	firstEntryVersion = 2
	entryHeader       = 1 + 8 + 8 + 8
)

// Entry is the decoded data of one Raft log entry: a batch of commands and the time at which it was
// proposed.
type Entry struct {
	// Term is the Raft term for which the entry was proposed, or 0 for any term. If the entry is
	// committed in another term, none of its commands are applied. This keeps a write that was
	// meant for one leader from taking effect under a later leader, after its sender has concluded
	// that it was lost.
	Term  uint64
	Stamp command.Stamp
	// Wall is the proposer's wall clock, for display only.
	Wall     time.Time
	Commands []command.Command
	// IDs holds the ID of each command.
	IDs []command.ID
	// Authors holds the encoded author of each command. It is nil if no command has an author.
	Authors [][]byte
}

// Author returns the encoded author of the command with the given index, or nil if it has none.
func (e *Entry) Author(command int) []byte {
	if e.Authors == nil {
		return nil
	}
	return e.Authors[command]
}

// NewEntry returns the header of an encoded entry, with capacity for size more bytes. Use Append to
// add commands.
func NewEntry(size int) []byte {
	b := make([]byte, entryHeader, entryHeader+size)
	b[0] = entryVersion
	return b
}

// SetTerm sets [Entry.Term] in an encoded entry.
func SetTerm(entry []byte, term uint64) { binary.BigEndian.PutUint64(entry[1:], term) }

// SetTime sets [Entry.Stamp] and [Entry.Wall] in an encoded entry.
func SetTime(entry []byte, stamp command.Stamp, wall time.Time) {
	binary.BigEndian.PutUint64(entry[9:], uint64(stamp))
	binary.BigEndian.PutUint64(entry[17:], uint64(wall.UnixNano()))
}

// AppendEncoded appends a command that is already encoded to an entry.
func AppendEncoded(entry, encoded []byte) []byte { return bytesutil.AppendLarge(entry, encoded) }

// DecodeEntry decodes an entry that was built with NewEntry and Append. The byte slices in the
// result share memory with b.
func DecodeEntry(b []byte) (Entry, error) {
	if len(b) < entryHeader {
		return Entry{}, fmt.Errorf("entry of %d bytes is shorter than its header", len(b))
	}
	if b[0] != entryVersion && b[0] != firstEntryVersion {
		return Entry{}, fmt.Errorf("entry version %d is not supported by this version of Holdfast", b[0])
	}
	e := Entry{
		Term:  binary.BigEndian.Uint64(b[1:]),
		Stamp: command.Stamp(binary.BigEndian.Uint64(b[9:])),
		Wall:  time.Unix(0, int64(binary.BigEndian.Uint64(b[17:]))),
	}
	b = b[entryHeader:]
	for len(b) > 0 {
		p, rest, err := command.DecodeProposal(b)
		if err != nil {
			return Entry{}, fmt.Errorf("command %d: %w", len(e.Commands), err)
		}
		e.Commands, e.IDs = append(e.Commands, p.Command), append(e.IDs, p.ID)
		if len(p.Author) > 0 && e.Authors == nil {
			e.Authors = make([][]byte, len(e.Commands)-1, cap(e.Commands))
		}
		if e.Authors != nil {
			e.Authors = append(e.Authors, p.Author)
		}
		b = rest
	}
	return e, nil
}
