package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Tokens, policies and roles are settings of the cluster, so that each site has them:
//
//	acl/token/HASH         a Token, under the hash of its secret; the secret itself is nowhere
//	acl/accessor/ID        the hash of the token with that accessor
//	acl/expiry/TIME/ID     the hash of a token that ends then
//	acl/use/ID             the Use of the token with that accessor
//	acl/certificate/NAME   the hash of the token that certificates of the name stand for
//	acl/policy/ID          a Policy
//	acl/policy-name/NAME   the ID of the policy with that name
//	acl/role/ID, acl/role-name/NAME
//	acl/bootstrap          there once the first token was made; its revision is what a reset names
const (
	spaceTokens    = "acl/token/"
	spaceAccessors = "acl/accessor/"
	spaceExpiries  = "acl/expiry/"
	spaceNames     = "acl/certificate/"
	spacePolicies  = "acl/policy/"
	spaceRoles     = "acl/role/"
	bootstrapped   = "acl/bootstrap"
	// nameIndexSuffix is put before the last slash for the names of things.
	nameIndexSuffix = "-name/"
)

// What is there from the beginning, with the names that it has in Consul.
const (
	ManagementPolicy = "00000000-0000-0000-0000-000000000001"
	ReadOnlyPolicy   = "00000000-0000-0000-0000-000000000002"
	// Anonymous is the accessor of the token that stands for those who name none.
	Anonymous       = "00000000-0000-0000-0000-000000000002"
	anonymousSecret = "anonymous"
)

var builtin = []*Policy{
	{
		ID: ManagementPolicy, Name: "global-management", Description: "Builtin Policy that grants unlimited access",
		Rules: `acl = "write" operator = "write" agent_prefix "" { policy = "write" } key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }`,
	},
	{
		ID: ReadOnlyPolicy, Name: "builtin/global-read-only", Description: "Builtin Policy that grants unlimited read-only access to all components",
		Rules: `acl = "read" operator = "read" agent_prefix "" { policy = "read" } key_prefix "" { policy = "list" } session_prefix "" { policy = "read" }`,
	},
}

// IsBuiltin reports whether a policy is there from the beginning, and stays as it is.
func IsBuiltin(policy string) bool {
	return slices.ContainsFunc(builtin, func(p *Policy) bool { return p.ID == policy })
}

// Records are the settings in which all is kept; a command.View has them.
type Records interface {
	Setting(name string) (value []byte, revision uint64, err error)
	Settings(prefix, after string, fn func(command.Setting) bool) error
}

// ErrNotFound says that there is no token, policy or role of a name. Clients look for its text.
var ErrNotFound = errors.New("ACL not found")

// Revisions are when a record was made and last changed.
type Revisions struct {
	Create uint64 `json:"-"`
	Modify uint64 `json:"-"`
}

// Token is what a secret stands for.
type Token struct {
	Revisions
	// Secret is the hash of the secret: see Hash.
	Secret      string `json:"-"`
	Accessor    string
	Description string   `json:",omitempty"`
	Policies    []string `json:",omitempty"` // IDs
	Roles       []string `json:",omitempty"` // IDs
	Local       bool     `json:",omitempty"`
	Created     time.Time
	Expires     time.Time `json:",omitzero"`
	// Sites and Addresses, where there are some, are those at whose nodes and from which the token holds.
	Sites     []string       `json:",omitempty"`
	Addresses []netip.Prefix `json:",omitempty"`
	// Root is the prefix that the token sees as the whole store; empty: all there is.
	Root string `json:",omitempty"`
	// Certificates are names of client certificates that stand for the token.
	Certificates []string `json:",omitempty"`
	// Identities are those of services, nodes and templates, which Holdfast keeps and gives nothing for.
	Identities map[string]json.RawMessage `json:",omitempty"`
}

// Policy is a set of rules with a name.
type Policy struct {
	Revisions
	ID, Name    string
	Description string   `json:",omitempty"`
	Rules       string   `json:",omitempty"`
	Datacenters []string `json:",omitempty"`
}

// Role is a set of policies with a name.
type Role struct {
	Revisions
	ID, Name    string
	Description string                     `json:",omitempty"`
	Policies    []string                   `json:",omitempty"` // IDs
	Identities  map[string]json.RawMessage `json:",omitempty"`
}

// Hash is what is kept of a secret. Secrets are random, so that nobody can try them all.
func Hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// load reads a record into v; ErrNotFound when there is none.
func load(r Records, name string, v any, at *Revisions) error {
	found := false
	var bad error
	// The record with the very name is the first that begins with it.
	err := r.Settings(name, "", func(s command.Setting) bool {
		if s.Name == name {
			found = true
			bad = decode(&s, v, at)
		}
		return false
	})
	if err == nil && bad == nil && !found {
		bad = ErrNotFound
	}
	return errors.Join(err, bad)
}

func decode(s *command.Setting, v any, at *Revisions) error {
	if err := json.Unmarshal(s.Value, v); err != nil {
		return command.ErrDamaged.With("setting %q: %v", s.Name, err)
	}
	*at = Revisions{s.CreateRevision, s.ModifyRevision}
	return nil
}

// each calls fn for all records of a space.
func each[T any](r Records, space string, at func(*T) *Revisions, fn func(name string, v *T)) error {
	var bad error
	err := r.Settings(space, "", func(s command.Setting) bool {
		v := new(T)
		if bad = decode(&s, v, at(v)); bad == nil {
			fn(strings.TrimPrefix(s.Name, space), v)
		}
		return bad == nil
	})
	return errors.Join(err, bad)
}

// TokenBySecret finds the token of a hash.
func TokenBySecret(r Records, hash string) (*Token, error) {
	t := &Token{Secret: hash}
	err := load(r, spaceTokens+hash, t, &t.Revisions)
	if errors.Is(err, ErrNotFound) && hash == Hash(anonymousSecret) {
		return &Token{Secret: hash, Accessor: Anonymous, Description: "Anonymous Token"}, nil
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

// TokenByAccessor finds the token with an accessor.
func TokenByAccessor(r Records, accessor string) (*Token, error) {
	if accessor == Anonymous {
		return TokenBySecret(r, Hash(anonymousSecret))
	}
	hash, err := lookup(r, spaceAccessors+accessor)
	if err != nil {
		return nil, err
	}
	return TokenBySecret(r, hash)
}

// TokenByCertificate finds the token that a client certificate with one of the names stands for.
func TokenByCertificate(r Records, names []string) (*Token, error) {
	for _, name := range names {
		hash, at, err := r.Setting(spaceNames + name)
		if err != nil {
			return nil, err
		}
		if at > 0 {
			return TokenBySecret(r, string(hash))
		}
	}
	return nil, ErrNotFound
}

// Tokens gives all tokens, that of the anonymous first.
func Tokens(r Records) ([]*Token, error) {
	anonymous, err := TokenByAccessor(r, Anonymous)
	if err != nil {
		return nil, err
	}
	all := []*Token{anonymous}
	err = each(r, spaceTokens, func(t *Token) *Revisions { return &t.Revisions }, func(hash string, t *Token) {
		if t.Secret = hash; t.Accessor != Anonymous {
			all = append(all, t)
		}
	})
	return all, err
}

// PolicyByID finds a policy.
func PolicyByID(r Records, id string) (*Policy, error) {
	for _, p := range builtin {
		if p.ID == id {
			return p, nil
		}
	}
	p := &Policy{}
	if err := load(r, spacePolicies+id, p, &p.Revisions); err != nil {
		return nil, err
	}
	return p, nil
}

// PolicyByName finds a policy.
func PolicyByName(r Records, name string) (*Policy, error) {
	for _, p := range builtin {
		if p.Name == name {
			return p, nil
		}
	}
	id, err := lookup(r, nameOf(spacePolicies, name))
	if err != nil {
		return nil, err
	}
	return PolicyByID(r, id)
}

// Policies gives all policies.
func Policies(r Records) ([]*Policy, error) {
	all := slices.Clone(builtin)
	err := each(r, spacePolicies, func(p *Policy) *Revisions { return &p.Revisions }, func(_ string, p *Policy) { all = append(all, p) })
	return all, err
}

// RoleByID finds a role.
func RoleByID(r Records, id string) (*Role, error) {
	role := &Role{}
	if err := load(r, spaceRoles+id, role, &role.Revisions); err != nil {
		return nil, err
	}
	return role, nil
}

// RoleByName finds a role.
func RoleByName(r Records, name string) (*Role, error) {
	id, err := lookup(r, nameOf(spaceRoles, name))
	if err != nil {
		return nil, err
	}
	return RoleByID(r, id)
}

// Roles gives all roles.
func Roles(r Records) (all []*Role, err error) {
	err = each(r, spaceRoles, func(role *Role) *Revisions { return &role.Revisions }, func(_ string, role *Role) { all = append(all, role) })
	return all, err
}

func nameOf(space, name string) string {
	return strings.TrimSuffix(space, "/") + nameIndexSuffix + name
}

// lookup returns the ID or hash stored in an index setting, or ErrNotFound.
func lookup(r Records, setting string) (string, error) {
	id, at, err := r.Setting(setting)
	if err == nil && at == 0 {
		err = ErrNotFound
	}
	return string(id), err
}

// Bootstrapped is the revision at which the first token was made, or made anew after a reset; 0 when none was.
func Bootstrapped(r Records) (uint64, error) {
	_, at, err := r.Setting(bootstrapped)
	return at, err
}

// Bootstrap is the change that makes the first token, if nobody has made one since the revision at.
func Bootstrap(at uint64, t *Token) *command.SettingsChange {
	c := &command.SettingsChange{Changes: []command.SettingChange{{Name: bootstrapped, Value: []byte(t.Accessor), CAS: true, Index: at}}}
	c.Changes = append(c.Changes, PutToken(nil, t).Changes...)
	return c
}

func put(name string, v any, at uint64) command.SettingChange {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // text, times and JSON that was read
	}
	return command.SettingChange{Name: name, Value: b, CAS: true, Index: at}
}

func expiry(t *Token) string {
	return fmt.Sprintf("%s%s/%s", spaceExpiries, t.Expires.UTC().Format(expiryFormat), t.Accessor)
}

// expiryFormat sorts as the times do.
const expiryFormat = "2006-01-02T15:04:05.000000000Z"

// PutToken is the change that adds a token, or puts it in the place of an old one, if that is as it was.
func PutToken(old, t *Token) *command.SettingsChange {
	c := &command.SettingsChange{}
	if old == nil || old.Modify == 0 {
		c.Changes = append(c.Changes, put(spaceTokens+t.Secret, t, 0),
			command.SettingChange{Name: spaceAccessors + t.Accessor, Value: []byte(t.Secret), CAS: true})
	} else {
		c.Changes = append(c.Changes, put(spaceTokens+t.Secret, t, old.Modify))
		if !old.Expires.IsZero() && !old.Expires.Equal(t.Expires) {
			c.Changes = append(c.Changes, command.SettingChange{Name: expiry(old), Delete: true})
		}
	}
	if !t.Expires.IsZero() && (old == nil || !old.Expires.Equal(t.Expires)) {
		c.Changes = append(c.Changes, command.SettingChange{Name: expiry(t), Value: []byte(t.Secret)})
	}
	var had []string
	if old != nil {
		had = old.Certificates
	}
	for _, name := range t.Certificates {
		if !slices.Contains(had, name) {
			c.Changes = append(c.Changes, command.SettingChange{Name: spaceNames + name, Value: []byte(t.Secret), CAS: true})
		}
	}
	for _, name := range had {
		if !slices.Contains(t.Certificates, name) {
			c.Changes = append(c.Changes, command.SettingChange{Name: spaceNames + name, Delete: true})
		}
	}
	return c
}

// DeleteToken is the change that removes a token, if it is as it was.
func DeleteToken(t *Token) *command.SettingsChange {
	c := &command.SettingsChange{Changes: []command.SettingChange{
		{Name: spaceTokens + t.Secret, Delete: true, CAS: true, Index: t.Modify}, {Name: spaceAccessors + t.Accessor, Delete: true},
		{Name: spaceUses + t.Accessor, Delete: true},
	}}
	if !t.Expires.IsZero() {
		c.Changes = append(c.Changes, command.SettingChange{Name: expiry(t), Delete: true})
	}
	for _, name := range t.Certificates {
		c.Changes = append(c.Changes, command.SettingChange{Name: spaceNames + name, Delete: true})
	}
	return c
}

// maxSwept is how many tokens that have ended go with each that is made. So there are never many, and nobody has to look
// for them.
const maxSwept = 8

// Sweep adds to a change the removal of some tokens that have ended.
func Sweep(r Records, now time.Time, c *command.SettingsChange) error {
	var expired []string // hashes of their secrets
	err := r.Settings(spaceExpiries, "", func(s command.Setting) bool {
		at, _, _ := strings.Cut(strings.TrimPrefix(s.Name, spaceExpiries), "/")
		expires, err := time.Parse(expiryFormat, at)
		if err != nil || expires.After(now) || len(expired) == maxSwept {
			return false
		}
		expired = append(expired, string(s.Value))
		return true
	})
	for _, hash := range expired {
		t, terr := TokenBySecret(r, hash)
		if terr != nil {
			return errors.Join(err, terr)
		}
		c.Changes = append(c.Changes, DeleteToken(t).Changes...)
	}
	return err
}

// PutPolicy is the change that adds a policy, or puts it in the place of an old one, if that is as it was.
func PutPolicy(old, p *Policy) *command.SettingsChange {
	oldName, at := "", uint64(0)
	if old != nil {
		oldName, at = old.Name, old.Modify
	}
	return putNamed(spacePolicies, p.ID, oldName, p.Name, p, at)
}

// PutRole is PutPolicy for a role.
func PutRole(old, role *Role) *command.SettingsChange {
	oldName, at := "", uint64(0)
	if old != nil {
		oldName, at = old.Name, old.Modify
	}
	return putNamed(spaceRoles, role.ID, oldName, role.Name, role, at)
}

func putNamed(space, id, oldName, name string, v any, at uint64) *command.SettingsChange {
	c := &command.SettingsChange{Changes: []command.SettingChange{put(space+id, v, at)}}
	if oldName != name {
		if oldName != "" {
			c.Changes = append(c.Changes, command.SettingChange{Name: nameOf(space, oldName), Delete: true})
		}
		c.Changes = append(c.Changes, command.SettingChange{Name: nameOf(space, name), Value: []byte(id), CAS: true})
	}
	return c
}

// DeletePolicy is the change that removes a policy. Tokens that had it go on without.
func DeletePolicy(p *Policy) *command.SettingsChange {
	return deleteNamed(spacePolicies, p.ID, p.Name, p.Modify)
}

// DeleteRole is DeletePolicy for a role.
func DeleteRole(r *Role) *command.SettingsChange {
	return deleteNamed(spaceRoles, r.ID, r.Name, r.Modify)
}

func deleteNamed(space, id, name string, at uint64) *command.SettingsChange {
	return &command.SettingsChange{Changes: []command.SettingChange{{Name: space + id, Delete: true, CAS: true, Index: at}, {Name: nameOf(space, name), Delete: true}}}
}
