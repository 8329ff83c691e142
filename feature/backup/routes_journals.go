package backup

import (
	"encoding/json"
	"fmt"
	"io"
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// journalPosition parses the after parameter.
func journalPosition(x *http.Exchange) (command.PointInTime, error) {
	var after command.PointInTime
	fields := strings.ReplaceAll(x.Query.Get(http.ParamAfter), "-", " ")
	if _, err := fmt.Sscan(fields, &after.Cluster, &after.Epoch, &after.Revision, &after.Lineage); err != nil || after.Revision == 0 {
		return after, http.BadRequest("Invalid after: must have the form CLUSTER-EPOCH-REVISION-LINEAGE").
			Advise("this endpoint is meant for the holdfast backup journal command")
	}
	return after, nil
}

// getJournalChanges serves GET /v1/journal/changes?after=CLUSTER-EPOCH-REVISION-LINEAGE.
func (a *api) getJournalChanges(x *http.Exchange) error {
	after, err := journalPosition(x)
	if err != nil {
		return err
	}
	page, err := a.backend.JournalChanges(x.Context(), after)
	// The call may have blocked, so check the token again.
	if err == nil {
		err = x.Reauthorize()
	}
	if err != nil {
		return err
	}
	x.IndexHeader(after.Revision)
	return x.ReplyBytes("application/octet-stream", page)
}

// getJournalBase serves GET /v1/journal/base. The body is a snapshot file, and the X-Holdfast-Base
// header describes its point in time.
func (a *api) getJournalBase(x *http.Exchange) error {
	var err error
	want := command.BaseRequest{Earliest: x.Query.Get(http.ParamRev) == "earliest"}
	switch {
	case x.Query.Has(http.ParamAfter) && !want.Earliest:
		err = http.BadRequest("Invalid after: it requires rev=earliest").Advise("remove one of the two parameters")
	case x.Query.Has(http.ParamAfter):
		want.After, err = journalPosition(x)
	case !want.Earliest:
		want.Revision, err = x.Query.PositiveNumber(http.ParamRev)
	}
	if err == nil {
		err = a.backend.JournalBase(x.Context(), want, func(base command.Base) io.Writer {
			text, _ := json.Marshal(base)
			x.Writer.Header().Set("X-Holdfast-Base", string(text))
			return x.BeginStream("application/x-gzip")
		})
	}
	if err != nil && x.Writer.Written() {
		// Closing the connection is the only way to signal that the body is incomplete.
		panic(nethttp.ErrAbortHandler)
	}
	return err
}

func (a *api) getJournals(x *http.Exchange) error {
	journals, err := a.backend.Journals(x.Context())
	return x.ReplyOrFail(visibleJournals(x, journals), err)
}

// namedJournal returns the journal name in the path. It rejects the name that is reserved for the
// built-in backup.
func namedJournal(x *http.Exchange) (string, error) {
	name := x.PathArg()
	if name == command.BackupJournal {
		return "", http.BadRequest(`The journal name "backup" is reserved for the cluster's own backup`).
			Advise("manage the backup with holdfast backup, or choose another name")
	}
	return name, command.CheckJournalName(name)
}

func (a *api) ackJournal(x *http.Exchange) error {
	var (
		ack      command.JournalAck
		response struct{ Wanted uint64 }
	)
	name, err := namedJournal(x)
	if err == nil {
		err = x.DecodeSetting("Acknowledgement", http.Decode, &ack)
	}
	ack.Token = ""
	if who := x.Identity(); who != nil && who.Token != nil && who.AuthMethod == "" && who.Accessor != acl.Anonymous {
		ack.Token = who.Accessor
	}
	if err == nil {
		response.Wanted, err = a.backend.AckJournal(x.Context(), name, ack)
	}
	return x.ReplyOrFail(response, err)
}

func (a *api) forgetJournal(x *http.Exchange) error {
	name, err := namedJournal(x)
	if err == nil {
		err = x.KnowsJournals([]string{name})
	}
	if err != nil {
		return err
	}
	return a.removeJournal(x, name, command.SettingsOfJournals+name)
}

// removeJournal clears the cluster setting that registers a journal. It first discards the record
// of which revisions the journal could restore. Otherwise a later journal with the same name would
// report those revisions as lost.
func (a *api) removeJournal(x *http.Exchange, name, setting string) error {
	revision, err := x.CheckSettingCAS(setting)
	if err != nil {
		return err
	}
	if err := checkNotRequired(x, name); err != nil {
		return err
	}
	if err := x.Review(func(*command.Plan) error { return nil }); err != nil { // The request states all that it does.
		return err
	}
	if err := a.backend.ForgetCoverage(x.Context(), name); err != nil {
		return err
	}
	x.LogAction("removing a journal; its files are kept", "journal", name)
	return x.PutSetting(setting, nil, revision)
}

func (a *api) getBackup(x *http.Exchange) error {
	backup, err := a.backend.Backup(x.Context())
	return x.ReplyOrFail(visibleBackup(x, backup), err)
}

func (a *api) putBackup(x *http.Exchange) error {
	var settings command.BackupSettings
	if err := x.DecodeSetting("Backup", http.DecodeStrictly, &settings); err != nil {
		return err
	}
	revision, err := x.CheckSettingCAS(command.SettingBackup)
	if err != nil {
		return err
	}

	accepted := http.KindsIf(settings.Override, command.EffectWeakenBackup)
	conflicts, err := a.backend.CheckSettings(x.Context(), &settings)
	if err != nil {
		return http.BadRequest("invalid backup settings: " + err.Error()).Advise("see holdfast backup set --help for the settings")
	}

	warnings, err := a.backend.ReviewSettings(x.Context(), &settings)
	if err != nil {
		return err
	}
	if err := x.Review(func(p *command.Plan) error {
		for _, text := range append(conflicts, warnings...) {
			p.Add(command.Effect{Kind: command.EffectWeakenBackup, Summary: text})
		}
		return nil
	}, accepted...); err != nil {
		return err
	}

	if err := a.backend.PrepareMove(x.Context(), settings.To); err != nil {
		return err
	}
	value, _ := json.Marshal(settings)
	x.LogAction("changing the backup settings", "to", settings.To, "keep", settings.Keep, "recipients", len(settings.Recipients), "override", settings.Override)
	return x.PutSetting(command.SettingBackup, value, revision)
}

func (a *api) deleteBackup(x *http.Exchange) error {
	return a.removeJournal(x, command.BackupJournal, command.SettingBackup)
}

// acknowledgeLosses serves DELETE /v1/backup/losses/NAME. It clears the alert about revisions that
// can no longer be restored from the named source, which is a journal, the backup or history.
// Without a name, it applies to all sources.
func (a *api) acknowledgeLosses(x *http.Exchange) error {
	losses, err := a.backend.AcknowledgeLosses(x.Context(), x.PathArg())
	losses = visibleLosses(x, losses)
	for i := range losses {
		x.NoteChange("unacknowledged loss of coverage", losses[i].Describe(), nil)
		x.LogAction("acknowledged a loss of coverage", "lost", losses[i].Describe())
	}
	return x.ReplyOrFail(losses, err)
}
