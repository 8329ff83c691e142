package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
)

// maxRegained limits the list of revocations that a restore reverts.
const maxRegained = 100

// Spool copies an upload to a temporary file, which lasts until release is called.
func (s *Service) Spool(upload io.Reader) (file *io.SectionReader, release func(), err error) {
	scratch, err := s.state.Scratch()
	if err != nil {
		return nil, nil, err
	}
	tmp, err := scratch.Create()
	if err != nil {
		return nil, nil, err
	}
	if _, err := io.Copy(tmp, upload); err != nil {
		tmp.Close()
		return nil, nil, err
	}
	return tmp.Reader(), tmp.Close, nil
}

// SnapshotEffects returns the effects of a full restore into this cluster, which has the given ACL mode.
func (s *Service) SnapshotEffects(ctx context.Context, file io.Reader, mode command.ACLMode) (command.Plan, error) {
	source, err := ReadSource(file)
	if err != nil {
		return command.Plan{}, err
	}
	lost := s.state.HasLost(&source.Info)
	plan := s.examine(ctx, source, func(r *restoration) error {
		if lost || source.Cluster != r.view.Cluster().ID {
			r.plan.Notes = append(r.plan.Notes, "the source is another cluster or a lost timeline, so after the restore, "+command.LocksStayPaused)
		}
		return cmp.Or(r.replacedKeys(mode, source.ACLMode), r.mirrors(lost), r.access(mode, s.now()), r.doubleHolders())
	})
	if !source.Settings.HasAny(command.SettingsOfSecrets) { // the cluster keeps its own tokens
		return plan, nil
	}
	journals, err := s.Journals(ctx)
	if err != nil {
		plan.Unchecked = err.Error()
	}
	for _, j := range journals {
		if j.Location == "" && j.Name != command.BackupJournal {
			plan.Unchecked = fmt.Sprintf("journal %s has not reported its token to this leader", j.Name)
		} else if j.Token != "" && !acl.MayWriteACLs(source.Settings, j.Token) {
			plan.Note(command.EffectWeakenBackup, "journals stop, because the restore deletes or restricts the token of their writer", j.Name)
		}
	}
	return plan, nil
}

// prefixEffects is like SnapshotEffects for the restore of a prefix.
func (s *Service) prefixEffects(ctx context.Context, source *Source, mode command.ACLMode) command.Plan {
	return s.examine(ctx, source, func(r *restoration) error {
		return cmp.Or(r.replacedKeys(mode, source.ACLMode.AtLeast(source.mode)), r.mirrors(false), r.leftBehind())
	})
}

// restoration compares a source with the state that it replaces.
type restoration struct {
	*Source
	view    command.View
	foreign bool
	plan    command.Plan
}

// examine never fails, because a cluster whose state is unreadable must remain restorable.
func (s *Service) examine(ctx context.Context, source *Source, find func(*restoration) error) command.Plan {
	var r restoration
	if _, err := s.Read(ctx, readConsistent, func(v command.View) error {
		r = restoration{Source: source, view: v, foreign: source.isForeignTo(v)}
		return find(&r)
	}); err != nil {
		r.plan.Unchecked = err.Error()
	}
	return r.plan
}

func (s *Source) isForeignTo(v command.View) bool {
	return s.Cluster != "" && command.ShortID(s.Cluster) != command.ShortID(v.Cluster().ID)
}

func (r *restoration) add(kind command.EffectKind, format string, args ...any) {
	r.plan.Add(command.Effect{Kind: kind, Summary: fmt.Sprintf(format, args...)})
}

// replacedKeys finds the effects of any restore. saved is an ACL mode that the restore does not bring along.
func (r *restoration) replacedKeys(mode, saved command.ACLMode) error {
	if len(r.keys) > 0 {
		r.plan.Add(ModeEffects(saved, mode)...)
	}
	current, _, err := r.view.TreeSize(r.prefix)
	if err != nil {
		return err
	}
	slices.Sort(r.keys)
	if r.foreign && current > 0 {
		r.add(command.EffectMismatch, "the data is from cluster %s, and replaces keys of cluster %s",
			command.ShortID(r.Cluster), command.ShortID(r.view.Cluster().ID))
		if err := r.unmirroredKeys(); err != nil {
			return err
		}
	}
	kept := false
	err = r.view.ScanKeys(r.prefix, "", func(key string, _ uint64) bool { kept = r.has(key); return !kept })
	if err == nil && current > 0 && !kept {
		r.plan.Add(command.Effect{
			Kind: command.EffectMassDelete, Count: int(current),
			Summary: fmt.Sprintf("the source has none of the keys under %q, so all of them are deleted", cmp.Or(r.prefix, "/")),
		})
	}
	return err
}

// has reports whether the source has key. Its hashes must be sorted.
func (r *restoration) has(key string) bool {
	_, found := slices.BinarySearch(r.keys, maphash.String(keySeed, key))
	return found
}

// unmirroredKeys finds the deleted keys that the source's mirrors did not cover.
func (r *restoration) unmirroredKeys() error {
	if !slices.ContainsFunc(r.Mirrored, func(m mirrorscope.MirroredScope) bool { return m.Overlaps(command.Scope{Prefix: r.prefix}) }) {
		return nil
	}
	return r.view.ScanKeys(r.prefix, "", func(key string, _ uint64) bool {
		if r.has(key) || slices.ContainsFunc(r.Mirrored, func(m mirrorscope.MirroredScope) bool { return !m.Copy.Unfinished && m.Contains(key) }) {
			return true
		}
		r.add(command.EffectMassDelete, "the source was saved from a partial mirror, so keys that it may never have received are deleted")
		return false
	})
}

// ModeEffects returns the effect of writing keys that were saved in one ACL mode to a cluster in another.
func ModeEffects(saved, current command.ACLMode) []command.Effect {
	if !saved.Enforces() || !current.Valid() || saved.Compare(current) <= 0 {
		return nil
	}
	return []command.Effect{{
		Kind:    command.EffectExpose,
		Summary: fmt.Sprintf("the keys were saved in the ACL mode %s, but this cluster's mode is %s, so they need no token", saved, current),
	}}
}

// mirrors compares the mirrors of both sides. The loss of a timeline may have undone a mirror's switchover.
func (r *restoration) mirrors(lostTimeline bool) error {
	current, err := mirrorscope.ReadMirroredScopes(r.view)
	for _, m := range r.Mirrored {
		kept := slices.ContainsFunc(current, func(o mirrorscope.MirroredScope) bool {
			return o.Prefix == m.Prefix && slices.Equal(o.Except, m.Except)
		})
		if !kept && m.Copy.Ephemeral && m.Overlaps(command.Scope{Prefix: r.prefix}) {
			r.plan.Note(command.EffectLifetime, "mirrored keys that may end with a session or lease at their source become permanent", m.Prefix)
		}
	}
	for _, m := range current {
		if lostTimeline && !slices.ContainsFunc(r.Mirrored, func(o mirrorscope.MirroredScope) bool { return o.Prefix == m.Prefix }) {
			r.plan.Note(command.EffectOverwrite,
				"mirrors that the lost timeline lacks overwrite the restored keys, unless you run holdfast copy mirrors release first", m.Prefix)
		}
	}
	return err
}

// leftBehind finds what a prefix of another cluster does not bring along: its fencing tokens and its required journals.
func (r *restoration) leftBehind() error {
	if !r.foreign {
		return nil
	}
	mayBringLocks := len(r.keys) > 0 && (r.everLocked || len(r.Held()) > 0 || r.Locks.Pause.Unknown)
	if mayBringLocks && r.view.Revision() < r.Reached() {
		r.add(command.EffectBreakLock, "this cluster repeats the fencing tokens of the source's locks, unless you run holdfast operator advance-revision --after-rev %d first",
			r.Reached())
	}
	required, _, err := command.ReadJournalRequirements(r.view)
	for _, prefix := range r.Locks.Required {
		if !r.Covers("") && !slices.ContainsFunc(required, func(q command.JournalRequirement) bool { return strings.HasPrefix(prefix, q.Prefix) }) {
			r.plan.Note(command.EffectWeakenBackup, "writes wait for a backup or journal at the source, but not here", prefix)
		}
	}
	return err
}

// doubleHolders finds the locks that both clusters have granted. A pause does not take them back.
func (r *restoration) doubleHolders() error {
	if !r.foreign {
		return nil
	}
	for _, key := range r.Held() {
		now, err := r.view.Get(key)
		if err != nil && !errors.Is(err, command.ErrKeyNotFound) {
			return err
		}
		if now.Session != "" || errors.Is(command.CheckSemaphoreIdle(r.view, key), command.ErrKeyLocked) {
			r.plan.Note(command.EffectBreakLock, "locks are held both in the source and in this cluster, so they may have two holders", key)
		}
	}
	return nil
}

// access finds the ways in which a full restore leaves keys less protected.
func (r *restoration) access(mode command.ACLMode, now time.Time) error {
	current, err := settingsOf(r.view)
	if err != nil {
		return err
	}
	if r.requiresTLS && current[command.SettingTLS] != command.TLSRequired {
		r.add(command.EffectExpose, "the source required TLS between nodes, but this cluster does not, so a host without a certificate can join it and get all keys")
	}
	// A restore raises the mode of a cluster that has no tokens, and the mode allow if the file states a stricter one.
	staysAllow := mode == command.ACLAllow && r.mode == ""
	staysOff := mode == command.ACLOff && r.mode != command.ACLOff && current.HasAny(command.SettingsOfSecrets)
	if (staysAllow || staysOff) && len(acl.ValidTokens(r.Settings, now)) > 0 {
		r.add(command.EffectExpose, "the source had ACLs, but this cluster stays in the ACL mode %s, so the restored keys need no token", mode)
	}
	if !r.foreign || current.SharesToken(r.Settings) {
		r.plan.Add(revocationEffects(r.regained(current, now))...)
	}
	return nil
}

// revocationEffects returns one effect for each revocation that a restore reverts, because the user must repeat them all.
func revocationEffects(revocations []string) (effects []command.Effect) {
	for _, text := range revocations {
		effects = append(effects, command.Effect{Kind: command.EffectExpose, Summary: text + " after the restored point in time, and the restore reverts that"})
	}
	return effects
}

func settingsOf(v command.View) (SettingValues, error) {
	all := SettingValues{}
	return all, v.Settings("", "", func(s command.Setting) bool {
		if len(s.Value) > 0 {
			all[strings.Clone(s.Name)] = string(s.Value)
		}
		return true
	})
}

// regained describes the access that the source grants and the current settings do not.
func (s *Source) regained(current SettingValues, now time.Time) []string {
	if !s.Settings.HasAny(command.SettingsOfSecrets) && !s.Settings.HasAny(command.SettingsOfLogins) {
		return nil
	}
	restored := maps.Clone(s.Settings)
	restored[command.SettingACLMode] = current[command.SettingACLMode] // a restore keeps it
	return acl.Regained(restored, current, now)
}
