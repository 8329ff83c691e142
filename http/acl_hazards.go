package http

import (
	"cmp"
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

const (
	codeUnconfirmed = "unconfirmed"
	hintUnconfirmed = "correct the change, or repeat it without the strict parameter"
)

// Unconfirmed is the response to a likely mistake in a request with the strict parameter.
func Unconfirmed(warning string) error {
	return &Problem{Status: nethttp.StatusConflict, Code: codeUnconfirmed, Text: warning, Hint: hintUnconfirmed}
}

// changeGrants is changeACL for a change of a token, or of a record that gives it rights. If the request asks neither
// for effects nor for force, the hazards are refused with the strict parameter, and otherwise logged, because
// Consul's clients cannot confirm them.
func (x *Exchange) changeGrants(change func(v command.View) (*command.SettingsChange, error)) (uint64, error) {
	force, forceErr := x.Query.Boolean(ParamForce)
	strict, strictErr := x.Query.Boolean(ParamStrict)
	if err := cmp.Or(forceErr, strictErr); err != nil {
		return 0, err
	}
	var warning string
	at, err := x.changeACL(x.Store, func(v command.View) (*command.SettingsChange, error) {
		c, err := change(v)
		if err == nil && c != nil {
			err = x.ReviewIn(v, func(p *command.Plan) error { return x.s.tokens.Effects(v, c, p) }, KindsIf(force, command.EffectExpose)...)
		}
		if err != nil || force || x.AsksForEffects() {
			return c, err
		}
		if warning = strings.Join(x.s.tokens.Review(v, c), "; "); warning != "" && strict {
			return nil, Unconfirmed(warning)
		}
		return c, nil
	})
	if err == nil && warning != "" {
		x.Log().Warn("a change of ACLs may grant more than intended", "because", warning)
	}
	return at, err
}
