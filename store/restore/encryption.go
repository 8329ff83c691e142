package restore

import (
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/backupcoverage"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A rebuilt cluster does not continue the old one's backup. It remembers whether that was encrypted, so
// that its own is not started in plain text by mistake.

const (
	backupKey         = schema.SpaceSettings + command.SettingBackup
	backupCoverageKey = schema.SpaceSettings + command.SettingsOfCoverage + command.BackupJournal
)

// backupRecipients returns the recipients in the value of command.SettingBackup.
func backupRecipients(setting []byte) []string {
	var s command.BackupSettings
	_ = json.Unmarshal(setting, &s) // the value is empty if the backup is off
	return s.Recipients
}

func wasEncryptedRecord() command.Record {
	return command.Record{Key: backupCoverageKey, Value: bytesutil.MustJSON(backupcoverage.CoverageRecord{WasEncrypted: true}), CreateRevision: 1}
}

// addWasEncrypted adds wasEncryptedRecord, unless the cluster has had a backup of its own.
func (p *preservedState) addWasEncrypted() {
	if !slices.ContainsFunc(p.records, func(rec command.Record) bool { return rec.Key == backupCoverageKey }) {
		p.add(wasEncryptedRecord())
	}
}
