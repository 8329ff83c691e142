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
func (x *exchange) journalPosition() (command.PointInTime, error) {
	var after command.PointInTime
	if _, err := fmt.Sscan(strings.ReplaceAll(x.q.get(paramAfter), "-", " "), &after.Cluster, &after.Epoch, &after.Revision, &after.Lineage); err != nil || after.Revision == 0 {
		return after, badRequest("Invalid after: must have the form CLUSTER-EPOCH-REVISION-LINEAGE").advise("this endpoint is meant for the holdfast backup journal command")
	}
	return after, nil
}

// getJournalChanges serves GET /v1/journal/changes?after=CLUSTER-EPOCH-REVISION-LINEAGE.
func (s *Server) getJournalChanges(x *exchange) error {
	after, err := x.journalPosition()
	if err != nil {
		return err
	}
	page, err := s.cfg.Backups.JournalChanges(x.r.Context(), after)
	// The call may have blocked, so check the token again.
	if err == nil {
		err = x.reauthorize()
	}
	if err != nil {
		return err
	}
	x.more, x.gathered = [][]byte{page}, int64(len(page))
	x.indexHeader(after.Revision)
	return x.reply(nethttp.StatusOK, []string{"application/octet-stream"})
}

// getJournalBase serves GET /v1/journal/base. The body is a snapshot file, and the X-Holdfast-Base
// header describes its point in time.
func (s *Server) getJournalBase(x *exchange) error {
	var err error
	want := command.BaseRequest{Earliest: x.q.get(paramRev) == "earliest"}
	switch {
	case x.q.has(paramAfter) && !want.Earliest:
		err = badRequest("Invalid after: it requires rev=earliest").advise("remove one of the two parameters")
	case x.q.has(paramAfter):
		want.After, err = x.journalPosition()
	case !want.Earliest:
		want.Revision, err = x.q.positiveNumber(paramRev)
	}
	if err == nil {
		err = s.cfg.Backups.JournalBase(x.r.Context(), want, func(base command.Base) io.Writer {
			text, _ := json.Marshal(base)
			h := x.w.Header()
			h["Content-Type"], h["X-Holdfast-Base"] = kindGzip, []string{string(text)}
			x.beginStream()
			return streamWriter{x}
		})
	}
	if err != nil && x.w.Written() {
		// Closing the connection is the only way to signal that the body is incomplete.
		panic(nethttp.ErrAbortHandler)
	}
	return err
}

func (s *Server) getJournals(x *exchange) error {
	journals, err := s.cfg.Backups.Journals(x.r.Context())
	return x.replyOrFail(x.visibleJournals(journals), err)
}

// namedJournal returns the journal name in the path. It rejects the name that is reserved for the
// built-in backup.
func (x *exchange) namedJournal() (string, error) {
	name := x.pathArg()
	if name == command.BackupJournal {
		return "", badRequest(`The journal name "backup" is reserved for the cluster's own backup`).advise("manage the backup with holdfast backup, or choose another name")
	}
	return name, command.CheckJournalName(name)
}

func (s *Server) ackJournal(x *exchange) error {
	var (
		ack      command.JournalAck
		response struct{ Wanted uint64 }
	)
	name, err := x.namedJournal()
	if err == nil {
		err = x.decodeSetting("Acknowledgement", decode, &ack)
	}
	ack.Token = ""
	if who := x.identity(); who != nil && who.Token != nil && who.AuthMethod == "" && who.Accessor != acl.Anonymous {
		ack.Token = who.Accessor
	}
	if err == nil {
		response.Wanted, err = s.cfg.Backups.AckJournal(x.r.Context(), name, ack)
	}
	return x.replyOrFail(response, err)
}

func (s *Server) forgetJournal(x *exchange) error {
	name, err := x.namedJournal()
	if err == nil {
		err = x.knowsJournals([]string{name})
	}
	if err != nil {
		return err
	}
	return s.removeJournal(x, name, command.SettingsOfJournals+name)
}

// removeJournal clears the cluster setting that registers a journal. It first discards the record
// of which revisions the journal could restore. Otherwise a later journal with the same name would
// report those revisions as lost.
func (s *Server) removeJournal(x *exchange, name, setting string) error {
	revision, err := x.checkSettingCAS(setting)
	if err != nil {
		return err
	}
	if err := x.checkNotRequired(name); err != nil {
		return err
	}
	if err := x.review(func(p *command.Plan) error { return x.removalEffects(p, name) }); err != nil {
		return err
	}
	if err := s.cfg.Backups.ForgetCoverage(x.r.Context(), name); err != nil {
		return err
	}
	x.logAction("removing a journal; its files are kept", "journal", name)
	return x.putSetting(setting, nil, revision)
}

// removalEffects finds the effects of stopping the backup, or of forgetting a journal that is still written.
func (x *exchange) removalEffects(p *command.Plan, name string) error {
	if name == command.BackupJournal {
		_, err := x.s.unguarded.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
			value, _, err := v.Setting(command.SettingBackup)
			if len(value) > 0 {
				p.Add(command.Effect{Kind: command.EffectWeakenBackup, Summary: "later changes are not backed up"})
			}
			return err
		})
		return err
	}
	journals, err := x.s.cfg.Backups.Journals(x.r.Context())
	if err != nil {
		p.Unchecked = err.Error()
	}
	if slices.ContainsFunc(journals, func(j command.Journal) bool { return j.Name == name && j.State == "level" }) {
		p.Note(command.EffectWeakenBackup, "the cluster stops tracking a journal that is in sync", name)
	}
	return nil
}

// putSetting writes a setting and responds with true. revision is the result of checkSettingCAS.
func (x *exchange) putSetting(name string, value []byte, revision uint64) error {
	c, err := x.idempotent(&command.SettingPut{Name: name, Value: value, CAS: x.q.has(paramCAS), Index: revision})
	if err != nil {
		return err
	}
	if res, err := x.propose(c); err != nil || !res.OK {
		return cmp.Or(err, errChanged())
	}
	x.out = append(x.out[:0], "true"...)
	return x.replyJSON(nethttp.StatusOK)
}

func (x *exchange) knowsJournals(names []string) error {
	knows := func(v command.View) error { return command.KnowsJournals(v, names) }
	_, err := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, knows)
	// A new journal may not have reached this replica yet.
	if err != nil {
		_, err = x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadConsistent}, knows)
	}
	return err
}

func (s *Server) getBackup(x *exchange) error {
	backup, err := s.cfg.Backups.Backup(x.r.Context())
	return x.replyOrFail(x.visibleBackup(backup), err)
}

func (s *Server) putBackup(x *exchange) error {
	strict, err := x.q.boolean(paramStrict)
	if err != nil {
		return err
	}
	var settings command.BackupSettings
	if err := x.decodeSetting("Backup", decodeStrictly, &settings); err != nil {
		return err
	}
	revision, err := x.checkSettingCAS(command.SettingBackup)
	if err != nil {
		return err
	}
	var accepted command.EffectKinds
	if settings.Override {
		accepted = accepted.With(command.EffectWeakenBackup)
	}
	overridden, err := x.checkBackupSettings(&settings)
	if err != nil {
		return badRequest("invalid backup settings: " + err.Error()).advise("see holdfast backup set --help for the settings")
	}
	warnings, err := s.cfg.Backups.ReviewSettings(x.r.Context(), &settings)
	switch warning := strings.Join(warnings, "; "); {
	case strict && err != nil:
		return err
	case strict && warning != "":
		return unconfirmed(warning)
	case warning != "":
		x.log().Warn("the backup settings may be a mistake", "because", warning)
	}
	if err := x.review(func(p *command.Plan) error {
		p.Add(overridden...)
		for _, text := range warnings {
			p.Add(command.Effect{Kind: command.EffectWeakenBackup, Summary: text})
		}
		return nil
	}, accepted...); err != nil {
		return err
	}
	if err := s.cfg.Backups.PrepareMove(x.r.Context(), settings.To); err != nil {
		return err
	}
	value, _ := json.Marshal(settings)
	x.logAction("changing the backup settings", "to", settings.To, "keep", settings.Keep, "recipients", len(settings.Recipients), "override", settings.Override)
	return x.putSetting(command.SettingBackup, value, revision)
}

// checkBackupSettings validates the settings. For a request that knows of effects, a conflict that Override would
// resolve is a required effect instead of an error.
func (x *exchange) checkBackupSettings(settings *command.BackupSettings) ([]command.Effect, error) {
	conflict := x.s.cfg.Backups.CheckSettings(x.r.Context(), settings)
	if _, asked, _ := x.allowedEffects(); conflict == nil || !asked && x.effects != onlyChecked {
		return nil, conflict
	}
	settings.Override = true
	reason := cmp.Or(errors.Unwrap(conflict), conflict) // without its remedy
	return []command.Effect{{Kind: command.EffectWeakenBackup, Summary: reason.Error(), Required: true}}, x.s.cfg.Backups.CheckSettings(x.r.Context(), settings)
}

func (s *Server) deleteBackup(x *exchange) error {
	return s.removeJournal(x, command.BackupJournal, command.SettingBackup)
}

// acknowledgeLosses serves DELETE /v1/backup/losses/NAME. It clears the alert about revisions that
// can no longer be restored from the named source, which is a journal, the backup or history.
// Without a name, it applies to all sources.
func (s *Server) acknowledgeLosses(x *exchange) error {
	losses, err := s.cfg.Backups.AcknowledgeLosses(x.r.Context(), x.pathArg())
	losses = x.visibleLosses(losses)
	for i := range losses {
		x.noteChange("unacknowledged loss of coverage", losses[i].Describe(), nil)
		x.logAction("acknowledged a loss of coverage", "lost", losses[i].Describe())
	}
	return x.replyOrFail(losses, err)
}

func (x *exchange) decodeSetting(what string, decode func([]byte, any) error, into any) error {
	body, err := x.readBody(maxSettingBody, what+" is too large", "shorten it")
	if err != nil {
		return err
	}
	if err := decode(body, into); err != nil {
		return badRequest(what + " decoding failed: " + err.Error())
	}
	return nil
}

func (x *exchange) replyOrFail(v any, err error) error {
	if err != nil {
		return err
	}
	st := x.s.status.Status()
	x.statusHeaders(&st)
	return x.replyValue(v)
}
