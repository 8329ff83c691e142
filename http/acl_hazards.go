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

// changeGrants is changeACL for a change of a token, a policy, a role or a binding rule. Unless the request has the
// force parameter, it checks the change for hazards. Most are only logged without the strict parameter, because
// Consul's clients cannot confirm them.
func (x *exchange) changeGrants(change func(v command.View) (*command.SettingsChange, error)) (uint64, error) {
	force, forceErr := x.q.boolean(paramForce)
	strict, strictErr := x.q.boolean(paramStrict)
	if err := cmp.Or(forceErr, strictErr); err != nil {
		return 0, err
	}
	var warning string
	at, err := x.changeACL(x.store, func(v command.View) (*command.SettingsChange, error) {
		c, err := change(v)
		if err != nil || force {
			return c, err
		}
		hazards := x.s.tokens.Review(v, c)
		if hazards.AnonymousManagement {
			return nil, badRequest(`The change gives the anonymous token acl = "write", so a client without a token could create tokens and read every key`).
				advise("use a narrower policy, or repeat the change with --allow-wider (force in the API)")
		}
		if warning = strings.Join(hazards.Warnings, "; "); warning != "" && strict {
			return nil, &problem{status: nethttp.StatusConflict, code: codeUnconfirmed, text: warning, hint: hintUnconfirmed}
		}
		return c, nil
	})
	if err == nil && warning != "" {
		x.log().Warn("a change of ACLs may grant more than intended", "because", warning)
	}
	return at, err
}
