package client

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"
)

// Anonymous is the accessor of the token that requests without one have.
const Anonymous = "00000000-0000-0000-0000-000000000002"

// Link names a policy or a role. Either field finds it.
type Link struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
}

// Token is what a secret stands for.
type Token struct {
	// AccessorID names the token where its secret must not be seen.
	AccessorID string `json:",omitempty"`
	// SecretID is what requests show. It is told once, when the token is made.
	SecretID    string `json:",omitempty"`
	Description string
	Policies    []Link
	Roles       []Link
	// Sites and Addresses, if there are some, are where the token holds: at nodes of these sites, for clients at these
	// addresses or in these ranges.
	Sites     []string `json:",omitzero"`
	Addresses []string `json:",omitzero"`
	// Root, if there is one, is the folder that the token sees as the whole store, such as team-a/. It stays.
	Root string `json:",omitempty"`
	// Certificates are names of client certificates that stand for the token, where the servers ask for such.
	Certificates []string `json:",omitzero"`
	// ExpirationTTL is for how long a token that is written is to hold, ExpirationTime when it ends.
	ExpirationTTL  Duration   `json:",omitzero"`
	ExpirationTime *time.Time `json:",omitempty"`
	CreateTime     time.Time  `json:",omitzero"`
	CreateIndex    uint64     `json:",omitempty"`
	ModifyIndex    uint64     `json:",omitempty"`
	// LastUsed is when the token was used last, to the hour, and LastAddress from where; zero when it never was.
	LastUsed    time.Time `json:",omitzero"`
	LastAddress string    `json:",omitempty"`
	// These do nothing here. They are kept for the tools of Consul that have set them.
	Local                                                bool            `json:",omitempty"`
	ServiceIdentities, NodeIdentities, TemplatedPolicies json.RawMessage `json:",omitempty"`
}

// Policy is a set of rules with a name.
type Policy struct {
	ID          string `json:",omitempty"`
	Name        string
	Description string
	// Rules are in HCL or JSON, as Consul has them.
	Rules string
	// Datacenters, if there are some, are those in which the rules count.
	Datacenters []string `json:",omitempty"`
	// Warnings name the rules that do nothing here.
	Warnings    []string `json:",omitempty"`
	CreateIndex uint64   `json:",omitempty"`
	ModifyIndex uint64   `json:",omitempty"`
}

// Role is a set of policies with a name.
type Role struct {
	ID          string `json:",omitempty"`
	Name        string
	Description string
	Policies    []Link
	CreateIndex uint64 `json:",omitempty"`
	ModifyIndex uint64 `json:",omitempty"`
	// These are kept as those of a token are.
	ServiceIdentities, NodeIdentities, TemplatedPolicies json.RawMessage `json:",omitempty"`
}

// Permission is a question: whether a token gives access (read, list or write) to a resource, such as key or
// key_prefix, of a name.
type Permission struct{ Resource, Access, Segment string }

// Decision is the answer, with the rule that decided.
type Decision struct {
	Permission
	Allow bool
	Why   string `json:",omitempty"`
}

// BootstrapACL makes the first token, which may do everything. It can be done once. The token's secret is the one given,
// a UUID, or is drawn if that is empty.
func (c *Client) BootstrapACL(ctx context.Context, secret string) (Token, Meta, error) {
	return callJSON[Token](ctx, c, putRequest("/v1/acl/bootstrap", ""), struct{ BootstrapSecret string }{secret})
}

// Tokens lists all tokens.
func (c *Client) Tokens(ctx context.Context, opts ...ReadOption) ([]Token, Meta, error) {
	return call[[]Token](ctx, c, read(opts).request("/v1/acl/tokens"))
}

// Token returns the token with an accessor, or with "self" that of the client.
func (c *Client) Token(ctx context.Context, accessor string, opts ...ReadOption) (Token, Meta, error) {
	return call[Token](ctx, c, read(opts).request("/v1/acl/token/"+accessor))
}

// TokenBySecret returns the token that has the given secret. It needs acl = "read". Only a hash of the secret is sent, so
// the lookup does not count as a use of that token, and it works for a token that is bound to another site or address.
func (c *Client) TokenBySecret(ctx context.Context, secret string, opts ...ReadOption) (Token, Meta, error) {
	return c.Token(ctx, fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(secret))), opts...)
}

// ErrChanged says that what was to be changed is not as the ModifyIndex that was given: somebody else was faster.
var ErrChanged = errors.New("it was changed since it was read")

// PutToken makes a token, or, when it has an AccessorID, changes that one: with a ModifyIndex only if it is as it was
// then, else ErrChanged.
func (c *Client) PutToken(ctx context.Context, t Token) (Token, Meta, error) {
	return writeACL(ctx, c, "/v1/acl/token/"+t.AccessorID, t, t.ModifyIndex)
}

// DeleteToken ends a token.
func (c *Client) DeleteToken(ctx context.Context, accessor string) (Meta, error) {
	return c.delete(ctx, "/v1/acl/token/"+accessor)
}

// Policies lists all policies, without their rules.
func (c *Client) Policies(ctx context.Context, opts ...ReadOption) ([]Policy, Meta, error) {
	return call[[]Policy](ctx, c, read(opts).request("/v1/acl/policies"))
}

// Policy returns the policy of a name.
func (c *Client) Policy(ctx context.Context, name string, opts ...ReadOption) (Policy, Meta, error) {
	return call[Policy](ctx, c, read(opts).request("/v1/acl/policy/name/"+name))
}

// PutPolicy makes a policy, or, when it has an ID, changes that one, on the condition that PutToken has.
func (c *Client) PutPolicy(ctx context.Context, p Policy) (Policy, Meta, error) {
	return writeACL(ctx, c, "/v1/acl/policy/"+p.ID, p, p.ModifyIndex)
}

// DeletePolicy removes the policy of an ID. Tokens that had it go on without.
func (c *Client) DeletePolicy(ctx context.Context, id string) (Meta, error) {
	return c.delete(ctx, "/v1/acl/policy/"+id)
}

// Roles lists all roles.
func (c *Client) Roles(ctx context.Context, opts ...ReadOption) ([]Role, Meta, error) {
	return call[[]Role](ctx, c, read(opts).request("/v1/acl/roles"))
}

// Role returns the role of a name.
func (c *Client) Role(ctx context.Context, name string, opts ...ReadOption) (Role, Meta, error) {
	return call[Role](ctx, c, read(opts).request("/v1/acl/role/name/"+name))
}

// PutRole makes a role, or, when it has an ID, changes that one, on the condition that PutToken has.
func (c *Client) PutRole(ctx context.Context, r Role) (Role, Meta, error) {
	return writeACL(ctx, c, "/v1/acl/role/"+r.ID, r, r.ModifyIndex)
}

// DeleteRole removes the role of an ID. Tokens that had it go on without.
func (c *Client) DeleteRole(ctx context.Context, id string) (Meta, error) {
	return c.delete(ctx, "/v1/acl/role/"+id)
}

// Authorize says what a token may do: the one with an accessor, or the client's own when that is empty.
func (c *Client) Authorize(ctx context.Context, accessor string, permissions ...Permission) ([]Decision, Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/internal/acl/authorize", contentType: "application/json"}
	r.query.SetNonEmpty("accessor", accessor)
	return callJSON[[]Decision](ctx, c, r, permissions)
}

// writeACL stores a token, policy or role. A nonzero modifyIndex makes the write conditional.
func writeACL[T any](ctx context.Context, c *Client, path string, v T, modifyIndex uint64) (T, Meta, error) {
	r := putRequest(path, "")
	r.query.SetNonZero("cas", modifyIndex)
	stored, meta, err := callJSON[T](ctx, c, r, v)
	if hasCode(err, "changed") {
		err = fmt.Errorf("%w: %w", ErrChanged, err)
	}
	return stored, meta, err
}

// EnvironmentToken is the secret in the file that CONSUL_HTTP_TOKEN_FILE names, else that in CONSUL_HTTP_TOKEN, as
// Consul's tools choose; empty when neither is set.
func EnvironmentToken() (string, error) {
	if path := os.Getenv("CONSUL_HTTP_TOKEN_FILE"); path != "" {
		text, err := readText(path)
		if token := strings.TrimSpace(string(text)); err != nil || token != "" {
			return token, err
		}
	}
	return os.Getenv("CONSUL_HTTP_TOKEN"), nil
}
