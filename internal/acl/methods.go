package acl

import (
	"encoding/json"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Auth methods and binding rules are stored as cluster settings, which edges do not receive:
//
//	acl/auth/method/NAME              an AuthMethod
//	acl/auth/rule/NAME/ID             a BindingRule of that method
//	acl/auth/version/NAME             changes whenever the method or one of its rules does
//	acl/auth/token/HASH/WORKLOAD/ID   the hash of a token that a login has created; see loginsOf
const (
	spaceMethods  = command.SettingsOfLogins + "method/"
	spaceBindings = command.SettingsOfLogins + "rule/"
	spaceVersions = command.SettingsOfLogins + "version/"
	spaceLogins   = command.SettingsOfLoginTokens
)

// AuthMethod says which JWTs may be exchanged for tokens. Package login interprets it.
type AuthMethod struct {
	Revisions
	Name, Type      string
	DisplayName     string        `json:",omitempty"`
	Description     string        `json:",omitempty"`
	MaxTokenTTL     time.Duration `json:",omitempty"`
	TokenLocality   string        `json:",omitempty"`
	TokenScope      string        `json:",omitempty"` // command.TokenScopeSite, or empty for the cluster
	TokenNameFormat string        `json:",omitempty"`
	TokenRateLimit  float64       `json:",omitempty"`
	Config          json.RawMessage
}

// BindingRule gives a role, a policy or a root prefix to the logins that match its selector.
type BindingRule struct {
	Revisions
	ID, AuthMethod     string
	Description        string `json:",omitempty"`
	Selector           string `json:",omitempty"`
	BindType, BindName string
	// PerSite is set if BindName is a root prefix with {site}.
	PerSite bool `json:",omitempty"`
}

// AuthMethodByName returns the auth method with the given name, or ErrNotFound.
func AuthMethodByName(r Records, name string) (*AuthMethod, error) {
	m := &AuthMethod{}
	if err := load(r, spaceMethods+name, m, &m.Revisions); err != nil {
		return nil, err
	}
	return m, nil
}

// AuthMethods returns all auth methods.
func AuthMethods(r Records) (all []*AuthMethod, err error) {
	err = each(r, spaceMethods, func(m *AuthMethod) *Revisions { return &m.Revisions }, func(_ string, m *AuthMethod) { all = append(all, m) })
	return all, err
}

// BindingRules returns the binding rules of an auth method, or of all methods if method is empty.
func BindingRules(r Records, method string) (all []*BindingRule, err error) {
	space := spaceBindings
	if method != "" {
		space += method + "/"
	}
	err = each(r, space, func(b *BindingRule) *Revisions { return &b.Revisions }, func(_ string, b *BindingRule) { all = append(all, b) })
	return all, err
}

// BindingRuleByID returns the binding rule with the given ID, or ErrNotFound.
func BindingRuleByID(r Records, id string) (*BindingRule, error) {
	all, err := BindingRules(r, "")
	if err != nil {
		return nil, err
	}
	for _, b := range all {
		if b.ID == id {
			return b, nil
		}
	}
	return nil, ErrNotFound
}

// MethodVersion returns the revision of the last change of an auth method or of one of its binding
// rules. It returns 0 if the method does not exist.
func MethodVersion(r Records, method string) (uint64, error) {
	_, at, err := r.Setting(spaceVersions + method)
	return at, err
}

// changeMethod returns a command that applies changes only if neither the method nor its rules have
// been modified since r was opened. A rule can therefore neither outlive its method, nor refer to a
// claim that the method no longer maps.
func changeMethod(r Records, method string, changes ...command.SettingChange) (*command.SettingsChange, error) {
	at, err := MethodVersion(r, method)
	version := command.SettingChange{Name: spaceVersions + method, Value: strconv.AppendUint(nil, at, 10), CAS: true, Index: at}
	return &command.SettingsChange{Changes: append(changes, version)}, err
}

// PutAuthMethod returns a change that stores m. m.Modify is 0 for a new method.
func PutAuthMethod(r Records, m *AuthMethod) (*command.SettingsChange, error) {
	return changeMethod(r, m.Name, put(spaceMethods+m.Name, m, m.Modify))
}

// DeleteAuthMethod returns a change that deletes an auth method and its binding rules. The caller
// must delete its tokens; see DeleteLogins.
func DeleteAuthMethod(r Records, name string) (*command.SettingsChange, error) {
	at, err := MethodVersion(r, name)
	if err != nil {
		return nil, err
	}
	c := &command.SettingsChange{Changes: []command.SettingChange{
		{Name: spaceMethods + name, Delete: true}, {Name: spaceVersions + name, Delete: true, CAS: true, Index: at},
	}}
	rules, err := BindingRules(r, name)
	for _, b := range rules {
		c.Changes = append(c.Changes, command.SettingChange{Name: b.setting(), Delete: true})
	}
	return c, err
}

func (b *BindingRule) setting() string { return spaceBindings + b.AuthMethod + "/" + b.ID }

// PutBindingRule returns a change that stores b. b.Modify is 0 for a new rule.
func PutBindingRule(r Records, b *BindingRule) (*command.SettingsChange, error) {
	return changeMethod(r, b.AuthMethod, put(b.setting(), b, b.Modify))
}

// DeleteBindingRule returns a change that deletes b.
func DeleteBindingRule(r Records, b *BindingRule) (*command.SettingsChange, error) {
	return changeMethod(r, b.AuthMethod, command.SettingChange{Name: b.setting(), Delete: true})
}

// loginsOf returns the prefix of the index of an auth method's tokens. It uses a hash of the name,
// because the names of settings are limited in length.
func loginsOf(method string) string { return spaceLogins + Hash(method)[:32] + "/" }

// loginIndex returns the name of the index entry of a token that a login has created.
func loginIndex(t *Token) string {
	return loginsOf(t.AuthMethod) + t.Workload + "/" + t.Accessor
}

// CountLogins returns the number of stored tokens that one workload has from an auth method.
func CountLogins(r Records, method, workload string) (n int, err error) {
	err = r.Settings(loginsOf(method)+workload+"/", "", func(command.Setting) bool { n++; return true })
	return n, err
}

// maxLoginsPerChange limits the number of tokens that one command deletes.
const maxLoginsPerChange = 500

// DeleteLogins returns a change that deletes tokens of an auth method, and reports whether more
// may remain. The change is empty if there are none.
func DeleteLogins(r Records, method string) (c *command.SettingsChange, more bool, err error) {
	return deleteIndexed(r, loginsOf(method), func(string) bool { return true })
}

// SweepLogins is like DeleteLogins, but deletes the expired tokens of all auth methods. It leaves
// other tokens to Sweep, because they could not be replaced if the clock were wrong.
func SweepLogins(r Records, now time.Time) (c *command.SettingsChange, more bool, err error) {
	end := now.UTC().Format(expiryFormat)
	return deleteIndexed(r, spaceExpiries, func(entry string) bool { return entry < end })
}

// deleteIndexed deletes the login tokens that an index lists, up to the first entry that is not due.
func deleteIndexed(r Records, index string, due func(entry string) bool) (c *command.SettingsChange, more bool, err error) {
	c = &command.SettingsChange{}
	// Read the index in parts, because it may list far more tokens than one change deletes.
	for after, deleted := "", 0; ; {
		var hashes []string
		if err := r.Settings(index, after, func(s command.Setting) bool {
			if !due(strings.TrimPrefix(s.Name, index)) {
				return false
			}
			after, hashes = strings.Clone(s.Name), append(hashes, string(s.Value))
			return len(hashes) < maxLoginsPerChange
		}); err != nil || len(hashes) == 0 {
			return c, false, err
		}
		for _, hash := range hashes {
			t, err := TokenBySecret(r, hash)
			if err != nil {
				return nil, false, err
			}
			if t.AuthMethod == "" {
				continue
			}
			c.Changes = append(c.Changes, DeleteToken(t).Changes...)
			if deleted++; deleted == maxLoginsPerChange {
				return c, true, nil
			}
		}
	}
}
