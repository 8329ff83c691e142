package http

import (
	"cmp"
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Initial holds the settings with which a new cluster starts. They are stored in the same command as the
// ACL bootstrap, so a crash cannot separate them, and the record of the bootstrap prevents a repetition.
// That command also requires TLS between nodes.
type Initial struct {
	// TokenHash is the acl.Hash of the first management token.
	TokenHash string
	// Backup is optional. Its location is not checked, so that a bad one is reported as a failing backup.
	Backup *command.BackupSettings
}

// hasInitialToken reports whether the first token comes from the configuration, and not from the first client to ask.
func (a *ACL) hasInitialToken() bool { return a != nil && a.Initial != nil }

// bootstrapToken returns a management token whose secret has the given hash.
func bootstrapToken(hash string) *acl.Token {
	return &acl.Token{
		Secret: hash, Accessor: NewUUID(), Description: "Bootstrap Token (Global Management)",
		Policies: []string{acl.ManagementPolicy}, Created: time.Now().UTC(),
	}
}

// initializeLoop calls initialize until it succeeds or the server stops.
func (s *Server) initializeLoop() {
	for {
		err := s.initialize(s.stopping)
		if err == nil || !retry.Sleep(s.stopping, aclModePeriod) {
			return
		}
		s.log.Debug("cannot store the initial settings yet", "error", err)
	}
}

// initialize stores the Initial settings if the cluster is new. Any number of nodes and requests may call it at once.
func (s *Server) initialize(caller context.Context) error {
	if !s.cfg.ACL.hasInitialToken() || s.enforcement.initialized.Load() {
		return nil
	}
	// The node acts on its own behalf, so the context must not carry a client's identity.
	ctx, cancel := context.WithTimeout(s.stopping, aclModeTimeout)
	defer cancel()
	defer context.AfterFunc(caller, cancel)()

	self := s.status.Status().Name
	for {
		var change *command.SettingsChange
		if _, err := s.unguarded.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
			change, err = s.initialChange(v, self)
			return err
		}); err != nil {
			return err
		}
		if change == nil {
			s.enforcement.initialized.Store(true)
			return nil
		}
		res, err := s.unguarded.Propose(ctx, change)
		if err = cmp.Or(err, res.Err); err != nil {
			return err
		}
		if res.OK {
			s.log.Info("stored the new cluster's management token and initial settings")
		}
	}
}

// initialChange returns the command that stores the Initial settings, or nil if the cluster is not new.
func (s *Server) initialChange(v command.View, self string) (*command.SettingsChange, error) {
	if first, err := acl.Bootstrapped(v); err != nil || first > 0 {
		return nil, err
	}
	if v.KVRevision() > 0 || v.Restored() > 0 || v.Revision() >= command.MinJump {
		s.log.Warn("the cluster has no tokens, but is not new, so --initial-token-hash does not apply; run holdfast acl reset, and then holdfast acl bootstrap")
		return nil, nil
	}
	initial := s.cfg.ACL.Initial
	mode, err := s.firstACLSetting(v, self)
	_, backupSetAt, backupErr := v.Setting(command.SettingBackup)
	c := acl.Bootstrap(0, bootstrapToken(initial.TokenHash))
	c.Changes = append(c.Changes, mode, command.SettingChange{Name: command.SettingTLS, Value: []byte(command.TLSRequired)})
	if initial.Backup != nil && backupSetAt == 0 {
		settings := *initial.Backup
		settings.Updated = time.Now().UTC()
		c.Changes = append(c.Changes, command.SettingChange{Name: command.SettingBackup, Value: bytesutil.MustJSON(settings), CAS: true})
	}
	return c, cmp.Or(err, backupErr)
}
