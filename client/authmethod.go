package client

import "context"

// AuthMethod says which JWTs may be exchanged for ACL tokens.
type AuthMethod struct {
	// Type must be "jwt".
	Name, Type               string
	DisplayName, Description string `json:",omitempty"`
	// MaxTokenTTL is the lifetime of the method's tokens. Zero means one hour.
	MaxTokenTTL     Duration `json:",omitzero"`
	TokenLocality   string   `json:",omitempty"`
	TokenNameFormat string   `json:",omitempty"`
	// TokenScope is "site" if each token is valid only at the site of its login, and "cluster" if it
	// is valid at every site. Empty means "cluster" for a new method, and keeps the scope in an update.
	TokenScope string `json:",omitempty"`
	// TokenRateLimit is the number of requests per second that each node serves for all tokens with
	// the same issuer and subject. In an update, nil keeps the limit and 0 removes it.
	TokenRateLimit *float64 `json:",omitempty"`
	// Warnings names the rules that admit every repository of GitHub or GitLab. [Client.AuthMethods] adds the
	// grants with {site} that need the scope "site", and [Client.AuthMethod] leaves it empty.
	Warnings []string `json:",omitempty"`
	// Config has the fields of Consul's jwt method, such as JWKSURL and BoundAudiences.
	Config                   map[string]any `json:",omitempty"`
	CreateIndex, ModifyIndex uint64         `json:",omitempty"`
}

// BindingRule gives a role, a policy or a root prefix to the logins that match its selector.
type BindingRule struct {
	ID                      string `json:",omitempty"`
	AuthMethod, Description string
	// Selector is an expression such as `value.team == "a"`. The empty selector matches every login.
	Selector string
	// BindType is "role", "policy" or "root". BindName is the name or the prefix, and may contain
	// claims as ${value.NAME}.
	BindType, BindName       string
	CreateIndex, ModifyIndex uint64 `json:",omitempty"`
	// Warning is set by [Client.PutBindingRule] if the rule admits every repository of GitHub or GitLab.
	Warning string `json:",omitempty"`
}

const (
	authMethodPath  = "/v1/acl/auth-method/"
	bindingRulePath = "/v1/acl/binding-rule/"
)

// AuthMethods returns all auth methods, without their Config.
func (c *Client) AuthMethods(ctx context.Context, opts ...ReadOption) ([]AuthMethod, Meta, error) {
	return call[[]AuthMethod](ctx, c, read(opts).request("/v1/acl/auth-methods"))
}

// AuthMethod returns the auth method with the given name, or an [*Error] with status 404.
func (c *Client) AuthMethod(ctx context.Context, name string, opts ...ReadOption) (AuthMethod, Meta, error) {
	return call[AuthMethod](ctx, c, read(opts).request(authMethodPath+name))
}

// CreateAuthMethod creates an auth method. It fails if the name is in use.
func (c *Client) CreateAuthMethod(ctx context.Context, m AuthMethod) (AuthMethod, Meta, error) {
	return writeACL(ctx, c, authMethodPath, m, 0)
}

// UpdateAuthMethod replaces an auth method. Existing tokens are not changed. If m.ModifyIndex is not
// zero and the method has been modified since that index, it returns [ErrChanged].
func (c *Client) UpdateAuthMethod(ctx context.Context, m AuthMethod) (AuthMethod, Meta, error) {
	return writeACL(ctx, c, authMethodPath+m.Name, m, m.ModifyIndex)
}

// DeleteAuthMethod deletes an auth method, its binding rules and its tokens.
func (c *Client) DeleteAuthMethod(ctx context.Context, name string) (Meta, error) {
	return c.delete(ctx, authMethodPath+name)
}

// BindingRules returns the binding rules of an auth method, or of all methods if method is empty.
func (c *Client) BindingRules(ctx context.Context, method string, opts ...ReadOption) ([]BindingRule, Meta, error) {
	r := read(opts).request("/v1/acl/binding-rules")
	r.query.SetNonEmpty("authmethod", method)
	return call[[]BindingRule](ctx, c, r)
}

// BindingRule returns the binding rule with the given ID, or an [*Error] with status 404.
func (c *Client) BindingRule(ctx context.Context, id string, opts ...ReadOption) (BindingRule, Meta, error) {
	return call[BindingRule](ctx, c, read(opts).request(bindingRulePath+id))
}

// PutBindingRule creates a binding rule if b.ID is empty, and otherwise updates the rule with that
// ID. If b.ModifyIndex is not zero and the rule has been modified since, it returns [ErrChanged].
func (c *Client) PutBindingRule(ctx context.Context, b BindingRule) (BindingRule, Meta, error) {
	return writeACL(ctx, c, bindingRulePath+b.ID, b, b.ModifyIndex)
}

// DeleteBindingRule deletes a binding rule. Existing tokens keep their permissions.
func (c *Client) DeleteBindingRule(ctx context.Context, id string) (Meta, error) {
	return c.deleteACL(ctx, bindingRulePath+id)
}
