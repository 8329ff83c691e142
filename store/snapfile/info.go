package snapfile

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Info describes the contents of a snapshot file.
type Info struct {
	Format     int
	Cluster    string
	Datacenter string
	Revision   uint64
	Wall       time.Time // time of the entry that created Revision
	Keys       uint64    // number of user keys
	Bytes      uint64    // size of the user keys and their values
	Sessions   uint64
	Settings   uint64
	// Prefix, if not empty, means that the file holds only the keys that start with it. Older
	// releases did not record it.
	Prefix string `json:",omitempty"`
	// ACLMode is the cluster's ACL mode. Only the header of a file of one prefix has it, because any other file has the setting.
	ACLMode command.ACLMode `json:",omitempty"`
	// Mirrored lists the scopes that mirrors copied into the cluster. Write puts it in the header,
	// because its file may lack the setting.
	Mirrored mirrorscope.MirroredScopes `json:",omitempty"`
	// Locks is stored in the header, but is left out of reports because it has the IDs of sessions.
	Locks SourceLocks `json:"-"`
	// Origin is read from the header. It is written from Totals.Origin, so that no derived file inherits it.
	Origin Origin `json:"-"`
	// EphemeralKeys is the number of Keys that end with their session. It is counted, and not stored.
	EphemeralKeys uint64 `json:"-"`
}

// Count adds rec to the totals, and raises the format to the one that rec requires.
func (i *Info) Count(rec *command.Record) {
	if schema.IsFleetSetting(rec) {
		i.Format = FleetsFormat
	} else if rec.TTL != 0 {
		i.Format = max(i.Format, ExpiryFormat)
	}
	switch {
	case strings.HasPrefix(rec.Key, schema.SpaceSessions):
		i.Sessions++
	case strings.HasPrefix(rec.Key, schema.SpaceSettings):
		i.Settings++
	default:
		i.Keys++
		i.Bytes += uint64(len(rec.Key) + len(rec.Value))
	}
}

// Records returns the number of records of all kinds.
func (i *Info) Records() uint64 { return i.Keys + i.Sessions + i.Settings }

// Reached returns the highest revision, and so the highest fencing token, that the source is known to have assigned.
func (i *Info) Reached() uint64 { return max(i.Revision, i.Locks.Reached) }

// PauseCause returns the command.LockPause.Cause for a restore of prefix from the file.
func (i *Info) PauseCause(prefix string) string {
	return fmt.Sprintf("%d-%x", i.Wall.UnixNano(), sha256.Sum256([]byte(prefix)))
}

// Covers reports whether the file speaks for all keys under prefix, so that such a key did not exist
// if the file lacks it.
func (i *Info) Covers(prefix string) bool { return strings.HasPrefix(prefix, i.Prefix) }

// CheckRestore returns a command.ErrSnapshotFile if a restore of prefix would delete keys only because
// the file does not cover them, or if the file covers nothing under prefix. count returns the
// number of keys that the cluster has under a prefix.
func (i *Info) CheckRestore(prefix string, count func(prefix string) (uint64, error)) error {
	if i.Covers(prefix) {
		return nil
	}
	if !strings.HasPrefix(i.Prefix, prefix) {
		return i.NotCovered(fmt.Sprintf("it says nothing about %q", prefix))
	}
	covered, err := count(i.Prefix)
	if err != nil {
		return err
	}
	all, err := count(prefix)
	if err == nil && all > covered {
		return i.NotCovered(fmt.Sprintf("the restore would delete other keys (%d)", all-covered))
	}
	return err
}

// NotCovered returns the error for a use of the file that reaches beyond its prefix, and has the
// given consequence.
func (i *Info) NotCovered(consequence string) error {
	err := command.ErrSnapshotFile.With("it holds only the keys that begin with %q, so %s", i.Prefix, consequence)
	err.Hint = fmt.Sprintf("use a complete snapshot file, or restore only that prefix with holdfast restore --from FILE --prefix %q", i.Prefix)
	return err
}

// NoteMirrored sets scopes if rec is the setting that lists the cluster's mirrors.
func NoteMirrored(rec *command.Record, scopes *mirrorscope.MirroredScopes) {
	if rec.Key == schema.SpaceSettings+command.SettingMirrors {
		*scopes = nil
		_ = json.Unmarshal(rec.Value, scopes) // the scopes stay unknown
	}
}

// NoteACLMode sets mode if rec is the setting that holds the cluster's ACL mode. Tokens of a version that
// recorded no mode count as command.ACLDeny.
func NoteACLMode(rec *command.Record, mode *command.ACLMode) {
	switch {
	case rec.Key == schema.SpaceSettings+command.SettingACLMode:
		var s command.ACLSetting
		// A record without a value is the delete of the setting.
		if json.Unmarshal(rec.Value, &s) != nil || s.Mode != "" {
			*mode = s.Mode
		}
	case rec.Key == schema.SpaceSettings+command.SettingACLBootstrap && *mode == "":
		*mode = command.ACLDeny
	}
}
