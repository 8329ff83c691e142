package acl

import (
	"cmp"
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

// Tokens, policies and roles are stored as cluster settings, so they are replicated to every site:
//
//	acl/token/HASH         a Token, keyed by the hash of its secret; the secret is not stored
//	acl/accessor/ID        the hash of the token with that accessor ID
//	acl/expiry/TIME/ID     the hash of a token that expires at that time
//	acl/use/ID             the Use of the token with that accessor ID
//	acl/certificate/NAME   the hash of the token for client certificates with that name
//	acl/policy/ID          a Policy
//	acl/policy-name/NAME   the ID of the policy with that name
//	acl/role/ID            a Role
//	acl/role-name/NAME     the ID of the role with that name
//	acl/bootstrap          exists after bootstrapping; a reset must specify its revision
const (
	spaceTokens    = command.SettingsOfSecrets
	spaceAccessors = command.SettingsOfAccessors
	spaceExpiries  = command.SettingsOfExpiries
	spaceNames     = "acl/certificate/"
	spacePolicies  = "acl/policy/"
	spaceRoles     = "acl/role/"
	bootstrapped   = command.SettingACLBootstrap
	// nameIndexSuffix turns the prefix of a kind of record into the prefix of its index by name. It
	// replaces the trailing slash, so that "acl/policy/" becomes "acl/policy-name/".
	nameIndexSuffix = "-name/"
	// hashedName precedes the hash that stands for a long name in that index. No valid name has it.
	hashedName = "#"
)

// The IDs of the built-in policies and the anonymous token. They are the same as in Consul.
const (
	ManagementPolicy = "00000000-0000-0000-0000-000000000001"
	ReadOnlyPolicy   = "00000000-0000-0000-0000-000000000002"
	// Anonymous is the accessor ID of the token that applies to requests without a token.
	Anonymous = "00000000-0000-0000-0000-000000000002"
	// AnonymousSecret is the secret of that token.
	AnonymousSecret = "anonymous"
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

// IsBuiltin reports whether the policy with the given ID is built in, and therefore cannot be
// changed.
func IsBuiltin(policy string) bool {
	return slices.ContainsFunc(builtin, func(p *Policy) bool { return p.ID == policy })
}

// Records provides read access to the cluster settings in which ACL data is stored. command.View
// implements it.
type Records interface {
	Setting(name string) (value []byte, revision uint64, err error)
	Settings(prefix, after string, fn func(command.Setting) bool) error
}

// ErrNotFound means that a token, policy or role does not exist. Consul's clients match its text,
// so it must not change.
var ErrNotFound = errors.New(command.ACLNotFound)

// Revisions holds the revisions at which a record was created and last modified.
type Revisions struct {
	Create uint64 `json:"-"`
	Modify uint64 `json:"-"`
}

// Token is the stored form of an ACL token.
type Token struct {
	Revisions
	// Secret is the hash of the token's secret (see Hash), not the secret itself.
	Secret      string `json:"-"`
	Accessor    string
	Description string   `json:",omitempty"`
	Policies    []string `json:",omitempty"` // IDs
	Roles       []string `json:",omitempty"` // IDs
	Local       bool     `json:",omitempty"`
	Created     time.Time
	Expires     time.Time `json:",omitzero"`
	// Sites and Addresses, if not empty, restrict the token to nodes at the sites that these
	// selectors match, and to clients in these address ranges.
	Sites     []string       `json:",omitempty"`
	Addresses []netip.Prefix `json:",omitempty"`
	// BySelector records that a pattern or a label was put into Sites, which older members do not match.
	BySelector bool `json:",omitempty"`
	// Root is the key prefix that the token sees as the whole store. It is empty for an unconfined
	// token.
	Root string `json:",omitempty"`
	// PerSite is set if {site} in Root stands for the name of a site.
	PerSite bool `json:",omitempty"`
	// RateLimit, if not 0, is the number of requests per second that each node serves for the token.
	// Tokens with the same non-empty RateGroup share that limit.
	RateLimit float64 `json:",omitempty"`
	RateGroup string  `json:",omitempty"`
	// Certificates lists the names in client certificates that authenticate as this token.
	Certificates []string `json:",omitempty"`
	// AuthMethod is set if a login has created the token. Workload is then a hash of the issuer and
	// the subject of the JWT, and Name follows the method's TokenNameFormat.
	AuthMethod string `json:",omitempty"`
	Workload   string `json:",omitempty"`
	Name       string `json:",omitempty"`
	// Identities holds Consul's service identities, node identities and templated policies. They
	// are stored but grant nothing.
	Identities map[string]json.RawMessage `json:",omitempty"`
}

// Policy is a named set of rules.
type Policy struct {
	Revisions
	ID, Name    string
	Description string   `json:",omitempty"`
	Rules       string   `json:",omitempty"`
	Datacenters []string `json:",omitempty"`
	// PerSite is set if {site} in Rules stands for the name of a site.
	PerSite bool `json:",omitempty"`
}

// Role is a named set of policies.
type Role struct {
	Revisions
	ID, Name    string
	Description string                     `json:",omitempty"`
	Policies    []string                   `json:",omitempty"` // IDs
	Identities  map[string]json.RawMessage `json:",omitempty"`
}

// Hash returns the hash under which a token's secret is stored. A fast, unsalted hash is sufficient
// because secrets are random and cannot be guessed.
func Hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// load decodes the setting with the given name into v. It returns ErrNotFound if there is none.
func load(r Records, name string, v any, at *Revisions) error {
	found := false
	var bad error
	// Settings lists by prefix in sorted order, so an exact match can only be the first result.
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
		return command.ErrCorrupt.With("setting %q: %v", s.Name, err)
	}
	*at = Revisions{s.CreateRevision, s.ModifyRevision}
	return nil
}

// each calls fn for every record whose setting name starts with the prefix passed as space.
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

// TokenBySecret returns the token whose secret has the given hash, or ErrNotFound.
func TokenBySecret(r Records, hash string) (*Token, error) {
	t := &Token{Secret: hash}
	err := load(r, spaceTokens+hash, t, &t.Revisions)
	if errors.Is(err, ErrNotFound) && hash == Hash(AnonymousSecret) {
		return &Token{Secret: hash, Accessor: Anonymous, Description: "Anonymous Token"}, nil
	}
	if err != nil {
		return nil, err
	}
	return t, nil
}

// TokenByAccessor returns the token with the given accessor ID, or ErrNotFound.
func TokenByAccessor(r Records, accessor string) (*Token, error) {
	if accessor == Anonymous {
		return TokenBySecret(r, Hash(AnonymousSecret))
	}
	hash, err := lookup(r, spaceAccessors+accessor)
	if err != nil {
		return nil, err
	}
	return TokenBySecret(r, hash)
}

// TokenByCertificate returns the token for the first of a client certificate's names that has one,
// or ErrNotFound.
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

// Tokens returns all tokens, starting with the anonymous token.
func Tokens(r Records) ([]*Token, error) {
	anonymous, err := TokenByAccessor(r, Anonymous)
	if err != nil {
		return nil, err
	}
	all := []*Token{anonymous}
	err = each(r, spaceTokens, func(t *Token) *Revisions { return &t.Revisions }, func(hash string, t *Token) {
		t.Secret = hash
		if t.Accessor != Anonymous {
			all = append(all, t)
		}
	})
	return all, err
}

// PolicyByID returns the policy with the given ID, or ErrNotFound.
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

// PolicyByName returns the policy with the given name, or ErrNotFound.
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

// Policies returns all policies, starting with the built-in ones.
func Policies(r Records) ([]*Policy, error) {
	all := slices.Clone(builtin)
	err := each(r, spacePolicies, func(p *Policy) *Revisions { return &p.Revisions }, func(_ string, p *Policy) { all = append(all, p) })
	return all, err
}

// RoleByID returns the role with the given ID, or ErrNotFound.
func RoleByID(r Records, id string) (*Role, error) {
	role := &Role{}
	if err := load(r, spaceRoles+id, role, &role.Revisions); err != nil {
		return nil, err
	}
	return role, nil
}

// RoleByName returns the role with the given name, or ErrNotFound.
func RoleByName(r Records, name string) (*Role, error) {
	id, err := lookup(r, nameOf(spaceRoles, name))
	if err != nil {
		return nil, err
	}
	return RoleByID(r, id)
}

// Roles returns all roles.
func Roles(r Records) (all []*Role, err error) {
	err = each(r, spaceRoles, func(role *Role) *Revisions { return &role.Revisions }, func(_ string, role *Role) { all = append(all, role) })
	return all, err
}

// nameOf returns the setting that holds the ID of the policy or role with the given name. A name that
// is too long for a setting is replaced by hashedName and its hash.
func nameOf(space, name string) string {
	index := strings.TrimSuffix(space, "/") + nameIndexSuffix
	if len(index)+len(name) > command.MaxSettingName {
		return index + hashedName + Hash(name)
	}
	return index + name
}

// lookup returns the ID or hash stored in an index setting, or ErrNotFound.
func lookup(r Records, setting string) (string, error) {
	id, at, err := r.Setting(setting)
	if err == nil && at == 0 {
		err = ErrNotFound
	}
	return string(id), err
}

// Bootstrapped returns the revision of the most recent ACL bootstrap, or 0 if there has been none.
func Bootstrapped(r Records) (uint64, error) {
	_, at, err := r.Setting(bootstrapped)
	return at, err
}

// Bootstrap returns a change that creates the initial management token t. The first argument is the
// revision that the caller got from Bootstrapped. The change applies only if there has been no
// other bootstrap since then.
func Bootstrap(at uint64, t *Token) *command.SettingsChange {
	c := &command.SettingsChange{Changes: []command.SettingChange{{Name: bootstrapped, Value: []byte(t.Accessor), CAS: true, Index: at}}}
	c.Changes = append(c.Changes, PutToken(nil, t).Changes...)
	return c
}

func put(name string, v any, at uint64) command.SettingChange {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // Records hold only strings, times and valid JSON.
	}
	return command.SettingChange{Name: name, Value: b, CAS: true, Index: at}
}

func expiry(t *Token) string {
	return fmt.Sprintf("%s%s/%s", spaceExpiries, t.Expires.UTC().Format(expiryFormat), t.Accessor)
}

// expiryFormat has a fixed width, so that formatted times sort chronologically.
const expiryFormat = "2006-01-02T15:04:05.000000000Z"

// PutToken returns a change that creates t if old is nil, and otherwise replaces old with t. The
// change applies only if old has not been modified since it was read.
func PutToken(old, t *Token) *command.SettingsChange {
	c := &command.SettingsChange{}
	if old == nil || old.Modify == 0 {
		c.Changes = append(c.Changes, put(spaceTokens+t.Secret, t, 0),
			command.SettingChange{Name: spaceAccessors + t.Accessor, Value: []byte(t.Secret), CAS: true})
		if t.AuthMethod != "" {
			c.Changes = append(c.Changes, command.SettingChange{Name: loginIndex(t), Value: []byte(t.Secret)})
		}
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

// DeleteToken returns a change that deletes t and its index entries. The change applies only if t
// has not been modified since it was read.
func DeleteToken(t *Token) *command.SettingsChange {
	c := &command.SettingsChange{Changes: []command.SettingChange{
		{Name: spaceTokens + t.Secret, Delete: true, CAS: true, Index: t.Modify}, {Name: spaceAccessors + t.Accessor, Delete: true},
		{Name: spaceUses + t.Accessor, Delete: true},
	}}
	if t.AuthMethod != "" {
		c.Changes = append(c.Changes, command.SettingChange{Name: loginIndex(t), Delete: true})
	}
	if !t.Expires.IsZero() {
		c.Changes = append(c.Changes, command.SettingChange{Name: expiry(t), Delete: true})
	}
	for _, name := range t.Certificates {
		c.Changes = append(c.Changes, command.SettingChange{Name: spaceNames + name, Delete: true})
	}
	return c
}

// RepeatDeletions returns the changes that delete the tokens with the given hashes, if they are unchanged since
// the revision common. It spares management tokens unless an unrestricted one remains, because the recovery
// may have lost their successors.
func RepeatDeletions(v command.View, hashes []string, common uint64) (changes []command.SettingChange, err error) {
	all, err := Tokens(v)
	manages := func(t *Token) bool { return slices.Contains(t.Policies, ManagementPolicy) }
	remains := slices.ContainsFunc(all, func(t *Token) bool {
		unrestricted := t.Expires.IsZero() && t.Root == "" && len(t.Sites)+len(t.Addresses) == 0
		return manages(t) && unrestricted && !slices.Contains(hashes, t.Secret)
	})
	for _, t := range all {
		spared := t.Accessor == Anonymous || (!remains && manages(t))
		if slices.Contains(hashes, t.Secret) && t.Modify <= common && !spared {
			changes = append(changes, DeleteToken(t).Changes...)
		}
	}
	return changes, err
}

// maxSwept is the number of expired tokens that are deleted whenever a token is created. This keeps
// the number of expired tokens small without a background task.
const maxSwept = 8

// Sweep adds the deletion of up to maxSwept expired tokens to c.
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

// PutPolicy returns a change that creates p if old is nil, and otherwise replaces old with p. The
// change applies only if old has not been modified since it was read.
func PutPolicy(old, p *Policy) *command.SettingsChange {
	old = cmp.Or(old, &Policy{})
	return putNamed(spacePolicies, p.ID, old.Name, p.Name, p, old.Modify)
}

// PutRole is like PutPolicy, but for a role.
func PutRole(old, role *Role) *command.SettingsChange {
	old = cmp.Or(old, &Role{})
	return putNamed(spaceRoles, role.ID, old.Name, role.Name, role, old.Modify)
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

// DeletePolicy returns a change that deletes p. Tokens that refer to the policy remain valid, but
// lose its rules.
func DeletePolicy(p *Policy) *command.SettingsChange {
	return deleteNamed(spacePolicies, p.ID, p.Name, p.Modify)
}

// DeleteRole is like DeletePolicy, but for a role.
func DeleteRole(r *Role) *command.SettingsChange {
	return deleteNamed(spaceRoles, r.ID, r.Name, r.Modify)
}

func deleteNamed(space, id, name string, at uint64) *command.SettingsChange {
	return &command.SettingsChange{
		Changes: []command.SettingChange{{Name: space + id, Delete: true, CAS: true, Index: at}, {Name: nameOf(space, name), Delete: true}},
	}
}
