package http_test

import (
	"context"
	"io"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/backup/undo"
)

// emptyBackup is a backup without contents, which treats every snapshot file as empty.
type emptyBackup struct{ backup.Backend }

func (emptyBackup) ReviewSettings(context.Context, *command.BackupSettings) ([]string, error) {
	return nil, nil
}
func (emptyBackup) CheckSettings(context.Context, *command.BackupSettings) ([]string, error) {
	return nil, nil
}
func (emptyBackup) PrepareMove(context.Context, string) error           { return nil }
func (emptyBackup) ForgetCoverage(context.Context, string) error        { return nil }
func (emptyBackup) Journals(context.Context) ([]command.Journal, error) { return nil, nil }
func (emptyBackup) Backup(context.Context) (command.Backup, error)      { return command.Backup{}, nil }

func (emptyBackup) AcknowledgeLosses(context.Context, string) ([]command.Loss, error) {
	return nil, nil
}

func (emptyBackup) AckJournal(context.Context, string, command.JournalAck) (uint64, error) {
	return 0, nil
}

func (emptyBackup) JournalBase(context.Context, command.BaseRequest, func(command.Base) io.Writer) error {
	return command.ErrCompacted
}

func (emptyBackup) PastOfSnapshot(context.Context, io.Reader, string, command.ACLMode, func(command.Plan, bool) error, *command.UndoPlan) undo.Past {
	return func(func(command.Change) error) error { return nil }
}
