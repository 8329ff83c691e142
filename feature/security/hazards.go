package security

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

// changeGrants is ChangeSettings for a change of a token, or of a record that gives it rights. It reviews the change.
func (s *Service) changeGrants(x *http.Exchange, change func(v command.View) (*command.SettingsChange, error)) (uint64, error) {
	return s.changeLogins(x, new([]string), change)
}

// changeLogins is like changeGrants. The function change may set *hazards to further ways in which it grants too much.
func (s *Service) changeLogins(x *http.Exchange, hazards *[]string, change func(v command.View) (*command.SettingsChange, error)) (uint64, error) {
	force, err := x.Query.Boolean(http.ParamForce)
	if err != nil {
		return 0, err
	}
	return x.ChangeSettings(x.Store, maxACLAttempts, func(v command.View) (*command.SettingsChange, error) {
		c, err := change(v)
		if err == nil && c != nil {
			err = x.Review(func(p *command.Plan) error {
				for _, hazard := range *hazards {
					p.Add(command.Effect{Kind: command.EffectExpose, Summary: hazard})
				}
				return s.api.Tokens().Effects(v, c, p)
			}, http.KindsIf(force, command.EffectExpose)...)
		}
		return c, err
	})
}
