package command

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc64"
	"slices"
	"strings"
	"time"
)

// A promotion or a disk revert may lose changes of the records that control access and backups. A Witness describes its
// versions of them, and the leader lists those that differ until an operator acknowledges the list. The
// leader changes the records only for a trusted witness. See also keptrules.KeptPolicies.

// LostSecurityRemedy says how to empty LostSecurity.
const LostSecurityRemedy = "list them with holdfast operator lost-security, repeat the changes, and then run that command with --acknowledge"

// IsSecurityRecord reports whether a witness reports the setting with the given name.
func IsSecurityRecord(name string) bool {
	return len(name) <= MaxSettingName && RulesOfSetting(name).Loss.Noun != ""
}

// ScanSecurityRecords calls fn in order for the records whose names follow after, until it returns false.
func ScanSecurityRecords(v SettingsReader, after string, fn func(Setting) bool) error {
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
	err = ScanSecurityRecords(v, w.After, func(s Setting) bool {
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
