package command

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc64"
	"slices"
	"strings"
	"time"
)

// A promotion or a rollback may lose changes of the records that control access and backups. A Witness describes its
// versions of them, and the leader lists those that differ until an operator acknowledges the list. The
// leader changes the records only for a trusted witness. See also KeptPolicies.

// SettingLostSecurity names the setting that holds LostSecurity.
const SettingLostSecurity = SettingsOfSites + "lost-security"

// LostSecurityRemedy says how to empty LostSecurity.
const LostSecurityRemedy = "list them with holdfast operator lost-security, repeat the changes, and then run that command with --acknowledge"

// RecordsPerReport limits the size of WitnessedRecords and of LostSecurity.
const RecordsPerReport = 500

// IsSecurityRecord reports whether a witness reports the setting with the given name.
func IsSecurityRecord(name string) bool {
	return len(name) <= MaxSettingName && RulesOfSetting(name).Loss.Noun != ""
}

// scanSecurityRecords calls fn in order for the records whose names follow after, until it returns false.
func scanSecurityRecords(v SettingsReader, after string, fn func(Setting) bool) error {
	more := true
	for _, kind := range WitnessedSettings() {
		from := ""
		if strings.HasPrefix(after, kind.Name) {
			from = after
		} else if after > kind.Name {
			continue
		}
		if err := v.Settings(kind.Name, from, func(s Setting) bool {
			s.Name = strings.Clone(s.Name)
			more = fn(s)
			return more
		}); err != nil || !more {
			return err
		}
	}
	return nil
}

// RecordVersion identifies the value of a setting. Digest is 0 if the setting is empty or does not exist.
type RecordVersion struct{ Digest, Revision uint64 }

// Version returns the version of s.
func (s Setting) Version() RecordVersion {
	return RecordVersion{crc64.Checksum(s.Value, crc64.MakeTable(crc64.ECMA)), s.ModifyRevision}
}

// WitnessedRecords holds a witness's versions of some security records, by the names of their settings.
type WitnessedRecords struct {
	Versions map[string]RecordVersion
	// Values holds the site policies, lockouts and requirements among them that may have been changed in the lost writes.
	Values map[string][]byte `json:",omitempty"`
	// The witness has no other records whose names follow After, up to and including Through.
	After, Through string `json:",omitempty"`
	// Incomplete is set if corruption hides records, or their deletion, from the witness.
	Incomplete bool `json:",omitempty"`
}

// AddValue adds a setting to Values, if it is of a kind that belongs there.
func (w *WitnessedRecords) AddValue(name string, value []byte) {
	if len(value) > 0 && RulesOfSetting(name).Loss.WithValue {
		if w.Values == nil {
			w.Values = map[string][]byte{}
		}
		w.Values[name] = slices.Clone(value)
	}
}

// ReportRecords calls report with w and each element of all.
func (w Witness) ReportRecords(ctx context.Context, all []WitnessedRecords, report func(context.Context, Witness) error) error {
	for _, records := range all {
		w.Records = &records
		if err := w.Send(ctx, report); err != nil {
			return err
		}
	}
	return nil
}

// reportAllRecords reports the security records of the named member, if it has revisions after common.
func reportAllRecords(ctx context.Context, open func() (View, error), name string, common uint64, report func(context.Context, Witness) error) error {
	v, err := open()
	if err != nil {
		return err
	}
	w := Witness{Name: name, Epoch: v.Cluster().Epoch, Revision: v.Revision(), Trusted: true, Common: common}
	all, err := readWitnessedRecords(v, common)
	if v.Close(); err != nil && !errors.Is(err, ErrCorrupt) || w.Revision <= common {
		return err
	}
	w.Trusted = err == nil // the leader must not delete a token that is only unreadable
	return cmp.Or(w.ReportRecords(ctx, all, report), err)
}

// readWitnessedRecords returns all security records of a member, divided into reports. With an error,
// it returns those before the first that it cannot read.
func readWitnessedRecords(v SettingsReader, common uint64) (all []WitnessedRecords, err error) {
	next := WitnessedRecords{Versions: map[string]RecordVersion{}}
	err = scanSecurityRecords(v, "", func(s Setting) bool {
		if s.ModifyRevision > common {
			next.AddValue(s.Name, s.Value)
		}
		if next.Versions[s.Name], next.Through = s.Version(), s.Name; len(next.Versions) == RecordsPerReport {
			all, next = append(all, next), WitnessedRecords{Versions: map[string]RecordVersion{}, After: s.Name}
		}
		return true
	})
	if next.Incomplete = err != nil; !next.Incomplete {
		next.Through = "~" // follows all WitnessedSettings
	}
	return append(all, next), err
}

// LostIn returns the records in which v may lack a change that the witness had at the given revision.
func (w WitnessedRecords) LostIn(v View, revision uint64) (lost []LostRecord, err error) {
	for name, theirs := range w.Versions {
		if !IsSecurityRecord(name) {
			continue
		}
		ours := Setting{Name: name}
		// An exact match can only be the first setting with the name as its prefix.
		if err := v.Settings(name, "", func(s Setting) bool {
			if s.Name == name {
				ours.Value, ours.CreateRevision, ours.ModifyRevision = slices.Clone(s.Value), s.CreateRevision, s.ModifyRevision
			}
			return false
		}); err != nil {
			return nil, err
		}
		if lacksChange(v, ours, theirs, revision) {
			lost = append(lost, w.withRequirements(lostRecord(ours)))
		}
	}
	err = scanSecurityRecords(v, w.After, func(s Setting) bool {
		if _, listed := w.Versions[s.Name]; !listed && s.Name <= w.Through && lacksChange(v, s, RecordVersion{}, revision) {
			lost = append(lost, lostRecord(s))
		}
		return s.Name < w.Through
	})
	slices.SortFunc(lost, func(a, b LostRecord) int { return cmp.Compare(a.Description, b.Description) })
	return lost, err
}

// withRequirements adds the witness's requirements to the description of their record, because the cluster cannot show them.
func (w WitnessedRecords) withRequirements(r LostRecord) LostRecord {
	var all []JournalRequirement
	if r.Setting == SettingRequiredJournals && json.Unmarshal(w.Values[r.Setting], &all) == nil {
		var texts []string
		for _, q := range all {
			texts = append(texts, fmt.Sprintf("%q --journaled %q", q.Prefix, q.Journaled))
		}
		r.Description += fmt.Sprintf(" (%.1000s)", cmp.Or(strings.Join(texts, "; "), "none"))
	}
	return r
}

// lacksChange tells a lost change from one that was made after the witness's revision. In doubt, it returns true.
func lacksChange(v View, ours Setting, theirs RecordVersion, revision uint64) bool {
	switch {
	case ours.Version().Digest == theirs.Digest:
		return false
	case len(ours.Value) == 0:
		return RulesOfSetting(ours.Name).Loss.Restricts
	case theirs.Digest == 0:
		return ours.CreateRevision <= revision
	}
	// An edge does not know the revision of its site's policy.
	return ours.ModifyRevision <= revision || v.Given(theirs.Revision) != nil || strings.HasPrefix(ours.Name, SettingsOfSitePolicies)
}

// LostRecord is a security record of which the cluster may have lost a change.
type LostRecord struct {
	// Setting is left out of responses, because that of a token contains the hash of its secret.
	Setting string `json:",omitempty"`
	// Description is the kind and the name of the record, such as "lockout shop-1".
	Description string
}

// UnknownRecords stands for the records that the named witness cannot read. Its setting is the list itself,
// so that it stays until the list is acknowledged.
func UnknownRecords(witness string) LostRecord {
	return LostRecord{SettingLostSecurity, fmt.Sprintf("unknown records (this list is incomplete, because %.128s was corrupt)", witness)}
}

func lostRecord(s Setting) LostRecord {
	kind := RulesOfSetting(s.Name).Loss
	var record struct{ Accessor, Name string }
	if s.Name == SettingAnonymousToken {
		record.Name = "anonymous"
	} else if !kind.Restricts {
		_ = json.Unmarshal(s.Value, &record) // the name of the setting is the fallback
	}
	return LostRecord{s.Name, strings.TrimSpace(kind.Noun + " " + cmp.Or(record.Accessor, record.Name, s.Name[len(kind.Prefix):]))}
}

// LostSecurity lists the lost changes that no operator has acknowledged.
type LostSecurity struct {
	Records []LostRecord
	// Removed holds, by setting, the IDs of the nodes that the lost lockouts had removed according to any
	// witness. It is left out of responses.
	Removed map[string][]string `json:",omitempty"`
	// RemovedAt holds the time of the lockout for each of those IDs. It is left out of responses too.
	RemovedAt map[string]time.Time `json:",omitempty"`
	// WriteLimited names the sites that can change more keys once the list is acknowledged. It is not stored.
	WriteLimited []string `json:",omitempty"`
	// KeyLimited holds the result of NarrowedSites. It is set only in responses.
	KeyLimited []string `json:",omitempty"`
	// Truncated is set if further records are only in the leader's log.
	Truncated bool `json:",omitempty"`
	// Index identifies the list, for check-and-set.
	Index uint64
}

// ReadLostSecurity returns the list, without the ACL records that have been deleted since, and the
// lockouts that have been repeated.
func ReadLostSecurity(v View) (lost LostSecurity, err error) {
	lost, at, err := readJSON[LostSecurity](v, SettingLostSecurity)
	lost.Index = at
	lockouts, lockoutsErr := Lockouts(v)
	lost.Records = slices.DeleteFunc(lost.Records, func(r LostRecord) bool {
		value, _, err := v.Setting(r.Setting)
		return err == nil && len(value) == 0 && !RulesOfSetting(r.Setting).Loss.Restricts || isRepeated(r.Setting, lost.Removed[r.Setting], lockouts)
	})
	return lost, cmp.Or(err, lockoutsErr)
}

// isRepeated reports whether each node that the lost lockout in a setting had removed is locked out again, by
// a lockout of the same name or by one of its ID.
func isRepeated(setting string, removed []string, lockouts []Lockout) bool {
	for _, id := range removed {
		if !slices.ContainsFunc(lockouts, func(l Lockout) bool {
			return slices.Contains(l.Removed, id) && (l.Node == id || LockoutSetting(l.Name()) == setting)
		}) {
			return false
		}
	}
	return len(removed) > 0
}
