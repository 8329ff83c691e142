package http

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	nethttp "net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/feature/backup/undo"
)

// Backups provides journals, the built-in backup and access to past states. Package backup
// documents the methods. Their results are not filtered by the ACL guard.
type Backups interface {
	JournalChanges(ctx context.Context, after command.PointInTime) ([]byte, error)
	JournalBase(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error
	AckJournal(ctx context.Context, name string, ack command.JournalAck) (wanted uint64, err error)
	AwaitJournals(ctx context.Context, names []string, need int, revision uint64, wait time.Duration) (have []string)
	Journals(ctx context.Context) ([]command.Journal, error)

	Backup(ctx context.Context) (command.Backup, error)
	CheckSettings(context.Context, *command.BackupSettings) error
	ReviewSettings(context.Context, *command.BackupSettings) (warnings []string, err error)
	AcknowledgeLosses(ctx context.Context, name string) ([]command.Loss, error)
	PrepareMove(ctx context.Context, next string) error
	ForgetCoverage(ctx context.Context, name string) error

	FindInHistory(revision uint64, at time.Time) (command.Found, error)
	SnapshotEffects(ctx context.Context, snapshotFile io.Reader, mode command.ACLMode) (command.Plan, error)
	Spool(upload io.Reader) (file *io.SectionReader, release func(), err error)
	PastOfSnapshot(ctx context.Context, snapshotFile io.Reader, prefix string, mode command.ACLMode, review func(effects command.Plan, ancestor bool) error, plan *command.UndoPlan) undo.Past
}

// journalPosition parses the after parameter.
func (x *Exchange) journalPosition() (command.PointInTime, error) {
	var after command.PointInTime
	if _, err := fmt.Sscan(strings.ReplaceAll(x.Query.Get(ParamAfter), "-", " "), &after.Cluster, &after.Epoch, &after.Revision, &after.Lineage); err != nil || after.Revision == 0 {
		return after, BadRequest("Invalid after: must have the form CLUSTER-EPOCH-REVISION-LINEAGE").Advise("this endpoint is meant for the holdfast backup journal command")
	}
	return after, nil
}

// getJournalChanges serves GET /v1/journal/changes?after=CLUSTER-EPOCH-REVISION-LINEAGE.
func (s *Server) getJournalChanges(x *Exchange) error {
	after, err := x.journalPosition()
	if err != nil {
		return err
	}
	page, err := s.cfg.Backups.JournalChanges(x.Context(), after)
	// The call may have blocked, so check the token again.
	if err == nil {
		err = x.Reauthorize()
	}
	if err != nil {
		return err
	}
	x.more, x.gathered = [][]byte{page}, int64(len(page))
	x.IndexHeader(after.Revision)
	return x.reply(nethttp.StatusOK, []string{"application/octet-stream"})
}

// getJournalBase serves GET /v1/journal/base. The body is a snapshot file, and the X-Holdfast-Base
// header describes its point in time.
func (s *Server) getJournalBase(x *Exchange) error {
	var err error
	want := command.BaseRequest{Earliest: x.Query.Get(ParamRev) == "earliest"}
	switch {
	case x.Query.Has(ParamAfter) && !want.Earliest:
		err = BadRequest("Invalid after: it requires rev=earliest").Advise("remove one of the two parameters")
	case x.Query.Has(ParamAfter):
		want.After, err = x.journalPosition()
	case !want.Earliest:
		want.Revision, err = x.Query.PositiveNumber(ParamRev)
	}
	if err == nil {
		err = s.cfg.Backups.JournalBase(x.Context(), want, func(base command.Base) io.Writer {
			text, _ := json.Marshal(base)
			h := x.Writer.Header()
			h["Content-Type"], h["X-Holdfast-Base"] = kindGzip, []string{string(text)}
			x.beginStream()
			return streamWriter{x}
		})
	}
	if err != nil && x.Writer.Written() {
		// Closing the connection is the only way to signal that the body is incomplete.
		panic(nethttp.ErrAbortHandler)
	}
	return err
}

func (s *Server) getJournals(x *Exchange) error {
	journals, err := s.cfg.Backups.Journals(x.Context())
	return x.ReplyOrFail(x.visibleJournals(journals), err)
}

// namedJournal returns the journal name in the path. It rejects the name that is reserved for the
// built-in backup.
func (x *Exchange) namedJournal() (string, error) {
	name := x.PathArg()
	if name == command.BackupJournal {
		return "", BadRequest(`The journal name "backup" is reserved for the cluster's own backup`).Advise("manage the backup with holdfast backup, or choose another name")
	}
	return name, command.CheckJournalName(name)
}

func (s *Server) ackJournal(x *Exchange) error {
	var (
		ack      command.JournalAck
		response struct{ Wanted uint64 }
	)
	name, err := x.namedJournal()
	if err == nil {
		err = x.DecodeSetting("Acknowledgement", Decode, &ack)
	}
	ack.Token = ""
	if who := x.Identity(); who != nil && who.Token != nil && who.AuthMethod == "" && who.Accessor != acl.Anonymous {
		ack.Token = who.Accessor
	}
	if err == nil {
		response.Wanted, err = s.cfg.Backups.AckJournal(x.Context(), name, ack)
	}
	return x.ReplyOrFail(response, err)
}

func (s *Server) forgetJournal(x *Exchange) error {
	name, err := x.namedJournal()
	if err == nil {
		err = x.KnowsJournals([]string{name})
	}
	if err != nil {
		return err
	}
	return s.removeJournal(x, name, command.SettingsOfJournals+name)
}

// removeJournal clears the cluster setting that registers a journal. It first discards the record
// of which revisions the journal could restore. Otherwise a later journal with the same name would
// report those revisions as lost.
func (s *Server) removeJournal(x *Exchange, name, setting string) error {
	revision, err := x.CheckSettingCAS(setting)
	if err != nil {
		return err
	}
	if err := x.checkNotRequired(name); err != nil {
		return err
	}
	if err := x.Review(func(p *command.Plan) error { return x.removalEffects(p, name) }); err != nil {
		return err
	}
	if err := s.cfg.Backups.ForgetCoverage(x.Context(), name); err != nil {
		return err
	}
	x.LogAction("removing a journal; its files are kept", "journal", name)
	return x.PutSetting(setting, nil, revision)
}

// removalEffects finds the effects of stopping the backup, or of forgetting a journal that is still written.
func (x *Exchange) removalEffects(p *command.Plan, name string) error {
	if name == command.BackupJournal {
		_, err := x.s.unguarded.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
			value, _, err := v.Setting(command.SettingBackup)
			if len(value) > 0 {
				p.Add(command.Effect{Kind: command.EffectWeakenBackup, Summary: "later changes are not backed up"})
			}
			return err
		})
		return err
	}
	journals, err := x.s.cfg.Backups.Journals(x.Context())
	if err != nil {
		p.Unchecked = err.Error()
	}
	if slices.ContainsFunc(journals, func(j command.Journal) bool { return j.Name == name && j.State == "level" }) {
		p.Note(command.EffectWeakenBackup, "the cluster stops tracking a journal that is in sync", name)
	}
	return nil
}

func (x *Exchange) KnowsJournals(names []string) error {
	knows := func(v command.View) error { return command.KnowsJournals(v, names) }
	_, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadStale}, knows)
	// A new journal may not have reached this replica yet.
	if err != nil {
		_, err = x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, knows)
	}
	return err
}

func (s *Server) getBackup(x *Exchange) error {
	backup, err := s.cfg.Backups.Backup(x.Context())
	return x.ReplyOrFail(x.visibleBackup(backup), err)
}

func (s *Server) putBackup(x *Exchange) error {
	strict, err := x.Query.Boolean(ParamStrict)
	if err != nil {
		return err
	}
	var settings command.BackupSettings
	if err := x.DecodeSetting("Backup", DecodeStrictly, &settings); err != nil {
		return err
	}
	revision, err := x.CheckSettingCAS(command.SettingBackup)
	if err != nil {
		return err
	}
	var accepted command.EffectKinds
	if settings.Override {
		accepted = accepted.With(command.EffectWeakenBackup)
	}
	overridden, err := x.checkBackupSettings(&settings)
	if err != nil {
		return BadRequest("invalid backup settings: " + err.Error()).Advise("see holdfast backup set --help for the settings")
	}
	warnings, err := s.cfg.Backups.ReviewSettings(x.Context(), &settings)
	switch warning := strings.Join(warnings, "; "); {
	case strict && err != nil:
		return err
	case strict && warning != "":
		return Unconfirmed(warning)
	case warning != "":
		x.Log().Warn("the backup settings may be a mistake", "because", warning)
	}
	if err := x.Review(func(p *command.Plan) error {
		p.Add(overridden...)
		for _, text := range warnings {
			p.Add(command.Effect{Kind: command.EffectWeakenBackup, Summary: text})
		}
		return nil
	}, accepted...); err != nil {
		return err
	}
	if err := s.cfg.Backups.PrepareMove(x.Context(), settings.To); err != nil {
		return err
	}
	value, _ := json.Marshal(settings)
	x.LogAction("changing the backup settings", "to", settings.To, "keep", settings.Keep, "recipients", len(settings.Recipients), "override", settings.Override)
	return x.PutSetting(command.SettingBackup, value, revision)
}

// checkBackupSettings validates the settings. For a request that knows of effects, a conflict that Override would
// resolve is a required effect instead of an error.
func (x *Exchange) checkBackupSettings(settings *command.BackupSettings) ([]command.Effect, error) {
	conflict := x.s.cfg.Backups.CheckSettings(x.Context(), settings)
	if _, asked, _ := x.allowedEffects(); conflict == nil || !asked && x.effects != onlyChecked {
		return nil, conflict
	}
	settings.Override = true
	reason := cmp.Or(errors.Unwrap(conflict), conflict) // without its remedy
	return []command.Effect{{Kind: command.EffectWeakenBackup, Summary: reason.Error(), Required: true}}, x.s.cfg.Backups.CheckSettings(x.Context(), settings)
}

func (s *Server) deleteBackup(x *Exchange) error {
	return s.removeJournal(x, command.BackupJournal, command.SettingBackup)
}

// acknowledgeLosses serves DELETE /v1/backup/losses/NAME. It clears the alert about revisions that
// can no longer be restored from the named source, which is a journal, the backup or history.
// Without a name, it applies to all sources.
func (s *Server) acknowledgeLosses(x *Exchange) error {
	losses, err := s.cfg.Backups.AcknowledgeLosses(x.Context(), x.PathArg())
	losses = x.visibleLosses(losses)
	for i := range losses {
		x.NoteChange("unacknowledged loss of coverage", losses[i].Describe(), nil)
		x.LogAction("acknowledged a loss of coverage", "lost", losses[i].Describe())
	}
	return x.ReplyOrFail(losses, err)
}
