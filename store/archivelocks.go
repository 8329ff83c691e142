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

	"github.com/holdfast-db/holdfast/command"
)

// Sessions and locks speak of processes that run now, not of data. So what is restored is
// not an archive as it came, but one in which they are those of the present state: its own
// sessions are left out, since they may have ended long ago, and no key in it is held; the
// sessions there are, and the keys they hold, come last, as a change after all others. That
// is done before the archive is put aside, and the nodes restore what they are given.
//
// The same holds for whether nodes need TLS: the archive's word would cut off members that
// have none, or let in strangers. And an archive without tokens leaves those there are, with
// their policies and roles: else whoever asks first would get one that may do everything.
// Journals, the backup, jobs and mirrors stay too: see command.SettingsOfBackups and SettingsOfMoves.
// Lockouts, join token records and site policies are merged: see AddedSiteSettings.

const (
	tlsSettingKey = SpaceSettings + command.SettingTLS
	spaceTokens   = SpaceSettings + command.SettingsOfTokens
	spaceUses     = SpaceSettings + command.SettingsOfUses
	spaceSites    = SpaceSettings + command.SettingsOfSites
)

// presentSpaces are the settings that no archive replaces.
var presentSpaces = []string{
	SpaceSettings + command.SettingsOfBackups, SpaceSettings + command.SettingsOfCoverage, SpaceSettings + command.SettingsOfMoves,
	spaceSites,
}

func ofThePresent(key string) bool {
	return slices.ContainsFunc(presentSpaces, func(space string) bool { return strings.HasPrefix(key, space) })
}

// Restorable reports whether a restore may take a record from the archive, as opposed to the present state.
func Restorable(key string) bool { return replacedByRestore(key) || mergedByRestore(key) }

// replacedByRestore reports whether the archive alone determines a record.
func replacedByRestore(key string) bool {
	return !isSystem(key) || key != tlsSettingKey && !strings.HasPrefix(key, SpaceSessions) && !ofThePresent(key)
}

// mergedByRestore reports whether a restore takes a record from the archive only if the cluster does not have it.
func mergedByRestore(key string) bool {
	return strings.HasPrefix(key, spaceSites) && key != SpaceSettings+command.SettingProofsRequired
}

// AddedSiteSettings returns the sorted names of the lockouts, join token records and site policies that a restore adds:
// those that the archive has and the cluster does not. Both maps hold the values of settings by name.
//
// A restore must not lift a restriction, so it fails with command.ErrArchive if an added policy allows writes and may
// take precedence over a pattern that restricts sites now.
func AddedSiteSettings(present, archived map[string]string) (added []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(archived)) {
		if _, exists := present[name]; exists || !mergedByRestore(SpaceSettings+name) {
			continue
		}
		added = append(added, name)
		policy, ok := decodeSitePolicy(name, archived[name])
		if !ok || policy.ReadOnly {
			continue
		}
		for other, value := range present {
			if pattern, ok := decodeSitePolicy(other, value); ok && !pattern.Unrestricted && mayOverride(policy, pattern) {
				return nil, command.ErrArchive.With("its site policy %q (%s) would override the cluster's policy %q (%s): "+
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

// mayOverride reports whether p may apply to a site in place of other. For two patterns it errs towards true.
func mayOverride(p, other command.SitePolicy) bool {
	a, b := strings.Split(p.Site, "*"), strings.Split(other.Site, "*")
	if len(a) == 1 {
		return other.Matches(p.Site)
	}
	endA, endB := a[len(a)-1], b[len(b)-1]
	return len(b) > 1 && len(strings.Join(a, "")) >= len(strings.Join(b, "")) &&
		(strings.HasPrefix(a[0], b[0]) || strings.HasPrefix(b[0], a[0])) &&
		(strings.HasSuffix(endA, endB) || strings.HasSuffix(endB, endA))
}

// addSiteSettings adds those of an archive's site settings that the present state lacks.
func (p *presentLocks) addSiteSettings(records []command.Record, members []command.Member) error {
	values := func(records []command.Record) map[string]string {
		byName := map[string]string{}
		for _, rec := range records {
			if mergedByRestore(rec.Key) {
				byName[rec.Key[len(SpaceSettings):]] = string(rec.Value)
			}
		}
		return byName
	}
	added, err := AddedSiteSettings(values(p.records), values(records))
	if err != nil || len(added) == 0 {
		return err
	}
	for _, m := range members {
		if m.Level < command.LevelSites {
			return fmt.Errorf("the snapshot file has lockouts, join token records or site policies: %w",
				command.ErrCommandLevel.With("%s runs version %s, which would ignore them", m.Name, m.Version))
		}
	}
	for _, rec := range records {
		if _, found := slices.BinarySearch(added, rec.Key[len(SpaceSettings):]); found {
			p.add(rec)
		}
	}
	return nil
}

// keptRecords counts what a restore keeps of an archive, if no key is held now.
type keptRecords struct {
	archiveTally
	changed   bool // a record is left out, or loses its holder
	hasTokens bool
	uses      map[string]bool
	sites     []command.Record // not counted, because the present state decides which of them are restored
}

func (k *keptRecords) add(at position, rec *command.Record) error {
	switch {
	case mergedByRestore(rec.Key):
		k.changed, k.sites = true, append(k.sites, outlastingView(*rec))
		return nil
	case !replacedByRestore(rec.Key):
		k.changed = true
		return nil
	case strings.HasPrefix(rec.Key, spaceUses): // the anonymous token is used before any is made
		if k.uses == nil {
			k.uses = map[string]bool{}
		}
		k.uses[rec.Key] = true
	case strings.HasPrefix(rec.Key, spaceTokens):
		k.hasTokens = true
	}
	k.changed, rec.Session = k.changed || rec.Session != "", ""
	return k.archiveTally.add(at, rec)
}

// SpoolRestore takes in an archive that is to be restored, as spool does, with the
// sessions of now. When it has come it calls ready, which sees to it that this state is the
// newest, and then use with the archive, and with the locks that are in it. sum gives the
// archive's checksum once it is read to its end.
func (s *State) SpoolRestore(ctx context.Context, r io.Reader, ready func() error, use func(archive io.Reader, sum func() [sha256.Size]byte, held command.Held) error) error {
	return s.spool(ctx, r, func(a *spooled) error {
		if err := ready(); err != nil {
			return err
		}
		p, err := s.presentLocks()
		if err != nil {
			return err
		}
		if err := p.addSiteSettings(a.kept.sites, s.Members()); err != nil {
			return err
		}
		for _, rec := range p.tokens {
			if !a.kept.hasTokens && !a.kept.uses[rec.Key] {
				p.records = append(p.records, rec)
			}
		}
		if !a.kept.changed && len(p.records) == 0 {
			return use(a.file, func() [sha256.Size]byte { return a.sum }, p.held)
		}
		return stream(func(joined io.Writer) error {
			defer func() { _ = a.file.Truncate(0) }() // the restored state needs its space
			return p.join(ctx, a, joined)
		}, func(joined io.Reader) error {
			sum := sha256.New()
			return use(io.TeeReader(joined, sum), func() [sha256.Size]byte { return [sha256.Size]byte(sum.Sum(nil)) }, p.held)
		})
	})
}

// presentLocks are the sessions of a state and the keys they hold.
type presentLocks struct {
	held     command.Held
	revision uint64
	records  []command.Record // the sessions first, then the keys, then the settings of TLS and presentSpaces
	tokens   []command.Record // the settings of access control
}

func (s *State) presentLocks() (p presentLocks, err error) {
	v, err := s.view()
	if err != nil {
		return p, err
	}
	defer v.Close()
	var keys []string
	p.revision, p.held = v.Revision(), command.Held{Applied: v.Applied(), Keys: map[string]command.Record{}}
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
	if rec, err := v.Get(tlsSettingKey); err == nil {
		p.add(rec)
	} else if !errors.Is(err, command.ErrKeyNotFound) {
		return p, err
	}
	for _, space := range presentSpaces {
		if err := v.Scan(space, "", func(rec command.Record) bool { p.add(rec); return true }); err != nil {
			return p, err
		}
	}
	err = v.Scan(spaceTokens, "", func(rec command.Record) bool {
		p.tokens = append(p.tokens, outlastingView(rec))
		return true
	})
	return p, err
}

// outlastingView copies a record, to be kept longer than its view is open.
func outlastingView(rec command.Record) command.Record {
	rec.Key, rec.Session, rec.Value = strings.Clone(rec.Key), strings.Clone(rec.Session), append([]byte(nil), rec.Value...)
	return rec
}

// add keeps a record, whatever the archive has.
func (p *presentLocks) add(rec command.Record) command.Record {
	rec = outlastingView(rec)
	p.records = append(p.records, rec)
	return rec
}

// join writes an archive anew, with these sessions and locks instead of its own.
func (p *presentLocks) join(ctx context.Context, a *spooled, out io.Writer) error {
	info := ArchiveInfo{Format: a.info.Format, Cluster: a.info.Cluster, Datacenter: a.info.Datacenter, Revision: a.info.Revision, Wall: a.info.Wall}
	if len(p.records) > 0 {
		info.Revision = max(info.Revision, p.revision) + 1
	}
	present := func(fn func(position, *command.Record) error) error {
		for k := range p.records {
			if err := fn(position{info.Revision, uint32(k)}, &p.records[k]); err != nil {
				return err
			}
		}
		return nil
	}
	all := func(fn func(position, *command.Record) error) error {
		if _, err := a.file.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if _, err := readArchive(contextReader{ctx, a.file}, archiveTaker{
			begin: func(*ArchiveInfo) error { return nil },
			record: func(at position, rec *command.Record) error {
				if _, held := p.held.Keys[rec.Key]; held || !replacedByRestore(rec.Key) {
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
	t, uncounted := archiveTally{info: info}, all
	if kept := &a.kept; len(p.held.Keys) == 0 {
		t.size, t.info.Keys, t.info.Bytes, t.info.Settings = kept.size, kept.info.Keys, kept.info.Bytes, kept.info.Settings
		uncounted = present
	}
	if err := uncounted(t.add); err != nil {
		return err
	}
	return (&archiver{}).writeCounted(t, a.meta, out, all)
}
