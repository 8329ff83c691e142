package condition

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The kinds that concern the backup and the journals.
var (
	JournalFailing = declare(Kind{
		Code: "journal_failing", Severity: command.SeverityWarning, Area: "backups", Alert: "HoldfastJournalBehind", For: 10 * time.Minute, Private: true,
		Summary: "the backup or journal does not protect the latest changes",
		Remedy:  "repair its location or start its writer before compaction drops the missing changes; holdfast backup journals shows its progress",
	})
	RequiredJournalFailing = declare(Kind{
		Code: "required_journal_failing", Severity: command.SeverityCritical, Area: "backups",
		Alert: "HoldfastJournalBehind", For: 10 * time.Minute, Private: true,
		Summary: "a required backup or journal is not in sync, so writes may fail",
		Remedy:  "repair its location or start its writer; holdfast backup status lists the prefixes that require it",
	})
	RequiredJournalMissing = declare(Kind{
		Code: "required_journal_missing", Severity: command.SeverityCritical, Area: "backups", Private: true,
		Summary: "a required backup or journal does not exist, so writes under the prefix fail",
		Remedy:  command.MissingJournalRemedy,
	})
	JournalWriterOutdated = declare(Kind{
		Code: "journal_writer_outdated", Severity: command.SeverityWarning, Area: "backups",
		Summary: "the journal's writer runs an older release than the cluster",
		Remedy:  "upgrade that writer, and restore its files only with the new release",
	})
	BackupCheckFailed = declare(Kind{
		Code: "backup_check_failed", Severity: command.SeverityCritical, Area: "backups", Alert: "HoldfastBackupCheckFailed", Private: true,
		Summary: "the backup's trial restore has failed",
		Remedy:  "save a snapshot file now, and then repair the backup's files, or give its writer the missing disk space or key",
	})
	BackupNotChecked = declare(Kind{
		Code: "backup_not_checked", Severity: command.SeverityWarning, Area: "backups", Alert: "HoldfastBackupNotChecked", For: time.Hour,
		Summary:     "the backup's trial restore is overdue",
		Remedy:      "find the backup's writer with holdfast backup status, and read that node's log",
		ExplainedBy: []*Kind{JournalFailing, RequiredJournalFailing},
	})
	BackupKeyMissing = declare(Kind{
		Code: "backup_key_missing", Severity: command.SeverityWarning, Area: "backups",
		Summary:     command.LacksBackupKey,
		Remedy:      command.LacksBackupKeyRemedy,
		ExplainedBy: []*Kind{BackupCheckFailed},
	})
	BackupUnencrypted = declare(Kind{
		Code: "backup_unencrypted", Severity: command.SeverityWarning, Area: "backups",
		Summary: "the backup is only partly encrypted",
		Remedy:  command.UnencryptedRemedy,
	})
	BackupUnshared = declare(Kind{
		Code: "backup_unshared", Severity: command.SeverityCritical, Area: "backups",
		Summary: "the members do not share the backup's storage",
		Remedy:  command.SharedAccessRemedy,
	})
	BackupMoveUnrecorded = declare(Kind{
		Code: "backup_move_unrecorded", Severity: command.SeverityWarning, Area: "backups", Private: true,
		Summary: "an earlier location of the backup still appears to be current",
		Remedy:  command.UnrecordedMoveRemedy,
	})
	CoverageLost = declare(Kind{
		Code: "coverage_lost", Severity: command.SeverityCritical, Area: "backups", Alert: "HoldfastCoverageLost",
		Summary: "some points in time can no longer be restored",
		Remedy:  "find the cause and save a snapshot, then run holdfast backup acknowledge",
	})
	WritesUnrecovered = declare(Kind{
		Code: "writes_unrecovered", Severity: command.SeverityWarning, Area: "backups", Private: true,
		Summary: "the backup or journal has writes that the cluster lost in a disk revert or a site promotion",
		Remedy:  "run holdfast recover, and repeat the changes of settings, such as revocations, that it names; to give up the rest, run holdfast recover --dismiss",
	})
)
