// Package restore decides which records a restore takes from a snapshot file, and which ones the cluster
// keeps. Package store then builds a state file from the result without interpreting it.
package restore

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// Some records describe the running cluster and not its data, so a restore must not take them from
// a snapshot file. The node that receives the file merges it with the current state before staging
// it. All nodes then restore the merged file unchanged. The rules are:
//
//   - The file's sessions are dropped, because they may have expired long ago, and its keys are
//     unlocked, or dropped if they are ephemeral. The current sessions and the keys that they hold
//     are appended as one final revision, with the semaphores that they use. See also addLockPause.
//   - The current TLS setting is kept. The file's setting could cut off members that have no
//     certificate, or admit unauthenticated peers.
//   - The current ACL mode is kept. A cluster that has none takes the file's. See also restoredACLMode.
//   - If the file has no tokens, the current tokens, policies and roles are kept. Otherwise the
//     first client to ask would get a token with full rights.
//   - Safeguards, journals, the backup, jobs and mirrors are kept. See command.SettingsOfBackups and
//     SettingsOfMoves. Another cluster's file adds the prefixes that require journals.
//   - Lockouts, join token records, site policies, site labels and edges are merged. See AddedSiteSettings.

const (
	tlsSettingKey = schema.SpaceSettings + command.SettingTLS
	aclModeKey    = schema.SpaceSettings + command.SettingACLMode
	spaceTokens   = schema.SpaceSettings + command.SettingsOfTokens
	spaceUses     = schema.SpaceSettings + command.SettingsOfUses
)

// restoreRule returns what a restore does with the record that has this key.
func restoreRule(key string) command.SettingRestore {
	if name, ok := strings.CutPrefix(key, schema.SpaceSettings); ok {
		return command.RulesOfSetting(name).Restore
	}
	if strings.HasPrefix(key, schema.SpaceSessions) {
		return command.RestoreKeeps
	}
	return command.RestoreReplaces
}

// Restorable reports whether a restore may take the record with this key from the snapshot file, as
// opposed to the current state.
func Restorable(key string) bool {
	return restoreRule(key).ReadsFile()
}

// InformsRestore reports whether a restore needs the record with this key, either to take it or to
// derive from it which keys are ephemeral, which locks must pause, which writes must wait for journals, and
// whether the data was protected by TLS and encrypted backups.
func InformsRestore(key string) bool {
	showsWaits := key == schema.LockPauseKey || key == schema.RequiredJournalsKey
	showsProtection := key == tlsSettingKey || key == backupKey
	return Restorable(key) || strings.HasPrefix(key, schema.SpaceSessions) || showsWaits || showsProtection
}

// replacedByRestore reports whether the snapshot file alone determines a record.
func replacedByRestore(key string) bool {
	return restoreRule(key) == command.RestoreReplaces
}

// mergedByRestore reports whether a restore takes a record from the snapshot file only if the
// cluster does not have it.
func mergedByRestore(key string) bool {
	return restoreRule(key) == command.RestoreMerges
}

// restoredTotals counts the records that a restore takes from a snapshot file, assuming that no key
// is currently locked.
type restoredTotals struct {
	snapfile.Totals
	changed   bool // a record is dropped or unlocked
	hasTokens bool
	encrypted bool // the file's cluster had an encrypted backup
	sessions  snapfile.Sessions
	required  []byte // the value of the file's command.SettingRequiredJournals, or nil
	uses      map[string]bool
	aclMode   []byte // the value of the file's command.SettingACLMode, or nil
	// sites holds the snapshot file's site settings. They are not included in the totals, because
	// the current state decides which of them are restored.
	sites []command.Record
}

func (k *restoredTotals) add(at schema.Position, rec *command.Record) error {
	k.sessions.Observe(rec)
	switch {
	case rec.Key == schema.RequiredJournalsKey:
		k.changed, k.required = true, slices.Clone(rec.Value)
		return nil
	case rec.Key == backupKey:
		k.changed, k.encrypted = true, len(backupRecipients(rec.Value)) > 0
		return nil
	case mergedByRestore(rec.Key):
		k.changed, k.sites = true, append(k.sites, schema.CloneRecord(*rec))
		return nil
	case rec.Key == aclModeKey:
		k.changed, k.aclMode = true, slices.Clone(rec.Value)
		return nil
	case !replacedByRestore(rec.Key), k.sessions.IsEphemeral(rec):
		k.changed = true
		return nil
	case strings.HasPrefix(rec.Key, spaceUses): // anonymous use is recorded before any token exists
		if k.uses == nil {
			k.uses = map[string]bool{}
		}
		k.uses[rec.Key] = true
	case strings.HasPrefix(rec.Key, spaceTokens):
		k.hasTokens = true
	}
	k.changed, rec.Session = k.changed || rec.Session != "", ""
	return k.Totals.Add(at, rec)
}

// TimedView is a view that knows the cluster time and the wall time of its last entry.
type TimedView interface {
	command.View
	Stamp() (command.Stamp, time.Time)
}

// State is the state that a snapshot file is merged with.
type State interface {
	View() (TimedView, error)
	Scratch() (disk.Scratch, error)
	Members() []command.Member
	// HasLost reports whether a file is from a timeline that the cluster has lost.
	HasLost(file *snapfile.Info) bool
	// CheckPrefixRestore applies snapfile.Info.CheckRestore to the state.
	CheckPrefixRestore(file *snapfile.Info, prefix string) error
}

// Merge receives a snapshot file for a restore into a temporary file, verifies it, and
// merges it with the current sessions and locks. Once the upload is complete it calls the ready
// callback, which must bring s up to date. It then passes the merged file, and the locks
// in that file, to the use callback. The callback also gets a function, sum, that returns the
// merged file's checksum once the file has been read to its end.
func Merge(
	ctx context.Context, s State, r io.Reader, ready func() error, use func(snapshot io.Reader, sum func() [sha256.Size]byte, held command.SessionLocks) error,
) error {
	return spoolUpload(ctx, s, r, func(a *spooledSnapshot) error {
		if err := ready(); err != nil {
			return err
		}
		if err := checkFullRestore(s, &a.info); err != nil {
			return err
		}

		p, err := preserve(s)
		if err != nil {
			return err
		}
		if err := p.addSiteSettings(a.totals.sites, s.Members()); err != nil {
			return err
		}
		p.addACLMode(&a.totals, a.info.Cluster != p.cluster)

		ahead := a.info.Cluster != p.cluster || a.info.Reached() > p.revision // no jump has passed the file's history
		foreign := ahead || s.HasLost(&a.info)
		if ahead && a.info.Cluster == p.cluster { // the current sessions may have acquired locks in the lost history
			p.pause.ExpireThrough = p.revision
		}
		p.addLockPause(foreign)
		p.jumps = ahead
		if foreign {
			if err := p.addRequiredJournals(a.totals.required); err != nil {
				return err
			}
		}
		if foreign && a.totals.encrypted {
			p.addWasEncrypted()
		}

		for _, rec := range p.tokens {
			if !a.totals.hasTokens && !a.totals.uses[rec.Key] {
				p.records = append(p.records, rec)
			}
		}

		if !a.totals.changed && len(p.records) == 0 && !p.jumps {
			return use(a.file, func() [sha256.Size]byte { return a.sum }, p.held)
		}
		return pipe.Run(func(joined io.Writer) error {
			defer func() { _ = a.file.Truncate(0) }() // the restored state needs the space
			return p.merge(ctx, a, joined)
		}, func(joined io.Reader) error {
			sum := sha256.New()
			return use(io.TeeReader(joined, sum), func() [sha256.Size]byte { return [sha256.Size]byte(sum.Sum(nil)) }, p.held)
		})
	})
}

// preservedState holds the current records that survive a restore, such as sessions and locked
// keys.
type preservedState struct {
	held     command.SessionLocks
	pause    command.LockPause
	jumps    bool // the file's history may have issued later fencing tokens, which the restore must pass
	revision uint64
	cluster  string           // the cluster's ID
	home     string           // the home site
	records  []command.Record // sessions, locked keys, then command.PreservedSettings
	tokens   []command.Record // access control settings

	semaphores map[string]command.Record // as in command.LockState; they are also in records
}

func preserve(s State) (p preservedState, err error) {
	v, err := s.View()
	if err != nil {
		return p, err
	}
	defer v.Close()

	var keys []string
	p.revision, p.held = v.Revision(), command.SessionLocks{Applied: v.Applied(), Keys: map[string]command.Record{}}
	p.cluster, p.home = v.Cluster().ID, v.Cluster().HomeSite
	if p.pause, err = LockPause(v); err != nil {
		return p, err
	}

	if err := v.Scan(schema.SpaceSessions, "", func(rec command.Record) bool {
		p.add(rec)
		p.held.Sessions = append(p.held.Sessions, strings.Clone(rec.Key[len(schema.SpaceSessions):]))
		return true
	}); err != nil {
		return p, err
	}

	if err := v.ScanKeys(schema.SpaceHolds, "", func(name string, _ uint64) bool {
		_, key, _ := strings.Cut(strings.Clone(name[len(schema.SpaceHolds):]), "/")
		keys = append(keys, key)
		return true
	}); err != nil {
		return p, err
	}
	for _, key := range keys {
		rec, err := v.Get(key)
		if err != nil {
			return p, err
		}
		p.held.Keys[key] = p.add(rec)
	}

	if p.semaphores, err = Semaphores(v, p.held.Keys); err != nil {
		return p, err
	}
	for _, key := range slices.Sorted(maps.Keys(p.semaphores)) {
		p.add(p.semaphores[key])
	}

	for _, setting := range command.PreservedSettings() {
		key := schema.SpaceSettings + setting.Name
		if setting.IsPrefix {
			if err := v.Scan(key, "", func(rec command.Record) bool { p.add(rec); return true }); err != nil {
				return p, err
			}
		} else if rec, err := v.Get(key); err == nil {
			p.add(rec)
		} else if !errors.Is(err, command.ErrKeyNotFound) {
			return p, err
		}
	}

	err = v.Scan(spaceTokens, "", func(rec command.Record) bool {
		if rec.Key != aclModeKey {
			p.tokens = append(p.tokens, schema.CloneRecord(rec))
		}
		return true
	})
	return p, err
}

// add preserves a copy of rec, regardless of the snapshot file's contents, and returns the copy.
func (p *preservedState) add(rec command.Record) command.Record {
	rec = schema.CloneRecord(rec)
	p.records = append(p.records, rec)
	return rec
}

// merge writes a new snapshot file with the records of the uploaded file. The preserved records
// take the place of the uploaded file's own sessions and locks.
func (p *preservedState) merge(ctx context.Context, a *spooledSnapshot, out io.Writer) error {
	info := snapfile.Info{Format: a.info.Format, Cluster: a.info.Cluster, Datacenter: a.info.Datacenter, Revision: a.info.Revision, Wall: a.info.Wall}
	if p.jumps && a.info.Cluster != p.cluster { // this may repeat a rebuild into a data directory
		info.Revision = RebuiltRevision(a.info.Reached(), a.info.Wall, time.Now())
	} else if p.jumps {
		info.Revision = max(a.info.Reached(), command.Outages{}.RecoveryFloor(a.info.Reached(), a.info.Wall, time.Now())) + schema.EpochGap
	}
	if len(p.records) > 0 {
		info.Revision = max(info.Revision, p.revision) + 1
	}

	present := func(fn func(schema.Position, *command.Record) error) error {
		for k := range p.records {
			if err := fn(schema.Position{Rev: info.Revision, K: uint32(k)}, &p.records[k]); err != nil {
				return err
			}
		}
		return nil
	}

	all := func(fn func(schema.Position, *command.Record) error) error {
		if _, err := a.file.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if _, _, err := snapfile.Decode(pipe.WithContext(ctx, a.file), snapfile.Visitor{
			Record: func(at schema.Position, rec *command.Record) error {
				_, inUse := p.semaphores[rec.Key]
				if _, held := p.held.Keys[rec.Key]; held || inUse || !replacedByRestore(rec.Key) || a.totals.sessions.IsEphemeral(rec) {
					return nil
				}
				rec.Session = ""
				return fn(at, rec)
			},
		}); err != nil {
			return err
		}
		return present(fn)
	}

	t, uncounted := snapfile.Totals{Info: info}, all
	if len(p.held.Keys) == 0 {
		kept := &a.totals
		t.Size, t.Info.Keys, t.Info.Bytes, t.Info.Settings = kept.Size, kept.Info.Keys, kept.Info.Bytes, kept.Info.Settings
		t.Info.Format = max(t.Info.Format, kept.Info.Format)
		uncounted = present
	}
	if err := uncounted(t.Add); err != nil {
		return err
	}
	return snapfile.Encode(t, a.meta, out, all)
}

// checkFullRestore rejects a file of one prefix, unless the cluster has no other keys and no
// settings that the restore would delete. Such a file has no settings.
func checkFullRestore(s State, info *snapfile.Info) error {
	if info.Covers("") {
		return nil
	}
	if err := s.CheckPrefixRestore(info, ""); err != nil {
		return err
	}
	v, err := s.View()
	if err != nil {
		return err
	}
	defer v.Close()
	var lost error
	if err := v.ScanKeys(schema.SpaceSettings, "", func(key string, _ uint64) bool {
		if replacedByRestore(key) && !strings.HasPrefix(key, spaceTokens) {
			lost = info.NotCovered(fmt.Sprintf("the restore would delete the setting %q", key[len(schema.SpaceSettings):]))
		}
		return lost == nil
	}); err != nil {
		return err
	}
	return lost
}
