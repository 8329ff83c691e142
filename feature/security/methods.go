package security

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/security/login"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
)

const (
	// The default and the limits of an auth method's MaxTokenTTL.
	defaultLoginTTL = time.Hour
	minLoginTTL     = time.Second
	maxLoginTTL     = 24 * time.Hour

	maxMethodName = 64
	// maxBindingRules limits the rules of one auth method, because every login evaluates them all.
	maxBindingRules = 1000
)

// methodReply is the JSON form of an auth method in requests and responses.
type methodReply struct {
	Name, Type               string
	DisplayName, Description string          `json:",omitempty"`
	MaxTokenTTL              login.Duration  `json:",omitempty"`
	TokenLocality            string          `json:",omitempty"`
	TokenScope               string          `json:",omitempty"` // empty keeps the value, because Consul's clients do not know the field
	TokenNameFormat          string          `json:",omitempty"`
	TokenRateLimit           *float64        `json:",omitempty"` // nil keeps the value, too
	Config                   json.RawMessage `json:",omitempty"`
	Warnings                 []string        `json:",omitempty"` // in the list, and in the response to a write
	CreateIndex, ModifyIndex uint64
	Namespace, Partition     string `json:",omitempty"`
}

func methodReplyOf(m *acl.AuthMethod) *methodReply {
	r := &methodReply{
		Name: m.Name, Type: m.Type, DisplayName: m.DisplayName, Description: m.Description, MaxTokenTTL: login.Duration(m.MaxTokenTTL),
		TokenLocality: m.TokenLocality, TokenNameFormat: m.TokenNameFormat, Config: m.Config, CreateIndex: m.Create, ModifyIndex: m.Modify,
		TokenScope: cmp.Or(m.TokenScope, command.TokenScopeCluster),
	}
	if m.TokenRateLimit > 0 {
		r.TokenRateLimit = &m.TokenRateLimit
	}
	return r
}

func isMethodName(name string) bool { return len(name) <= maxMethodName && aclName.MatchString(name) }

// parse validates a request, and returns the method and its configuration.
func (r *methodReply) parse() (*acl.AuthMethod, *login.Config, error) {
	invalid := func(format string, args ...any) (*acl.AuthMethod, *login.Config, error) {
		return nil, nil, http.BadRequest("Invalid Auth Method: " + fmt.Sprintf(format, args...))
	}

	m := &acl.AuthMethod{
		Name: r.Name, Type: r.Type, DisplayName: r.DisplayName, Description: r.Description, MaxTokenTTL: time.Duration(r.MaxTokenTTL),
		TokenLocality: r.TokenLocality, TokenNameFormat: r.TokenNameFormat,
	}
	if r.TokenScope != command.TokenScopeCluster {
		m.TokenScope = r.TokenScope
	}
	if r.TokenRateLimit != nil {
		m.TokenRateLimit = *r.TokenRateLimit
	}

	switch {
	case !isMethodName(m.Name):
		return invalid("invalid Name %q. Only alphanumeric characters, '-' and '_' are allowed, up to %d of them", m.Name, maxMethodName)
	case m.Type != "jwt":
		return invalid(`Type %q is not supported; use "jwt", which also verifies the tokens of Kubernetes service accounts and OIDC issuers`, m.Type)
	case len(m.DisplayName) > maxDescription:
		return invalid("DisplayName is longer than %d bytes", maxDescription)
	case m.MaxTokenTTL != 0 && (m.MaxTokenTTL < minLoginTTL || m.MaxTokenTTL > maxLoginTTL):
		return invalid("MaxTokenTTL must be between %v and %v", minLoginTTL, maxLoginTTL)
	case !slices.Contains([]string{"", "local", "global"}, m.TokenLocality):
		return invalid(`TokenLocality must be "local" or "global"`)
	case m.TokenScope != "" && m.TokenScope != command.TokenScopeSite:
		return invalid("TokenScope must be %q or %q", command.TokenScopeCluster, command.TokenScopeSite)
	case m.TokenRateLimit != 0 && m.TokenRateLimit < http.MinTokenRate:
		return invalid("TokenRateLimit must be 0, or at least %g requests per second", http.MinTokenRate)
	}

	config, err := login.ParseConfig(r.Config)
	if err != nil {
		return invalid("Config: %v", err)
	}
	if err := config.CheckTokenName(m); err != nil {
		return invalid("TokenNameFormat: %v", err)
	}
	if m.Config, err = json.Marshal(config); err != nil {
		return nil, nil, err
	}
	return m, config, http.CheckScope(r.Namespace, r.Partition)
}

// missing is like notFound404, with a hint that names the command which lists such objects.
func missing(what string, err error) error {
	if p, ok := http.AsProblem(notFound404(what, err)); ok && errors.Is(err, acl.ErrNotFound) {
		return p.Advise("list what exists with holdfast acl " + strings.ReplaceAll(what, " ", "-") + " list")
	}
	return err
}

// getAuthMethod serves GET /v1/acl/auth-method/NAME.
func (s *Service) getAuthMethod(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		m, err := acl.AuthMethodByName(v, x.PathArg())
		if err != nil {
			return nil, missing("auth method", err)
		}
		return methodReplyOf(m), nil
	})
}

// getAuthMethods serves GET /v1/acl/auth-methods. The list does not include the configurations.
func (s *Service) getAuthMethods(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		all, err := acl.AuthMethods(v)
		replies, unscoped := make([]*methodReply, 0, len(all)), acl.UnscopedLogins(v)
		for _, m := range all {
			r := methodReplyOf(m)
			r.Config, r.Warnings = nil, append(unscoped[m.Name], openRules(v, m)...)
			replies = append(replies, r)
		}
		return replies, err
	})
}

// openRules returns the warnings of login.OpenRules for the stored rules of m.
func openRules(v command.View, m *acl.AuthMethod) []string {
	rules, _ := acl.BindingRules(v, m.Name)
	return slices.Sorted(maps.Values(login.OpenRules(m, rules)))
}

// putAuthMethod serves PUT /v1/acl/auth-method, which creates an auth method, and PUT
// /v1/acl/auth-method/NAME, which updates it.
func (s *Service) putAuthMethod(x *http.Exchange) error {
	name := x.PathArg()
	var r methodReply
	if err := decodeACLBody(x, "Auth Method", &r); err != nil {
		return err
	}
	r.Name = cmp.Or(r.Name, name)
	if name != "" && r.Name != name {
		return http.BadRequest("Auth Method Name in URL and payload do not match")
	}
	m, config, err := r.parse()
	if err != nil {
		return err
	}
	x.NoteObject(m.Name, m.DisplayName)

	var warnings, opened []string
	at, err := s.changeLogins(x, &opened, func(v command.View) (*command.SettingsChange, error) {
		var wereOpen []string
		switch old, err := acl.AuthMethodByName(v, m.Name); {
		case err == nil && name == "":
			return nil, http.BadRequest(fmt.Sprintf("Invalid Auth Method: An Auth Method with Name %q already exists", m.Name))
		case err == nil:
			m.Revisions, wereOpen = old.Revisions, openRules(v, old)
			if r.TokenRateLimit == nil {
				m.TokenRateLimit = old.TokenRateLimit
			}
			if r.TokenScope == "" {
				m.TokenScope = old.TokenScope
			}
		case name != "" || !errors.Is(err, acl.ErrNotFound):
			return nil, missing("auth method", err)
		}

		if err := x.CheckCAS(m.Modify); err != nil {
			return nil, err
		}

		rules, err := acl.BindingRules(v, m.Name)
		if err != nil {
			return nil, err
		}
		for _, b := range rules {
			if err := config.CheckRule(b); err != nil {
				return nil, http.BadRequest(fmt.Sprintf("Invalid Auth Method: it would break binding rule %s: %v", b.ID, err)).
					Advise("change or delete that rule first")
			}
		}

		warnings = openRules(v, m)
		opened = slices.DeleteFunc(slices.Clone(warnings), func(w string) bool { return slices.Contains(wereOpen, w) })
		return acl.PutAuthMethod(v, m)
	})
	if err != nil {
		return err
	}

	m.Modify = at
	m.Create = cmp.Or(m.Create, at)
	reply := methodReplyOf(m)
	reply.Warnings = warnings
	return x.ReplyValue(reply)
}

// deleteAuthMethod serves DELETE /v1/acl/auth-method/NAME. It deletes the method's tokens in
// batches, and the method with the last of them, so that a request that fails can be repeated. It
// then deletes the tokens of any logins that were committed in between.
func (s *Service) deleteAuthMethod(x *http.Exchange) error {
	name := x.PathArg()
	for deleted, done := false, false; !done; {
		var deleting bool
		_, err := x.ChangeSettings(x.Store, maxACLAttempts, func(v command.View) (*command.SettingsChange, error) {
			deleting, done = false, false
			m, err := acl.AuthMethodByName(v, name)
			switch {
			case deleted && err == nil: // created again
				done = true
				return nil, nil
			case err == nil:
				if err = x.CheckCAS(m.Modify); err == nil {
					err = x.Review(func(p *command.Plan) error { return s.api.Tokens().EffectsOfDeletedMethod(v, m.Name, p) })
				}
			case deleted && errors.Is(err, acl.ErrNotFound):
				err = nil
			}
			if err != nil {
				return nil, missing("auth method", err)
			}

			c, more, err := acl.DeleteLogins(v, name)
			if err != nil || more {
				return c, err
			}
			if done = deleted; done {
				return unlessEmpty(c), nil
			}

			deleting = true
			rest, err := acl.DeleteAuthMethod(v, name)
			if err != nil {
				return nil, err
			}
			c.Changes = append(c.Changes, rest.Changes...)
			return c, nil
		})
		if err != nil {
			return err
		}
		deleted = deleted || deleting
	}
	return x.ReplyValue(true)
}

func unlessEmpty(c *command.SettingsChange) *command.SettingsChange {
	if c == nil || len(c.Changes) == 0 {
		return nil
	}
	return c
}

// bindingReply is the JSON form of a binding rule in requests and responses.
type bindingReply struct {
	ID, Description, AuthMethod, Selector, BindType, BindName string
	Warning                                                   string `json:",omitempty"` // only in the response to a write
	CreateIndex, ModifyIndex                                  uint64
	Namespace, Partition                                      string `json:",omitempty"`
}

func bindingReplyOf(b *acl.BindingRule) *bindingReply {
	return &bindingReply{
		ID: b.ID, Description: b.Description, AuthMethod: b.AuthMethod, Selector: b.Selector, BindType: b.BindType, BindName: b.BindName,
		CreateIndex: b.Create, ModifyIndex: b.Modify,
	}
}

// getBindingRule serves GET /v1/acl/binding-rule/ID.
func (s *Service) getBindingRule(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		b, err := acl.BindingRuleByID(v, strings.ToLower(x.PathArg()))
		if err != nil {
			return nil, missing("binding rule", err)
		}
		return bindingReplyOf(b), nil
	})
}

// getBindingRules serves GET /v1/acl/binding-rules.
func (s *Service) getBindingRules(x *http.Exchange) error {
	return replyACL(x, func(v command.View) (any, error) {
		all, err := acl.BindingRules(v, x.Query.Get(http.ParamAuthMethod))
		replies := make([]*bindingReply, 0, len(all))
		for _, b := range all {
			replies = append(replies, bindingReplyOf(b))
		}
		return replies, err
	})
}

// putBindingRule serves PUT /v1/acl/binding-rule, which creates a binding rule, and PUT
// /v1/acl/binding-rule/ID, which updates it.
func (s *Service) putBindingRule(x *http.Exchange) error {
	id := strings.ToLower(x.PathArg())
	var r bindingReply
	err := decodeACLBody(x, "Binding Rule", &r)
	if err == nil {
		err = checkIDAndScope("Binding Rule", id, r.ID, r.Namespace, r.Partition)
	}
	if err != nil {
		return err
	}

	b := &acl.BindingRule{ID: id, AuthMethod: r.AuthMethod, Description: r.Description, Selector: r.Selector, BindType: r.BindType, BindName: r.BindName}
	b.PerSite = siterules.HasSitePlaceholder(b.BindName)
	b.ID = cmp.Or(b.ID, http.NewUUID())
	x.NoteObject(b.ID, b.BindName)

	var warnings []string
	at, err := s.changeLogins(x, &warnings, func(v command.View) (*command.SettingsChange, error) {
		if id != "" {
			old, err := acl.BindingRuleByID(v, id)
			if err != nil {
				return nil, missing("binding rule", err)
			}
			b.AuthMethod = cmp.Or(b.AuthMethod, old.AuthMethod)
			if b.AuthMethod != old.AuthMethod {
				return nil, http.BadRequest("Invalid Binding Rule: the AuthMethod of a rule cannot be changed")
			}
			b.Revisions = old.Revisions
		}

		if err := x.CheckCAS(b.Modify); err != nil {
			return nil, err
		}
		if warnings, err = checkBindingRule(v, b); err != nil {
			return nil, err
		}
		return acl.PutBindingRule(v, b)
	})
	if err != nil {
		return err
	}

	b.Modify = at
	b.Create = cmp.Or(b.Create, at)
	reply := bindingReplyOf(b)
	reply.Warning = strings.Join(warnings, "; ")
	if reply.Warning != "" { // Consul's clients do not show it.
		x.Log().Warn(reply.Warning)
	}
	return x.ReplyValue(reply)
}

// checkBindingRule returns an error unless b fits its auth method, and warnings if it admits strangers.
func checkBindingRule(v command.View, b *acl.BindingRule) (warnings []string, _ error) {
	m, err := acl.AuthMethodByName(v, b.AuthMethod)
	if errors.Is(err, acl.ErrNotFound) {
		return nil, http.BadRequest(fmt.Sprintf("Invalid Binding Rule: no auth method has the name %q", b.AuthMethod))
	} else if err != nil {
		return nil, err
	}
	config, err := login.ParseConfig(m.Config)
	if err == nil {
		err = login.CheckPlaceholders(b)
	}
	if err == nil {
		err = config.CheckRule(b)
	}
	if err != nil {
		return nil, http.BadRequest("Invalid Binding Rule: " + err.Error())
	}
	others, err := acl.BindingRules(v, m.Name)
	if b.Modify == 0 && len(others) >= maxBindingRules {
		return nil, http.BadRequest(fmt.Sprintf("Invalid Binding Rule: an auth method may have at most %d rules", maxBindingRules)).
			Advise("use ${value.NAME} in BindName, so that one rule serves many workloads")
	}
	open := login.OpenRules(m, append(slices.DeleteFunc(others, func(o *acl.BindingRule) bool { return o.ID == b.ID }), b))
	if b.BindType != "root" { // A root can let strangers in through the other rules.
		maps.DeleteFunc(open, func(id, _ string) bool { return id != b.ID })
	}
	return slices.Sorted(maps.Values(open)), err
}

// renameInRules adds to c the changes with which the binding rules follow the renaming of a role or a
// policy, as tokens do. It returns a warning for each rule that it changes.
func renameInRules(v command.View, c *command.SettingsChange, bindType, from, to string) (warnings []string, err error) {
	if from == to {
		return nil, nil
	}
	rules, err := acl.BindingRules(v, "")
	if err != nil {
		return nil, err
	}
	for _, b := range rules {
		if b.BindType != bindType || b.BindName != from {
			continue
		}
		b.BindName = to
		put, err := acl.PutBindingRule(v, b)
		if err != nil {
			return nil, err
		}
		for _, change := range put.Changes { // the rules of one method share the change of its version
			if !slices.ContainsFunc(c.Changes, func(other command.SettingChange) bool { return other.Name == change.Name }) {
				c.Changes = append(c.Changes, change)
			}
		}
		warnings = append(warnings, fmt.Sprintf("binding rule %s of auth method %s now names %s instead of %s", b.ID, b.AuthMethod, to, from))
	}
	return warnings, nil
}

// deleteBindingRule serves DELETE /v1/acl/binding-rule/ID.
func (s *Service) deleteBindingRule(x *http.Exchange) error {
	return s.deleteACL(x, func(v command.View) (*command.SettingsChange, error) {
		b, err := acl.BindingRuleByID(v, strings.ToLower(x.PathArg()))
		if err == nil {
			err = x.CheckCAS(b.Modify)
		}
		if err != nil {
			return nil, missing("binding rule", err)
		}
		return acl.DeleteBindingRule(v, b)
	})
}
