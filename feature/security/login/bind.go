package login

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// The types of binding rules.
const (
	bindRole   = "role"
	bindPolicy = "policy"
	bindRoot   = "root"
)

// maxBindName limits the BindName of a rule, and the TokenNameFormat of a method.
const maxBindName = 256

var (
	recordName = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)
	variable   = regexp.MustCompile(`\$\{value\.[^}]*\}`)
)

// emptyClaims returns the claims of a JWT that has none of the mapped claims.
func (c *Config) emptyClaims() *Claims {
	claims := &Claims{}
	_ = claims.project(c, nil) // only a claim that is present can be invalid
	return claims
}

// variables returns the values that templates may use.
func (c *Claims) variables() map[string]string {
	values := make(map[string]string, len(c.Values))
	for name, value := range c.Values {
		values["value."+name] = value
	}
	return values
}

// CheckRule returns an error unless b is a valid rule for an auth method with this configuration.
func (c *Config) CheckRule(b *acl.BindingRule) error {
	claims := c.emptyClaims()
	if err := claims.checkSelector(b.Selector); err != nil {
		return fmt.Errorf("invalid Selector: %w", err)
	}
	if b.BindType != bindRole && b.BindType != bindPolicy && b.BindType != bindRoot {
		return fmt.Errorf("unsupported BindType %q: it must be role, policy or root", b.BindType)
	}
	if _, err := parseBindName(b, claims.variables()); err != nil {
		return fmt.Errorf("invalid BindName: %w", err)
	}
	return nil
}

// CheckPlaceholders returns an error if a rule has {site} where it would not stand for one site. Unlike
// CheckRule it is only for rules that are being saved, because earlier versions accepted any selector.
func CheckPlaceholders(b *acl.BindingRule) error {
	if siterules.MentionsSite(b.Selector) {
		return errors.New("invalid Selector: {site} would be matched literally, because a selector sees only the claims of the JWT; use {site} in the root prefix or in the rules of a policy")
	}
	name := variable.ReplaceAllString(b.BindName, "\x00")
	if _, err := siterules.CheckPlaceholders(strings.ReplaceAll(name, "\x00", "...")); err != nil {
		return fmt.Errorf("invalid BindName: %w", err)
	}
	for part := range strings.SplitSeq(name, "/") {
		if b.BindType == bindRoot && siterules.HasSitePlaceholder(part) && strings.Contains(part, "\x00") {
			return errors.New("invalid BindName: a slash must separate {site} from a claim, or the claim could yield the root of another site")
		}
	}
	return nil
}

func parseBindName(b *acl.BindingRule, values map[string]string) (template, error) {
	t, err := parseTemplate(b.BindName, values)
	if err != nil {
		return t, err
	}
	example := t.fill(func(string) string { return "x" })
	switch {
	case len(b.BindName) > maxBindName:
		err = fmt.Errorf("it is longer than %d bytes", maxBindName)
	case len(t.variables) > 1 && slices.Contains(t.literals[1:len(t.variables)], ""):
		err = errors.New("two variables must be separated, or different claims could yield the same result")
	case b.BindType == bindRoot && !isRoot(example):
		err = errors.New("a root is a key prefix that ends with a slash, such as teams/${value.team}/, and has only letters, digits, '-', '_', inner dots and {site} between its slashes")
	case b.BindType != bindRoot && !recordName.MatchString(example):
		err = fmt.Errorf("the name of a %s has only letters, digits, '-' and '_'", b.BindType)
	}
	return t, err
}

func isRoot(prefix string) bool {
	path, ok := strings.CutSuffix(siterules.ExpandSite(prefix, "x"), "/")
	return ok && len(prefix) <= command.MaxKey && !slices.ContainsFunc(strings.Split(path, "/"), func(s string) bool { return !safeValue.MatchString(s) })
}

// Bind sets the roles, the policies and the root prefix of t from the rules that match the claims.
// It returns command.ErrForbidden if they grant nothing, or if any rule cannot be applied: leaving
// that rule out could drop a root prefix or a policy that denies access.
func Bind(r acl.Records, rules []*acl.BindingRule, claims *Claims, t *acl.Token) error {
	values, needsRoot := claims.variables(), false
	for _, b := range rules {
		needsRoot = needsRoot || b.BindType == bindRoot
		matched, err := claims.matches(b.Selector)
		if err != nil {
			return command.ErrForbidden.With("the selector of binding rule %s cannot be evaluated", b.ID)
		}
		if !matched {
			continue
		}
		var name string
		text, err := parseBindName(b, values)
		if err == nil {
			name, err = text.fillSafely(values)
		}
		if err != nil {
			return command.ErrForbidden.With("binding rule %s cannot be applied: %v", b.ID, err)
		}
		// As in Consul, a role or a policy that does not exist is skipped.
		if err := bindOne(r, b, name, len(text.variables) > 0, t); err != nil && !errors.Is(err, acl.ErrNotFound) {
			return err
		}
	}
	switch {
	case len(t.Policies)+len(t.Roles) == 0:
		return command.ErrForbidden.With("no binding rule gives the JWT a role or a policy that exists")
	case needsRoot && t.Root == "":
		// The method's policies are written for confined tokens, and may cover the whole store.
		return command.ErrForbidden.With("the auth method has binding rules for a root prefix, and none of them matches the JWT")
	}
	t.Policies, t.Roles = slices.Compact(slices.Sorted(slices.Values(t.Policies))), slices.Compact(slices.Sorted(slices.Values(t.Roles)))
	return nil
}

// bindOne adds the role, the policy or the root with the given name to t.
func bindOne(r acl.Records, b *acl.BindingRule, name string, fromClaims bool, t *acl.Token) error {
	var policies []string
	switch b.BindType {
	case bindRoot:
		if !isRoot(name) {
			return command.ErrForbidden.With("binding rule %s yields an invalid root prefix", b.ID)
		}
		if t.Root != "" && t.Root != name {
			return command.ErrForbidden.With("binding rule %s and another rule give the JWT different root prefixes", b.ID)
		}
		t.Root, t.PerSite = name, b.PerSite
	case bindPolicy:
		p, err := acl.PolicyByName(r, name)
		if err != nil {
			return err
		}
		policies, t.Policies = []string{p.ID}, append(t.Policies, p.ID)
	case bindRole:
		role, err := acl.RoleByName(r, name)
		if err != nil {
			return err
		}
		policies, t.Roles = role.Policies, append(t.Roles, role.ID)
	default:
		return command.ErrForbidden.With("binding rule %s has an unknown type", b.ID)
	}
	if fromClaims && slices.ContainsFunc(policies, acl.IsBuiltin) {
		return command.ErrForbidden.With("binding rule %s would let a claim select a built-in policy", b.ID)
	}
	return nil
}

// CheckTokenName returns an error unless the TokenNameFormat of m is valid for this configuration.
func (c *Config) CheckTokenName(m *acl.AuthMethod) error {
	if len(m.TokenNameFormat) > maxBindName {
		return fmt.Errorf("it is longer than %d bytes", maxBindName)
	}
	_, err := TokenName(m, c.emptyClaims())
	return err
}

// TokenName returns the name that the TokenNameFormat of m gives to a token. It is only displayed.
func TokenName(m *acl.AuthMethod, claims *Claims) (string, error) {
	values := claims.variables()
	values["auth_method_type"], values["auth_method_name"] = m.Type, m.Name
	t, err := parseTemplate(m.TokenNameFormat, values)
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%.*s", maxBindName, t.fill(func(name string) string { return values[name] })), nil
}
