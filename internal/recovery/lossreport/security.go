package lossreport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// RecordsPerReport limits the size of command.WitnessedRecords and of command.LostSecurity.
const RecordsPerReport = 500

// reportAllRecords reports the security records of the named member, if it has revisions after common.
func reportAllRecords(
	ctx context.Context, open func() (command.View, error), name string, common uint64, report func(context.Context, command.Witness) error,
) error {
	v, err := open()
	if err != nil {
		return err
	}
	w := command.Witness{Name: name, Epoch: v.Cluster().Epoch, Revision: v.Revision(), Trusted: true, Common: common}
	all, err := readWitnessedRecords(v, common)
	v.Close()
	if (err != nil && !errors.Is(err, command.ErrCorrupt)) || w.Revision <= common {
		return err
	}
	w.Trusted = err == nil // the leader must not delete a token that is only unreadable
	return cmp.Or(w.ReportRecords(ctx, all, report), err)
}

// readWitnessedRecords returns all security records of a member, divided into reports. With an error,
// it returns those before the first that it cannot read.
func readWitnessedRecords(v command.SettingsReader, common uint64) (all []command.WitnessedRecords, err error) {
	next := command.WitnessedRecords{Versions: map[string]command.RecordVersion{}}
	err = command.ScanSecurityRecords(v, "", func(s command.Setting) bool {
		if s.ModifyRevision > common {
			next.AddValue(s.Name, s.Value)
		}
		next.Versions[s.Name], next.Through = s.Version(), s.Name
		if len(next.Versions) == RecordsPerReport {
			all, next = append(all, next), command.WitnessedRecords{Versions: map[string]command.RecordVersion{}, After: s.Name}
		}
		return true
	})
	next.Incomplete = err != nil
	if !next.Incomplete {
		next.Through = "~" // follows all command.WitnessedSettings
	}
	return append(all, next), err
}

// UnknownRecords stands for the records that the named witness cannot read. Its setting is the list itself,
// so that it stays until the list is acknowledged.
func UnknownRecords(witness string) command.LostRecord {
	return command.LostRecord{
		Setting:     command.SettingLostSecurity,
		Description: fmt.Sprintf("unknown records (this list is incomplete, because %.128s was corrupt)", witness),
	}
}

// ReadLostSecurity returns the list, without the ACL records that have been deleted since, and the
// lockouts that have been repeated.
func ReadLostSecurity(v command.View) (lost command.LostSecurity, err error) {
	lost, at, err := command.ReadJSONSetting[command.LostSecurity](v, command.SettingLostSecurity)
	lost.Index = at
	lockouts, lockoutsErr := command.Lockouts(v)
	lost.Records = slices.DeleteFunc(lost.Records, func(r command.LostRecord) bool {
		value, _, err := v.Setting(r.Setting)
		return (err == nil && len(value) == 0 && !command.RulesOfSetting(r.Setting).Loss.Restricts) || isRepeated(r.Setting, lost.Removed[r.Setting], lockouts)
	})
	return lost, cmp.Or(err, lockoutsErr)
}

// isRepeated reports whether each node that the lost lockout in a setting had removed is locked out again, by
// a lockout of the same name or by one of its ID.
func isRepeated(setting string, removed []string, lockouts []command.Lockout) bool {
	for _, id := range removed {
		if !slices.ContainsFunc(lockouts, func(l command.Lockout) bool {
			return slices.Contains(l.Removed, id) && (l.Node == id || command.LockoutSetting(l.Name()) == setting)
		}) {
			return false
		}
	}
	return len(removed) > 0
}
