package security

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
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

// bootstrapToken returns a management token whose secret has the given hash.
func bootstrapToken(hash string) *acl.Token {
	return &acl.Token{
		Secret: hash, Accessor: http.NewUUID(), Description: "Bootstrap Token (Global Management)",
		Policies: []string{acl.ManagementPolicy}, Created: time.Now().UTC(),
	}
}

// initializeLoop calls initialize until it succeeds or the server stops.
func (s *Service) initializeLoop(ctx context.Context) {
	for {
		err := s.initialize(ctx)
		if err == nil || !retry.Sleep(ctx, aclModePeriod) {
			return
		}
		s.log.Debug("cannot store the initial settings yet", "error", err)
	}
}

// initialize stores the Initial settings if the cluster is new. Any number of nodes and requests may call it at once.
func (s *Service) initialize(caller context.Context) error {
	if s.initialized.Load() {
		return nil
	}
	// The node acts on its own behalf, so the context must not carry a client's identity.
	ctx, cancel := context.WithTimeout(s.api.Stopping(), aclModeTimeout)
	defer cancel()
	defer context.AfterFunc(caller, cancel)()

	self := s.api.Status().Name
	for {
		change, err := command.ReadWith(ctx, s.api.Unguarded(), command.ReadConsistent, func(v command.View) (*command.SettingsChange, error) {
			return s.initialChange(v, self)
		})
		if err != nil {
			return err
		}
		if change == nil {
			s.initialized.Store(true)
			return nil
		}
		res, err := s.api.Unguarded().Propose(ctx, change)
		if err = cmp.Or(err, res.Err); err != nil {
			return err
		}
		if res.OK {
			s.log.Info("stored the new cluster's management token and initial settings")
		}
	}
}

// initialChange returns the command that stores the Initial settings, or nil if the cluster is not new.
func (s *Service) initialChange(v command.View, self string) (*command.SettingsChange, error) {
	if first, err := acl.Bootstrapped(v); err != nil || first > 0 {
		return nil, err
	}
	if v.KVRevision() > 0 || v.Restored() > 0 || v.Revision() >= command.MinJump {
		s.log.Warn("the cluster has no tokens, but is not new, so --initial-token-hash does not apply; run holdfast acl reset, and then holdfast acl bootstrap")
		return nil, nil
	}
	initial := s.cfg.Initial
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

// bootstrapACL serves PUT /v1/acl/bootstrap. It creates the first token, which has all permissions.
func (s *Service) bootstrapACL(x *http.Exchange) error {
	var r struct{ BootstrapSecret string }
	var err error
	if x.Request.ContentLength != 0 {
		err = decodeACLBody(x, "Bootstrap request", &r)
	}
	var secret string
	if err == nil {
		secret, err = uuidOrNew("BootstrapSecret", r.BootstrapSecret)
	}
	if err != nil {
		return err
	}

	t := bootstrapToken(acl.Hash(secret))
	self := s.api.Status().Name
	again, err := s.isResetRequested()
	if err != nil {
		return http.Forbidden("Permission denied: "+err.Error(), "run holdfast acl reset on a voter's host, and send the request to a voter")
	}

	at, err := x.ChangeSettings(s.api.Unguarded(), maxACLAttempts, func(v command.View) (*command.SettingsChange, error) {
		before, err := acl.Bootstrapped(v)
		if err == nil && (before > 0 || s.cfg.Initial != nil) && !again {
			err = http.Forbidden(fmt.Sprintf("Permission denied: ACL bootstrap no longer allowed (reset index: %d)", before),
				"to bootstrap again, run holdfast acl reset on a voter's host")
		}
		if err == nil && before == 0 && !s.api.ACLFlags().Enforces() { // this node only follows the voters' flags
			err = http.ErrACLDisabled
		}
		c := acl.Bootstrap(before, t)
		if err == nil && before == 0 {
			var mode command.SettingChange
			mode, err = s.firstACLSetting(v, self)
			c.Changes = append(c.Changes, mode)
		}
		return c, err
	})
	if err != nil {
		return err
	}
	if again {
		s.clearReset()
	}

	t.Revisions = acl.Revisions{Create: at, Modify: at}
	reply := tokenReplyOf(t, map[string]string{acl.ManagementPolicy: "global-management"}, nil)
	reply.SecretID = secret
	x.NoteObject(t.Accessor, t.Description)
	return x.ReplyValue(&reply)
}
