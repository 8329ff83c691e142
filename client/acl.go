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

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/tlsfiles"
)

// Anonymous is the accessor ID of the anonymous token, which applies to requests that carry no
// token.
const Anonymous = "00000000-0000-0000-0000-000000000002"

// Link refers to a policy or a role. It is enough to set either ID or Name.
type Link struct {
	ID   string `json:",omitempty"`
	Name string `json:",omitempty"`
}

// Token is an ACL token. It grants the rights of its policies and roles to requests that carry its
// secret.
type Token struct {
	// AccessorID is the public identifier of the token. Unlike the secret, it is safe to display
	// and log.
	AccessorID string `json:",omitempty"`
	// SecretID is the secret that authenticates requests (see Config.Token). The server returns it
	// only once, when it creates the token.
	SecretID    string `json:",omitempty"`
	Description string
	Policies    []Link
	Roles       []Link
	// Sites, if not empty, restricts the token to nodes at these sites, each given as a name, a
	// pattern such as "shop-*" or a label such as "region=north". Addresses, if not empty,
	// restricts it to clients with these IP addresses or in these CIDR ranges.
	Sites     []string `json:",omitzero"`
	Addresses []string `json:",omitzero"`
	// Root, if not empty, is a key prefix such as "team-a/" that the token sees as the whole store.
	// It cannot be changed after the token is created.
	Root string `json:",omitempty"`
	// PerSite is set by the server if {site} in Root stands for the name of a site. It does not in a
	// token that an earlier version has created.
	PerSite bool `json:",omitempty"`
	// Warnings is set by the server in the result of PutToken, if Root may not work as intended.
	Warnings []string `json:",omitempty"`
	// RateLimit is the number of requests per second that each node serves for the token. In an update,
	// nil keeps the current limit and 0 removes it.
	RateLimit *float64 `json:",omitempty"`
	// Certificates lists the names in TLS client certificates that authenticate as this token. It
	// applies only to servers that request client certificates.
	Certificates []string `json:",omitzero"`
	// ExpirationTTL sets the lifetime of the token when it is written. ExpirationTime is the time
	// at which the token expires, or nil if it does not expire.
	ExpirationTTL  Duration   `json:",omitzero"`
	ExpirationTime *time.Time `json:",omitempty"`
	CreateTime     time.Time  `json:",omitzero"`
	CreateIndex    uint64     `json:",omitempty"`
	ModifyIndex    uint64     `json:",omitempty"`
	// LastUsed is the time of the token's last use, accurate to one hour, and LastAddress is the
	// client's address at that time. Both are zero if the token was never used.
	LastUsed    time.Time `json:",omitzero"`
	LastAddress string    `json:",omitempty"`
	// AuthMethod and Name are set by the server if a login has created the token.
	AuthMethod, Name string `json:",omitempty"`
	// The remaining fields have no effect in Holdfast. They are stored for compatibility with
	// Consul's tools.
	Local                                                bool            `json:",omitempty"`
	ServiceIdentities, NodeIdentities, TemplatedPolicies json.RawMessage `json:",omitempty"`
}

// Policy is a named set of ACL rules.
type Policy struct {
	ID          string `json:",omitempty"`
	Name        string
	Description string
	// Rules holds the rules in Consul's HCL or JSON syntax.
	Rules string
	// Datacenters, if not empty, restricts the policy to these datacenters.
	Datacenters []string `json:",omitempty"`
	// Warnings is set by the server. It describes rules that have no effect in Holdfast.
	Warnings    []string `json:",omitempty"`
	CreateIndex uint64   `json:",omitempty"`
	ModifyIndex uint64   `json:",omitempty"`
}

// Role is a named set of ACL policies that can be attached to tokens.
type Role struct {
	ID          string `json:",omitempty"`
	Name        string
	Description string
	Policies    []Link
	CreateIndex uint64 `json:",omitempty"`
	ModifyIndex uint64 `json:",omitempty"`
	// These fields have no effect in Holdfast. They are stored for compatibility with Consul's
	// tools.
	ServiceIdentities, NodeIdentities, TemplatedPolicies json.RawMessage `json:",omitempty"`
}

// Permission describes an operation for [Client.Authorize] to check. Resource is a resource type
// such as "key" or "key_prefix", Access is "read", "list" or "write", and Segment is the name of
// the resource, such as the key.
type Permission struct{ Resource, Access, Segment string }

// Decision is the result of checking one [Permission]. Allow reports whether the token has the
// permission, and Why describes the rule that decided.
type Decision struct {
	Permission
	Allow bool
	Why   string `json:",omitempty"`
	// Partly is set if a prefix is denied as a whole, but some names under it are allowed.
	Partly bool `json:",omitempty"`
	// ExposedTo is set by [Client.AuthorizeCopy].
	ExposedTo string `json:",omitempty"`
	// Examples has a key for each rule that could affect a copy. [Client.AuthorizeCopy] sets it if it gets no keys
	// and the token has acl:read.
	Examples []string `json:",omitempty"`
	// Site is the site at which the decision holds. It is set if the token uses {site}, and by AuthorizeAt.
	Site string `json:",omitempty"`
}

// BootstrapACL creates and returns the initial management token, which has all rights. It fails if
// the cluster is already bootstrapped. secret must be a UUID, or empty to have the server generate
// one.
func (c *Client) BootstrapACL(ctx context.Context, secret string) (Token, Meta, error) {
	return callJSON[Token](ctx, c, putRequest("/v1/acl/bootstrap", ""), struct{ BootstrapSecret string }{secret})
}

// ACLMode returns the ACL mode that all nodes of the cluster enforce at least. It is "unknown" during an
// upgrade from a version that recorded none. Any token may read it.
func (c *Client) ACLMode(ctx context.Context) (command.ACLMode, Meta, error) {
	v, meta, err := c.ACLStatus(ctx)
	return v.Mode, meta, err
}

// ACLStatus is like ACLMode, and also reports whether an upgrade or a recovery has left the cluster more open than it was.
func (c *Client) ACLStatus(ctx context.Context) (command.ACLStatus, Meta, error) {
	return call[command.ACLStatus](ctx, c, getRequest("/v1/acl/mode"))
}

// SetACLMode turns ACLs on or off for the whole cluster. It needs a token with acl write permission, even
// while ACLs are off, and fails if a voter was started with stricter flags.
func (c *Client) SetACLMode(ctx context.Context, mode command.ACLMode) (Meta, error) {
	_, meta, err := callJSON[bool](ctx, c, putRequest("/v1/acl/mode", ""), struct{ Mode command.ACLMode }{mode})
	return meta, err
}

// Tokens returns all ACL tokens, without their secrets.
func (c *Client) Tokens(ctx context.Context, opts ...ReadOption) ([]Token, Meta, error) {
	return call[[]Token](ctx, c, read(opts).request("/v1/acl/tokens"))
}

// Token returns the ACL token with the given accessor ID. The accessor "self" selects the client's
// own token. If the token does not exist, the error matches [ErrForbidden].
func (c *Client) Token(ctx context.Context, accessor string, opts ...ReadOption) (Token, Meta, error) {
	return call[Token](ctx, c, read(opts).request("/v1/acl/token/"+accessor))
}

// TokenBySecret returns the ACL token that has the given secret. It requires acl = "read". Only a
// hash of the secret is sent, so the lookup does not count as a use of that token, and it works for
// a token that is restricted to another site or address.
func (c *Client) TokenBySecret(ctx context.Context, secret string, opts ...ReadOption) (Token, Meta, error) {
	return c.Token(ctx, fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(secret))), opts...)
}

// ErrChanged is returned by [Client.PutToken], [Client.PutPolicy] and [Client.PutRole] if the
// stored object was modified after the given ModifyIndex.
var ErrChanged = errors.New("the object was modified after it was read")

// PutToken creates an ACL token if t.AccessorID is empty, and otherwise updates the token with that
// ID. It returns the stored token, which includes SecretID only if the token is new.
//
// If t.ModifyIndex is not zero, the update is a check-and-set: it fails with [ErrChanged] if the
// token has been modified since that index.
func (c *Client) PutToken(ctx context.Context, t Token) (Token, Meta, error) {
	return writeACL(ctx, c, "/v1/acl/token/"+t.AccessorID, t, t.ModifyIndex)
}

// DeleteToken deletes the ACL token with the given accessor ID.
func (c *Client) DeleteToken(ctx context.Context, accessor string) (Meta, error) {
	return c.deleteACL(ctx, "/v1/acl/token/"+accessor)
}

// Policies returns all ACL policies, without their rules.
func (c *Client) Policies(ctx context.Context, opts ...ReadOption) ([]Policy, Meta, error) {
	return call[[]Policy](ctx, c, read(opts).request("/v1/acl/policies"))
}

// Policy returns the ACL policy with the given name, including its rules. If the policy does not
// exist, it returns an [*Error] with status 404.
func (c *Client) Policy(ctx context.Context, name string, opts ...ReadOption) (Policy, Meta, error) {
	return call[Policy](ctx, c, read(opts).request("/v1/acl/policy/name/"+name))
}

// PutPolicy creates an ACL policy if p.ID is empty, and otherwise updates the policy with that ID.
// It returns the stored policy. If p.ModifyIndex is not zero and the policy has been modified since
// that index, PutPolicy returns [ErrChanged].
func (c *Client) PutPolicy(ctx context.Context, p Policy) (Policy, Meta, error) {
	return writeACL(ctx, c, "/v1/acl/policy/"+p.ID, p, p.ModifyIndex)
}

// DeletePolicy deletes the ACL policy with the given ID. Tokens that had the policy remain valid,
// but lose its rules.
func (c *Client) DeletePolicy(ctx context.Context, id string) (Meta, error) {
	return c.deleteACL(ctx, "/v1/acl/policy/"+id)
}

// Roles returns all ACL roles.
func (c *Client) Roles(ctx context.Context, opts ...ReadOption) ([]Role, Meta, error) {
	return call[[]Role](ctx, c, read(opts).request("/v1/acl/roles"))
}

// Role returns the ACL role with the given name. If the role does not exist, it returns an [*Error]
// with status 404.
func (c *Client) Role(ctx context.Context, name string, opts ...ReadOption) (Role, Meta, error) {
	return call[Role](ctx, c, read(opts).request("/v1/acl/role/name/"+name))
}

// PutRole creates an ACL role if r.ID is empty, and otherwise updates the role with that ID. It
// returns the stored role. If r.ModifyIndex is not zero and the role has been modified since that
// index, PutRole returns [ErrChanged].
func (c *Client) PutRole(ctx context.Context, r Role) (Role, Meta, error) {
	return writeACL(ctx, c, "/v1/acl/role/"+r.ID, r, r.ModifyIndex)
}

// DeleteRole deletes the ACL role with the given ID. Tokens that had the role remain valid, but
// lose its policies.
func (c *Client) DeleteRole(ctx context.Context, id string) (Meta, error) {
	return c.deleteACL(ctx, "/v1/acl/role/"+id)
}

// Authorize checks whether the token with the given accessor ID has each of the permissions, and
// returns one decision for each. An empty accessor selects the client's own token.
func (c *Client) Authorize(ctx context.Context, accessor string, permissions ...Permission) ([]Decision, Meta, error) {
	return c.AuthorizeAt(ctx, "", accessor, permissions...)
}

// AuthorizeAt is like [Client.Authorize], but checks the token as a node at the given site would. If
// site is empty, the responding node uses its own site.
func (c *Client) AuthorizeAt(ctx context.Context, site, accessor string, permissions ...Permission) ([]Decision, Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/internal/acl/authorize", contentType: "application/json"}
	r.query.SetNonEmpty("accessor", accessor)
	r.query.SetNonEmpty("site", site)
	return callJSON[[]Decision](ctx, c, r, permissions)
}

// AuthorizeCopy returns a decision for the prefix from, and then one for each key that is about to be copied to the prefix to.
// ExposedTo names a reader that is denied the key, but may read its copy. For the prefix, it means that this is possible.
func (c *Client) AuthorizeCopy(ctx context.Context, from, to string, keys ...string) ([]Decision, Meta, error) {
	asked := []any{struct{ Resource, Access, Segment, CopyTo string }{"key_prefix", "read", from, to}}
	for _, key := range keys {
		asked = append(asked, Permission{"key", "read", key})
	}
	return callJSON[[]Decision](ctx, c, request{method: http.MethodPost, path: "/v1/internal/acl/authorize", contentType: "application/json"}, asked)
}

func (c *Client) deleteACL(ctx context.Context, path string) (Meta, error) {
	return c.doMeta(ctx, request{method: http.MethodDelete, path: path, write: true}, new(bool))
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

// EnvironmentToken returns the ACL token that Consul's environment variables specify, for use as
// [Config].Token. Like Consul's tools, it prefers the contents of the file named by
// CONSUL_HTTP_TOKEN_FILE, and falls back to CONSUL_HTTP_TOKEN. It returns "" if neither is set, and
// an error if the file cannot be read. To follow that file, also set [Config].TokenFile to its path.
func EnvironmentToken() (string, error) {
	if path := os.Getenv("CONSUL_HTTP_TOKEN_FILE"); path != "" {
		text, err := tlsfiles.ReadText(path)
		if token := strings.TrimSpace(string(text)); err != nil || token != "" {
			return token, err
		}
	}
	return os.Getenv("CONSUL_HTTP_TOKEN"), nil
}
