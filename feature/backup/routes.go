package backup

import (
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/undo"
	"github.com/holdfast-db/holdfast/http"
)

// Backend is the part of Service that the routes use. Its results are not filtered by the ACL guard.
type Backend interface {
	JournalChanges(ctx context.Context, after command.PointInTime) ([]byte, error)
	JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error
	AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error)
	Journals(ctx context.Context) ([]command.Journal, error)

	Backup(ctx context.Context) (command.Backup, error)
	CheckSettings(context.Context, *command.BackupSettings) (conflicts []string, err error)
	ReviewSettings(context.Context, *command.BackupSettings) (warnings []string, err error)
	AcknowledgeLosses(ctx context.Context, name string) ([]command.Loss, error)
	PrepareMove(ctx context.Context, next string) error
	ForgetCoverage(ctx context.Context, name string) error

	FindInHistory(revision uint64, at time.Time) (command.Found, error)
	PastOfSnapshot(
		ctx context.Context, snapshotFile io.Reader, prefix string, mode command.ACLMode,
		review func(effects command.Plan, ancestor bool) error, plan *command.UndoPlan,
	) undo.Past
	ChangesOfBackup(ctx context.Context, revision uint64, at time.Time, prefix string, selected uint64, use func(command.Found, undo.Past) error) error
	SortChanges(ctx context.Context, log undo.Log) undo.Past
	MarkIfEphemeral(c *command.Change) error
	FindTime(ctx context.Context, at time.Time) (command.Found, error)
	KeyHistoryOfBackup(ctx context.Context, key string, from, through uint64, limit int) (changes []command.Change, bound uint64, err error)
}

type api struct {
	server  *http.Server
	backend Backend
}

var (
	paramsOfRestore = http.ParamsOfWaits | http.ParamSet(
		http.ParamIndex, http.ParamForce, http.ParamMaxSteps, http.ParamAuthor, http.ParamFirstRev, http.ParamLastRev,
	)
	paramsOfUndo = paramsOfRestore | http.ParamsOfSelection | http.ParamSet(http.ParamAt, http.ParamRev, http.ParamChange)
)

// AddRoutes serves the routes of journals, the backup, undo and restore. An edge needs no backend.
func AddRoutes(s *http.Server, backend Backend) {
	a := &api{s, backend}
	s.Handle("POST", "/v1/journaled/*prefix", a.postJournaled, http.RuleData, http.Options{Params: http.ParamSet(http.ParamIndex), Edge: true})

	// Reading a journal requires acl:write because, like a snapshot file, it contains all
	// data, including the tokens.
	s.Handle("GET", "/v1/journal/changes", a.getJournalChanges, http.RuleACLWrite, http.Options{Params: http.ParamSet(http.ParamAfter), Routine: true})
	s.Handle("GET", "/v1/journal/base", a.getJournalBase, http.RuleACLWrite, http.Options{Params: http.ParamSet(http.ParamRev, http.ParamAfter)})
	s.Handle("GET", "/v1/journals", a.getJournals, http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("PUT", "/v1/journal/state/*name", a.ackJournal, http.RuleACLWrite, http.Options{Routine: true})
	s.Handle("DELETE", "/v1/journal/state/*name", a.forgetJournal, http.RuleOperatorWrite, http.Options{
		Effects: http.AlwaysChecked,
		Action:  http.LoggedElsewhere,
	})

	s.Handle("GET", "/v1/backup", a.getBackup, http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("PUT", "/v1/backup", a.putBackup, http.RuleACLWrite, http.Options{
		Effects:    http.AlwaysChecked,
		Params:     http.ParamSet(http.ParamCAS),
		Idempotent: true,
		Action:     http.LoggedElsewhere,
	})
	s.Handle("DELETE", "/v1/backup", a.deleteBackup, http.RuleACLWrite, http.Options{
		Effects:    http.AlwaysChecked,
		Params:     http.ParamSet(http.ParamCAS),
		Idempotent: true,
		Action:     http.LoggedElsewhere,
	})
	s.Handle("PUT", "/v1/backup/required/*prefix", a.putJournalRequirement, http.RuleACLWrite, http.Options{
		Effects: http.AlwaysChecked, Params: http.ParamSet(http.ParamCAS), Action: http.LoggedElsewhere,
	})
	s.Handle("DELETE", "/v1/backup/required/*prefix", a.deleteJournalRequirement, http.RuleACLWrite, http.Options{
		Effects: http.AlwaysChecked,
		Action:  http.LoggedElsewhere,
	})
	s.Handle("DELETE", "/v1/backup/losses/*name", a.acknowledgeLosses, http.RuleOperatorWrite, http.Options{Action: http.LoggedElsewhere})

	s.Handle("GET", "/v1/revision", a.getRevision, http.RuleToken, http.Options{Params: http.ParamsOfConsistency | http.ParamSet(http.ParamAt, http.ParamIn)})
	s.Handle("GET", "/v1/undo/*prefix", a.undo, http.RuleData, http.Options{Params: paramsOfUndo | http.ParamsOfConsistency})
	s.Handle("PUT", "/v1/undo/*prefix", a.undo, http.RuleData, http.Options{
		Effects: http.AlwaysChecked, Params: paramsOfUndo, Tolerated: http.ParamsOfConsistency,
	})

	// A POST is only a preview, which is not logged.
	s.Handle("POST", "/v1/restore/*prefix", a.restorePrefix, http.RuleACLWrite, http.Options{Params: paramsOfRestore, Action: http.LoggedElsewhere})
	s.Handle("PUT", "/v1/restore/*prefix", a.restorePrefix, http.RuleACLWrite, http.Options{
		Effects: http.AlwaysChecked, Params: paramsOfRestore, Action: http.LoggedElsewhere,
	})
}
