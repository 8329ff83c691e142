package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// backupConfig is the parsed form of command.BackupSettings.
type backupConfig struct {
	journal.Config
	checkAt time.Duration // time of the nightly check, as an offset from midnight UTC
}

func parseSettings(s *command.BackupSettings) (p backupConfig, err error) {
	p.Name = command.BackupJournal
	wrong := func(what string, err error) (backupConfig, error) { return p, fmt.Errorf("%s: %w", what, err) }
	relative := errors.New("the path must be absolute, because it is used on the nodes' hosts")
	if p.Store, err = journal.Locate(s.To); err != nil {
		return wrong("invalid location", err)
	}
	if dir, ok := p.Store.(journal.Dir); ok && !filepath.IsAbs(string(dir)) {
		return wrong("invalid location", relative)
	}
	p.IdentityFile = s.IdentityFile
	if s.IdentityFile != "" && !filepath.IsAbs(s.IdentityFile) {
		return wrong("invalid identity file", relative)
	}
	if p.BaseEvery, err = units.ParseSpan(s.BaseEvery); err != nil {
		return wrong("invalid interval between base snapshots", err)
	}
	if p.Keep, err = units.ParseSpan(s.Keep); err != nil {
		return wrong("invalid retention period", err)
	}
	at, err := time.Parse("15:04", s.CheckAt)
	if err != nil {
		return wrong("invalid time for the daily check", fmt.Errorf("%q is not a time of day such as 03:00", s.CheckAt))
	}
	p.checkAt = time.Duration(at.Hour())*time.Hour + time.Duration(at.Minute())*time.Minute
	p.Recipients, err = journal.ParseRecipients(s.Recipients)
	return p, err
}

func fillDefaults(s *command.BackupSettings) {
	s.BaseEvery, s.Keep, s.CheckAt = cmp.Or(s.BaseEvery, "24h"), cmp.Or(s.Keep, "30d"), cmp.Or(s.CheckAt, "03:00")
}

// NewSettings returns validated settings with the default schedule. It does not access the location.
func NewSettings(to string, recipients []string) (*command.BackupSettings, error) {
	s := &command.BackupSettings{To: to, Recipients: recipients}
	fillDefaults(s)
	_, err := parseSettings(s)
	return s, err
}

// locationTimeout is the timeout for reading the location's manifest when the settings change. A
// timeout is not an error, because the writer checks the manifest again before it writes.
const locationTimeout = 3 * time.Second

// CheckSettings fills in the defaults of new backup settings, and returns an error if they are invalid. If they
// conflict with the existing backup, it sets Override, and returns the conflict unless the settings state it.
func (s *Service) CheckSettings(ctx context.Context, next *command.BackupSettings) (conflicts []string, _ error) {
	namesKeep := next.Keep != ""
	fillDefaults(next)
	p, err := parseSettings(next)
	if err != nil {
		return nil, err
	}
	now, err := s.Backup(ctx)
	if err != nil { // storing the settings will fail and report the cause
		now.Settings, _ = s.settings()
	}
	conflict := s.conflict(ctx, &p, now.Settings)
	if conflict != nil && !conflict.Overridable {
		return nil, fmt.Errorf("%w; %s", conflict, conflict.Remedy())
	}
	next.Override = next.Override || conflict != nil
	// An override also lets the writer take the location, so a shorter retention gets one only if the location is ours.
	isOurs := now.Journal != nil && now.Journal.Problem == "" && now.Settings != nil && now.Settings.To == next.To
	if conflict != nil && namesKeep && isOurs {
		p.Keep = math.MaxInt64
		conflict = s.conflict(ctx, &p, now.Settings)
	}
	if conflict != nil {
		conflicts = append(conflicts, conflict.Error())
	}
	// A new Updated time restarts the writer and its check. Keep the old time if the settings are
	// unchanged and the last check succeeded.
	next.Updated = s.now().UTC()
	checkPassed := now.Check != nil && now.Check.Problem == ""
	if was := now.Settings; was != nil && !next.Override && checkPassed && sameSettings(*was, *next) {
		*next = *was
	}
	return conflicts, nil
}

// conflict compares p with the manifest at its location and with the current settings, which may be
// nil. It returns nil if it finds no conflict.
func (s *Service) conflict(ctx context.Context, p *backupConfig, current *command.BackupSettings) (conflict *journal.ConflictError) {
	err := checkBriefly(ctx, func(ctx context.Context) error { return journal.CheckLocation(ctx, p.Store, p.Policy(s.cluster())) })
	if errors.As(err, &conflict) {
		return conflict
	}
	if current == nil {
		return nil
	}
	was, err := parseSettings(current)
	if err != nil {
		return nil
	}
	if was.Store.String() != p.Store.String() { // a shorter retention does not affect the old location
		was.Keep = p.Keep
	}
	if reasons := p.Policy("").Weakens(was.Policy("")); len(reasons) > 0 {
		return &journal.ConflictError{Reason: "these settings would weaken the backup: " + strings.Join(reasons, "; "), Overridable: true}
	}
	return nil
}

// ReviewSettings returns a sentence for each likely mistake in valid settings: a location inside a data
// directory on this host, an identity file that matches no recipient, and no encryption
// for a backup that had it before it was turned off or the cluster was rebuilt.
func (s *Service) ReviewSettings(ctx context.Context, next *command.BackupSettings) (warnings []string, err error) {
	p, err := parseSettings(next)
	if err != nil {
		return nil, err
	}
	if err := checkBriefly(ctx, func(context.Context) error { return journal.CheckPlacement(p.Store) }); err != nil {
		warnings = append(warnings, err.Error()+" (choose a place on another disk or host)")
	}
	if err := checkBriefly(ctx, func(context.Context) error { return p.CheckIdentity() }); err != nil {
		warnings = append(warnings, err.Error()+" (add that key to the file)")
	}
	current, record, err := s.backupRecord(ctx)
	if current == nil && record.WasEncrypted && len(next.Recipients) == 0 {
		warnings = append(warnings, "the previous backup was encrypted, but these settings write the new one in plain text (give --recipient again)")
	}
	return warnings, err
}

// checkBriefly returns the result of a check of a location, or nil after locationTimeout.
func checkBriefly(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, locationTimeout)
	defer cancel()
	checked := make(chan error, 1)
	go func() { checked <- check(ctx) }() // a directory can hang and ignore ctx
	select {
	case err := <-checked:
		return err
	case <-ctx.Done():
		return nil
	}
}

// sameSettings reports whether a and b are equal, ignoring Override and Updated.
func sameSettings(a, b command.BackupSettings) bool {
	a.Override, a.Updated = b.Override, b.Updated
	return reflect.DeepEqual(a, b)
}

// open opens the backup for reading, with the keys from the identity file.
func (p *backupConfig) open(ctx context.Context) (*journal.Reader, error) {
	ids, err := journal.ReadIdentities(p.IdentityFile)
	if err != nil {
		return nil, err
	}
	return journal.Open(ctx, p.Store, ids)
}

// settings returns the backup settings in this node's replica, or nil if no backup is configured.
func (s *Service) settings() (*command.BackupSettings, error) {
	settings, _, err := s.settingsWithRevision()
	return settings, err
}

// settingsWithRevision is like settings, but also returns the revision at which they last changed.
func (s *Service) settingsWithRevision() (settings *command.BackupSettings, revision uint64, err error) {
	v, err := s.state.View()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	value, revision, err := v.Setting(command.SettingBackup)
	if err != nil || len(value) == 0 {
		return nil, 0, err
	}
	err = json.Unmarshal(value, &settings)
	return settings, revision, err
}

// requirements returns the prefixes that require journals, from this node's replica.
func (s *Service) requirements() ([]command.JournalRequirement, uint64, error) {
	v, err := s.state.View()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	return command.ReadJournalRequirements(v)
}
