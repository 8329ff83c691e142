package security

import (
	"cmp"
	"fmt"
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// aclModeSetting is the body of PUT /v1/acl/mode.
type aclModeSetting struct{ Mode command.ACLMode }

// putACLMode serves PUT /v1/acl/mode.
func (s *Service) putACLMode(x *http.Exchange) error {
	if s.api.Tokens() == nil {
		return http.ErrACLDisabled
	}
	var wanted aclModeSetting
	if err := decodeACLBody(x, "ACL mode", &wanted); err != nil {
		return err
	}
	if !wanted.Mode.Valid() {
		return http.BadRequest(`Mode must be "off", "allow" or "deny"`)
	}

	self := s.api.Status().Name
	_, err := x.ChangeSettings(x.Store, maxACLAttempts, func(v command.View) (*command.SettingsChange, error) {
		setting, at, err := command.ReadACLSetting(v)
		members, membersErr := v.Members()
		if err := cmp.Or(err, membersErr); err != nil {
			return nil, err
		}

		x.NoteObject("", string(wanted.Mode))
		relaxes := wanted.Mode.Compare(setting.Mode) < 0
		setting.Mode, setting.ChosenAt = wanted.Mode, v.Revision()+1
		setting = setting.WithFlags(members, self, s.api.ACLFlags())
		if names := setting.StricterThan(wanted.Mode); len(names) > 0 {
			return nil, &http.Problem{
				Status: nethttp.StatusConflict, Code: http.CodeChanged, HintInText: true,
				Text: fmt.Sprintf("The flags of %s are stricter than the mode %s", strings.Join(names, ", "), wanted.Mode),
				Hint: "first restart these nodes without --acl, and with --insecure if they listen beyond loopback; the cluster keeps its mode in the meantime",
			}
		}

		return &command.SettingsChange{Changes: []command.SettingChange{putACLSetting(setting, at)}}, x.Review(func(p *command.Plan) error {
			mirrored, err := mirrorscope.ReadMirroredScopes(v)
			if relaxes && len(mirrored) > 0 {
				p.Add(command.Effect{
					Kind:    command.EffectExpose,
					Summary: "the keys that mirrors copy to this cluster need no token here, even if they do at their source",
				})
			}
			return err
		})
	})
	return x.ReplyOrFail(true, err)
}

// putACLSetting returns the change that replaces the setting with the revision at.
func putACLSetting(setting command.ACLSetting, at uint64) command.SettingChange {
	return command.SettingChange{Name: command.SettingACLMode, Value: bytesutil.MustJSON(setting), CAS: true, Index: at}
}
