package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/journal"
	"github.com/holdfast-db/holdfast/internal/units"
)

// plan is settings as they are used.
type plan struct {
	journal.Config
	checkAt      time.Duration // after midnight in UTC
	identityFile string
}

// CheckSettings fills in the defaults, and says what is wrong with the rest.
func (*Service) CheckSettings(s *command.BackupSettings) error {
	s.BaseEvery, s.Keep, s.CheckAt = cmp.Or(s.BaseEvery, "24h"), cmp.Or(s.Keep, "30d"), cmp.Or(s.CheckAt, "03:00")
	_, err := planOf(s)
	return err
}

func planOf(s *command.BackupSettings) (p plan, err error) {
	wrong := func(what string, err error) (plan, error) { return p, fmt.Errorf("%s: %w", what, err) }
	relative := errors.New("a path on the nodes' hosts must begin with /")
	if p.Store, err = journal.Locate(s.To); err != nil {
		return wrong("its place", err)
	}
	if dir, ok := p.Store.(journal.Dir); ok && !filepath.IsAbs(string(dir)) {
		return wrong("its place", relative)
	}
	if p.identityFile = s.IdentityFile; s.IdentityFile != "" && !filepath.IsAbs(s.IdentityFile) {
		return wrong("the identity file", relative)
	}
	if p.BaseEvery, err = units.ParseSpan(s.BaseEvery); err != nil {
		return wrong("the time between bases", err)
	}
	if p.Keep, err = units.ParseSpan(s.Keep); err != nil {
		return wrong("the time to keep", err)
	}
	at, err := time.Parse("15:04", s.CheckAt)
	if err != nil {
		return wrong("the time of the check", fmt.Errorf("%q is no time of day such as 03:00", s.CheckAt))
	}
	p.checkAt = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute
	p.Recipients, err = journal.ParseRecipients(s.Recipients)
	return p, err
}

// open begins to read the backup.
func (p *plan) open(ctx context.Context) (*journal.Reader, error) {
	ids, err := journal.ReadIdentities(p.identityFile)
	if err != nil {
		return nil, err
	}
	return journal.Open(ctx, p.Store, ids)
}

// settings are those in this node's state; nil when there is no backup.
func (s *Service) settings() (settings *command.BackupSettings, err error) {
	v, err := s.state.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	value, _, err := v.Setting(command.SettingBackup)
	if err == nil && len(value) > 0 {
		err = json.Unmarshal(value, &settings)
	}
	return settings, err
}

// Backup says how the backup stands, as the leader has heard.
func (s *Service) Backup(ctx context.Context) (b command.Backup, err error) {
	if b.Settings, err = s.settings(); err != nil || b.Settings == nil {
		return b, err
	}
	duties, err := s.Duties(ctx)
	if err != nil {
		return b, err
	}
	if i := slices.IndexFunc(duties, func(d command.Duty) bool { return d.Name == duty }); i >= 0 {
		if duties[i].Held {
			b.Node, b.Site = duties[i].Node, duties[i].Site
		}
		var r report
		if json.Unmarshal(duties[i].Report, &r) == nil && reflect.DeepEqual(r.Settings, b.Settings) {
			b.Check = r.Check
		}
	}
	journals, err := s.Journals(ctx)
	if i := slices.IndexFunc(journals, func(j command.Journal) bool { return j.Name == command.BackupJournal }); i >= 0 && journals[i].Location == strings.TrimPrefix(b.Settings.To, "file://") {
		b.Journal = &journals[i]
	}
	return b, err
}
