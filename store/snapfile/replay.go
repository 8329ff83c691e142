package snapfile

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Changes is a function that calls fn for a sequence of changes in history order, typically those of
// a snapshot file followed by those of a journal. Each change is valid only during the call.
type Changes func(fn func(*command.Change) error) error

// Replay calls fn for each record of a snapshot file, including system records, in the form
// of the change that wrote it. The checksums are at the end of the file, so the changes must not be
// trusted until Replay has returned without an error.
func Replay(r io.Reader, fn func(*command.Change) error) (Info, error) {
	var c command.Change
	info, _, err := Decode(r, Visitor{
		Record: func(at schema.Position, rec *command.Record) error {
			c = command.Change{At: command.Position{Revision: at.Rev, K: at.K}, Record: *rec}
			return fn(&c)
		},
	})
	return info, err
}

// Read is like Replay, but passes only the records of user keys, in the order of
// their last changes.
func Read(r io.Reader, fn func(command.Record) error) (Info, error) {
	return Replay(r, Under(new(""), func(c *command.Change) error { return fn(c.Record) }))
}

// ReadWithTimes is like Read, and also passes the second at which each key was first written. The time
// is zero if the file does not record it. An ephemeral key has the session command.EphemeralSession. The result has
// the ACLMode of a complete file too.
func ReadWithTimes(r io.Reader, fn func(rec command.Record, written time.Time) error) (Info, error) {
	var times writeTimesDecoder
	var sessions Sessions
	var mode command.ACLMode
	info, _, err := Decode(r, Visitor{
		times: func(encoded []byte) { times.runs.Left = encoded },
		Record: func(_ schema.Position, rec *command.Record) error {
			var written time.Time
			if unix := times.next(); unix != 0 {
				written = time.Unix(unix, 0)
			}
			NoteACLMode(rec, &mode)
			sessions.Observe(rec)
			if schema.IsSystem(rec.Key) {
				return nil
			}
			marked := *rec
			if sessions.IsEphemeral(rec) {
				marked.Session = command.EphemeralSession
			}
			return fn(marked, written)
		},
	})
	info.ACLMode = info.ACLMode.AtLeast(mode)
	return info, err
}

// Write writes a snapshot file of the state that results from the replayed changes, using
// bounded memory. It reads the Cluster, Datacenter, Revision, Wall, Prefix, ACLMode, Mirrored and Locks fields of info after
// replay has returned, so replay may fill them in. It sets the other fields itself.
func Write(ctx context.Context, w io.Writer, info *Info, tmp disk.Scratch, replay Changes) error {
	spool, err := newChangeSpool(tmp)
	if err != nil {
		return err
	}
	defer spool.file.Close()

	replaced, err := NewReplacedSet(tmp, func(add func(command.Position) error) error {
		return replay(func(c *command.Change) error {
			if err := add(c.Prev); err != nil || c.Deleted {
				return err
			}
			return spool.add(c)
		})
	})
	if err != nil {
		return err
	}
	defer replaced.Close()

	empty := Info{
		Format:     Format,
		Cluster:    info.Cluster,
		Datacenter: info.Datacenter,
		Revision:   info.Revision,
		Wall:       info.Wall,
		Prefix:     info.Prefix,
		ACLMode:    info.ACLMode,
		Mirrored:   info.Mirrored,
		Locks:      info.Locks,
	}
	meta := raft.SnapshotMeta{Version: 1, ID: fmt.Sprintf("0-0-%d", info.Wall.UnixMilli())}

	live := func(fn func(schema.Position, *command.Record) error) error {
		*info = empty
		var sessions Sessions
		return spool.each(ctx, replaced.Skip(func(at schema.Position, rec *command.Record) error {
			info.Count(rec)
			sessions.Observe(rec)
			if sessions.IsEphemeral(rec) {
				info.EphemeralKeys++
			}
			return fn(at, rec)
		}))
	}

	totals := Totals{Info: empty}
	if err := live(totals.Add); err != nil {
		return err
	}
	return Encode(totals, meta, w, live)
}
