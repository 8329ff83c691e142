package store

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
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
	tlsSettingKey = SpaceSettings + command.SettingTLS
	aclModeKey    = SpaceSettings + command.SettingACLMode
	spaceTokens   = SpaceSettings + command.SettingsOfTokens
	spaceUses     = SpaceSettings + command.SettingsOfUses
)

// restoreRule returns what a restore does with the record that has this key.
func restoreRule(key string) command.SettingRestore {
	if name, ok := strings.CutPrefix(key, SpaceSettings); ok {
		return command.RulesOfSetting(name).Restore
	}
	if strings.HasPrefix(key, SpaceSessions) {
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
	return Restorable(key) || strings.HasPrefix(key, SpaceSessions) || key == lockPauseKey || key == requiredJournalsKey || key == tlsSettingKey || key == backupKey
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

// AddedSiteSettings returns the sorted names of the lockouts, join token records, site policies,
// site labels and edges that a restore adds, because the snapshot file has them and the cluster does not. The first
// map holds the cluster's settings and the second the snapshot file's, both by name. The cluster
// keeps the record of a removed edge, so that edge is not added again.
//
// A restore must not lift a restriction. AddedSiteSettings therefore fails with command.ErrSnapshotFile
// if an added policy could override one of the cluster's current patterns that restrict sites,
// unless the policy is read-only and the pattern does not limit the keys that a site holds. It
// also fails if added labels would let a site hold or change more than the cluster's policies allow now.
func AddedSiteSettings(present, inSnapshot map[string]string) (added []string, err error) {
	policies := SitePoliciesIn(present)
	for _, name := range slices.Sorted(maps.Keys(inSnapshot)) {
		if _, exists := present[name]; exists || !mergedByRestore(SpaceSettings+name) || isLockedOutEdge(present, name, inSnapshot[name]) {
			continue
		}
		added = append(added, name)
		if err := checkAddedLabels(policies, name, inSnapshot[name]); err != nil {
			return nil, err
		}
		policy, ok := decodeSitePolicy(name, inSnapshot[name])
		if !ok {
			continue
		}
		for _, pattern := range policies {
			if !pattern.Unrestricted && (!policy.ReadOnly || len(pattern.Prefixes) > 0 || pattern.NoKeys) && mayOverride(policy, pattern) {
				return nil, command.ErrSnapshotFile.With("its site policy %q (%s) would override the cluster's policy %q (%s): "+
					"first run 'holdfast sites set' for %[1]q, or 'holdfast sites unset' for %[3]q",
					policy.Site, policy.Describe(""), pattern.Site, pattern.Describe(""))
			}
		}
	}
	return added, nil
}

// decodeSitePolicy returns the policy in a setting. ok is false for other settings and for a policy that was removed.
func decodeSitePolicy(name, value string) (p command.SitePolicy, ok bool) {
	ok = strings.HasPrefix(name, command.SettingsOfSitePolicies) && json.Unmarshal([]byte(value), &p) == nil
	return p, ok
}

// mayOverride reports whether p could take precedence over the other policy for some site. If both
// policies use wildcards or labels, it may return true even though no such site exists.
func mayOverride(p, other command.SitePolicy) bool {
	if command.IsSiteName(other.Site) || !command.IsSiteName(p.Site) && p.CompareSpecificity(&other) < 0 {
		return false
	}
	patternA, labelsA := command.SplitSiteSelector(p.Site)
	patternB, labelsB := command.SplitSiteSelector(other.Site)
	for key, value := range labelsA {
		if required, ok := labelsB[key]; ok && required != value {
			return false
		}
	}
	a, b := strings.Split(patternA, "*"), strings.Split(patternB, "*")
	if len(a) == 1 || len(b) == 1 {
		return command.MatchSite(patternA, patternB) || command.MatchSite(patternB, patternA)
	}
	endA, endB := a[len(a)-1], b[len(b)-1]
	return (strings.HasPrefix(a[0], b[0]) || strings.HasPrefix(b[0], a[0])) &&
		(strings.HasSuffix(endA, endB) || strings.HasSuffix(endB, endA))
}

// addSiteSettings adds the snapshot file's site settings that the current state lacks.
func (p *preservedState) addSiteSettings(records []command.Record, members []command.Member) error {
	values := func(records []command.Record) map[string]string {
		byName := map[string]string{}
		for _, rec := range records {
			if mergedByRestore(rec.Key) {
				byName[rec.Key[len(SpaceSettings):]] = string(rec.Value)
			}
		}
		return byName
	}
	present, inSnapshot := values(p.records), values(records)
	names, err := AddedSiteSettings(present, inSnapshot)
	if err != nil || len(names) == 0 {
		return err
	}
	added, level, what := map[string]string{}, uint32(command.LevelSites), "lockouts, join token records or site policies"
	for _, name := range names {
		if !hasMembersName(members, name, inSnapshot[name]) {
			added[name] = inSnapshot[name]
		}
		switch needed := command.RulesOfSetting(name).Level([]byte(added[name])); {
		case needed >= command.LevelFleets:
			level, what = max(level, needed), "site labels, or site policies with labels or a history limit"
		case level < command.LevelEdges && needed == command.LevelEdges:
			level, what = command.LevelEdges, "edges or site policies with prefixes"
		}
	}
	for _, m := range members {
		if m.Level < level {
			return fmt.Errorf("the snapshot file has %s: %w", what, command.ErrCommandLevel.With("%s runs version %s, which would ignore them", m.Name, m.Version))
		}
	}
	if err := checkAddedSubsets(present, added, p.home, members); err != nil {
		return err
	}
	for _, rec := range records {
		if _, found := added[rec.Key[len(SpaceSettings):]]; found {
			p.add(rec)
		}
	}
	return nil
}

// restoredTotals counts the records that a restore takes from a snapshot file, assuming that no key
// is currently locked.
type restoredTotals struct {
	snapfile.Totals
	changed   bool // a record is dropped or unlocked
	hasTokens bool
	encrypted bool // the file's cluster had an encrypted backup
	sessions  snapfile.Sessions
	locks     pastLocks
	required  []byte // the value of the file's command.SettingRequiredJournals, or nil
	uses      map[string]bool
	aclMode   []byte // the value of the file's command.SettingACLMode, or nil
	// sites holds the snapshot file's site settings. They are not included in the totals, because
	// the current state decides which of them are restored.
	sites []command.Record
}

func (k *restoredTotals) add(at schema.Position, rec *command.Record) error {
	k.sessions.Observe(rec)
	k.locks.observe(rec)
	switch {
	case rec.Key == requiredJournalsKey:
		k.changed, k.required = true, slices.Clone(rec.Value)
		return nil
	case rec.Key == backupKey:
		k.changed, k.encrypted = true, len(backupRecipients(rec.Value)) > 0
		return nil
	case mergedByRestore(rec.Key):
		k.changed, k.sites = true, append(k.sites, cloneRecord(*rec))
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

// SpoolRestore receives a snapshot file for a restore into a temporary file, verifies it, and
// merges it with the current sessions and locks. Once the upload is complete it calls the ready
// callback, which must bring this state up to date. It then passes the merged file, and the locks
// in that file, to the use callback. The callback also gets a function, sum, that returns the
// merged file's checksum once the file has been read to its end.
func (s *State) SpoolRestore(ctx context.Context, r io.Reader, ready func() error, use func(snapshot io.Reader, sum func() [sha256.Size]byte, held command.SessionLocks) error) error {
	return s.spool(ctx, r, func(a *spooledSnapshot) error {
		if err := ready(); err != nil {
			return err
		}
		if err := s.checkFullRestore(&a.info); err != nil {
			return err
		}
		if level := s.Level(); a.info.Format == snapfile.ExpiryFormat && level < command.LevelExpiry {
			return command.ErrCommandLevel.With("the snapshot file has keys with a TTL, which require protocol version %d, but a member supports only version %d", command.LevelExpiry, level)
		}
		// The totals reveal such settings also in a file that an older build has made from a journal.
		if level := s.Level(); max(a.info.Format, a.totals.Info.Format) == snapfile.FleetsFormat && level < command.LevelFleets {
			return command.ErrCommandLevel.With("the snapshot file has settings for many sites, such as site labels or {site}, which require protocol version %d, but a member supports only version %d", command.LevelFleets, level)
		}
		p, err := s.preservedState()
		if err != nil {
			return err
		}
		if err := p.addSiteSettings(a.totals.sites, s.Members()); err != nil {
			return err
		}
		p.addACLMode(&a.totals, a.info.Cluster != p.cluster)
		ahead := a.info.Cluster != p.cluster || a.info.Reached() > p.revision // no jump has passed the file's history
		foreign := ahead || s.HasLost(&a.info)
		if s.Level() >= command.LevelFleets { // an older leader would leave the pause for a later one to start
			if ahead && a.info.Cluster == p.cluster { // the current sessions may have acquired locks in the lost history
				p.pause.ExpireThrough = p.revision
			}
			p.addLockPause(&a.totals, foreign)
			p.jumps = ahead
		}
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

func (s *State) preservedState() (p preservedState, err error) {
	v, err := s.view()
	if err != nil {
		return p, err
	}
	defer v.Close()
	var keys []string
	p.revision, p.held = v.Revision(), command.SessionLocks{Applied: v.Applied(), Keys: map[string]command.Record{}}
	p.cluster, p.home = v.Cluster().ID, v.Cluster().HomeSite
	if p.pause, err = v.lockPause(); err != nil {
		return p, err
	}
	if err := v.Scan(SpaceSessions, "", func(rec command.Record) bool {
		p.add(rec)
		p.held.Sessions = append(p.held.Sessions, strings.Clone(rec.Key[len(SpaceSessions):]))
		return true
	}); err != nil {
		return p, err
	}
	if err := v.ScanKeys(SpaceHolds, "", func(name string, _ uint64) bool {
		_, key, _ := strings.Cut(strings.Clone(name[len(SpaceHolds):]), "/")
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
	if p.semaphores, err = v.semaphores(p.held.Keys); err != nil {
		return p, err
	}
	for _, key := range slices.Sorted(maps.Keys(p.semaphores)) {
		p.add(p.semaphores[key])
	}
	for _, setting := range command.PreservedSettings() {
		if key := SpaceSettings + setting.Name; setting.IsPrefix {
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
			p.tokens = append(p.tokens, cloneRecord(rec))
		}
		return true
	})
	return p, err
}

// addLockPause protects the locks that are acquired from now on, in case the leader fails before it has
// carried them over the restore. If the file is from another cluster or a lost timeline, it also protects the file's locks.
func (p *preservedState) addLockPause(file *restoredTotals, foreign bool) {
	p.pause.Provisional, p.pause.Uncarried = true, true
	if length := file.locks.pause.Length; foreign && length > 0 {
		p.pause.Inherit(file.locks.pause)
		p.pause.Length, p.pause.Provisional = max(p.pause.Length, length), false
	}
	if p.pause.Length > 0 {
		p.add(lockPauseRecord(p.pause))
	}
}

// restoredACLMode returns the mode that a cluster with the mode current has after a restore. foreign is
// true if another cluster wrote the snapshot file. The policies of such a file may rely on the mode deny,
// and no operator has chosen to open its keys.
func restoredACLMode(current, file command.ACLMode, foreign bool) command.ACLMode {
	if foreign && current.Enforces() {
		return current.AtLeast(file)
	}
	return current
}

// unrecordedACLMode returns the setting for restored tokens of a version that recorded no mode.
func unrecordedACLMode() []byte {
	value, _ := json.Marshal(command.ACLSetting{WasEnforced: true}) // plain fields cannot fail to encode
	return value
}

// addACLMode adds the snapshot file's ACL mode, unless the cluster has one. If an earlier version has
// written the file, its tokens count as enforced, so that a node without --acl does not expose its keys.
func (p *preservedState) addACLMode(file *restoredTotals, foreign bool) {
	value := file.aclMode
	// A mode without tokens only reflects the flags of the voters, so it counts neither in the file nor in the cluster.
	bootstrapped := slices.ContainsFunc(p.tokens, func(rec command.Record) bool { return !strings.HasPrefix(rec.Key, spaceUses) })
	if value == nil && !bootstrapped {
		value = unrecordedACLMode()
	}
	var current, saved command.ACLSetting
	switch i := slices.IndexFunc(p.records, func(rec command.Record) bool { return rec.Key == aclModeKey }); {
	case value == nil || !file.hasTokens:
	case i < 0:
		p.add(command.Record{Key: aclModeKey, Value: value, CreateRevision: 1})
	case !bootstrapped:
		p.records[i].Value = value
	case json.Unmarshal(p.records[i].Value, &current) == nil && json.Unmarshal(value, &saved) == nil:
		current.Mode = restoredACLMode(current.Mode, saved.Mode, foreign)
		p.records[i].Value, _ = json.Marshal(current) // plain fields cannot fail to encode
	}
}

// cloneRecord returns a deep copy of rec, which stays valid after its view is closed.
func cloneRecord(rec command.Record) command.Record {
	rec.Key, rec.Session, rec.Value = strings.Clone(rec.Key), strings.Clone(rec.Session), append([]byte(nil), rec.Value...)
	return rec
}

// add preserves a copy of rec, regardless of the snapshot file's contents, and returns the copy.
func (p *preservedState) add(rec command.Record) command.Record {
	rec = cloneRecord(rec)
	p.records = append(p.records, rec)
	return rec
}

// merge writes a new snapshot file with the records of the uploaded file. The preserved records
// take the place of the uploaded file's own sessions and locks.
func (p *preservedState) merge(ctx context.Context, a *spooledSnapshot, out io.Writer) error {
	info := snapfile.Info{Format: a.info.Format, Cluster: a.info.Cluster, Datacenter: a.info.Datacenter, Revision: a.info.Revision, Wall: a.info.Wall}
	if p.jumps && a.info.Cluster != p.cluster { // this may repeat a rebuild into a data directory
		info.Revision = rebuiltRevision(a.info.Reached(), a.info.Wall, time.Now())
	} else if p.jumps {
		info.Revision = max(a.info.Reached(), command.Outages{}.RecoveryFloor(a.info.Reached(), a.info.Wall, time.Now())) + epochGap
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
	if kept := &a.totals; len(p.held.Keys) == 0 {
		t.Size, t.Info.Keys, t.Info.Bytes, t.Info.Settings = kept.Size, kept.Info.Keys, kept.Info.Bytes, kept.Info.Settings
		t.Info.Format = max(t.Info.Format, kept.Info.Format)
		uncounted = present
	}
	if err := uncounted(t.Add); err != nil {
		return err
	}
	return snapfile.Encode(t, a.meta, out, all)
}
