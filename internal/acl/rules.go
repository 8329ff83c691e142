// Package acl implements Consul-compatible access control. It parses policies (Parse), decides
// whether their rules allow an action (Authorizer), defines how tokens, policies and roles are
// stored in the cluster's settings, and resolves a secret or a client certificate to the caller's
// rights (Resolver). Package http enforces the decisions.
package acl

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
	"github.com/hashicorp/hcl/hcl/token"
)

// Access is an access level. From Read upward, each level includes the lower ones.
type Access uint8

// The access levels. None is the zero value, and means that no rule applies.
const (
	None Access = iota
	Deny
	Read
	List // for keys only: allows listing a prefix
	Write
)

var accessNames = [...]string{None: "none", Deny: "deny", Read: "read", List: "list", Write: "write"}

func (a Access) String() string { return accessNames[a] }

// Resource is the type of object to which a rule applies.
type Resource uint8

// The resource types. Operator and ACL are singletons, so their rules have no name.
const (
	Key Resource = iota
	Session
	Agent
	Operator
	ACL
	numResources
)

var resourceNames = [...]string{Key: "key", Session: "session", Agent: "agent", Operator: "operator", ACL: "acl"}

func (r Resource) String() string { return resourceNames[r] }

// named reports whether rules for the resource type have a name.
func (r Resource) named() bool { return r < Operator }

// Rule sets the access level for one named resource or, if Prefix is true, for all resources whose
// names start with Name.
type Rule struct {
	Resource Resource
	Name     string
	Prefix   bool
	Access   Access

	// capitalized is set if the policy spells the access level with capitals. See precedence.
	capitalized bool
	// limitOnly marks a rule that may reduce the access which the other rules give, but never increase it.
	limitOnly bool
}

func (r *Rule) String() string {
	if !r.Resource.named() {
		return fmt.Sprintf("%v = %q", r.Resource, r.Access)
	}
	kind := r.Resource.String()
	if r.Prefix {
		kind += "_prefix"
	}
	return fmt.Sprintf("%s %q { policy = %q }", kind, r.Name, r.Access)
}

// MaxPolicySize is the maximum size of a policy's rules, in bytes.
const MaxPolicySize = 256 << 10

// consulOnlyResources lists Consul's resource types that Holdfast does not have. Rules for them are
// accepted and ignored, so that policies can be migrated unchanged.
var consulOnlyResources = []string{
	"service", "service_prefix", "node", "node_prefix", "event", "event_prefix", "query", "query_prefix",
	"identity", "identity_prefix", "keyring", "mesh", "peering",
}

// Parse reads the rules of a new policy, in HCL or JSON. It rejects a policy that would not do what
// it appears to do. The returned notes are warnings about rules that have no effect, or that behave
// differently than in Consul.
func Parse(text string) (rules []Rule, notes []string, err error) {
	p, err := parse(text)
	if err != nil {
		return nil, nil, err
	}
	if p.misleading != nil {
		return nil, nil, p.misleading
	}
	if strings.Contains(text, "\r") {
		// Editors show a line break at a lone carriage return, but in HCL a comment continues past
		// it and may hide a rule. Parse the text as an editor shows it, and check that the rules
		// are the same.
		shown, err := parse(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text))
		if err != nil || !slices.Equal(shown.rules, p.rules) {
			return nil, nil, errors.New("lines end with a carriage return alone, which does not end a comment; save the policy with LF or CRLF line endings")
		}
	}
	if notes, err = checkPlaceholders(text, p.rules); err != nil {
		return nil, nil, err
	}
	return p.rules, append(p.notes, notes...), nil
}

// parseStored reads the rules of a stored policy. It accepts every policy that an earlier version accepted.
func parseStored(text string) ([]Rule, error) {
	p, err := parse(text)
	if err != nil {
		return nil, err
	}
	return p.rules, nil
}

// parse reads HCL version 1, as Consul does. Version 2 requires line breaks that many policies lack.
func parse(text string) (p *policyParser, err error) {
	if len(text) > MaxPolicySize {
		return nil, fmt.Errorf("the rules are %d bytes long, but the limit is %d", len(text), MaxPolicySize)
	}
	// Ignore a byte order mark and Windows line endings.
	text = strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n")
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		// The hcl package accepts truncated JSON, so validate it first.
		if err := json.Unmarshal([]byte(text), new(any)); err != nil {
			return nil, fmt.Errorf("the JSON is truncated or invalid: %w", err)
		}
		text = jsonString.ReplaceAllStringFunc(text, plainEscapes)
	}
	if nestingDepth(text) > maxDepth {
		return nil, fmt.Errorf("blocks are nested more than %d levels deep", maxDepth)
	}
	// The hcl package panics on some escapes that its scanner accepts, such as \400.
	defer func() {
		if cause := recover(); cause != nil {
			p, err = nil, fmt.Errorf("cannot parse the rules: %v", cause)
		}
	}()
	file, err := hcl.ParseString(text)
	if err != nil {
		if at, ok := errors.AsType[*parser.PosError](err); ok {
			return nil, fmt.Errorf("line %d: %w", at.Pos.Line, at.Err)
		}
		return nil, err
	}
	list, ok := file.Node.(*ast.ObjectList)
	if !ok {
		return nil, errors.New(`rules must be blocks, such as key_prefix "app/" { policy = "read" }`)
	}
	p = &policyParser{}
	if err := p.list(nil, list); err != nil {
		return nil, err
	}
	return p, nil
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// plainEscapes re-encodes a valid JSON string without the escapes that the hcl package does not
// support: \/ and surrogate pairs.
func plainEscapes(quoted string) string {
	var s string
	_ = json.Unmarshal([]byte(quoted), &s)
	b, _ := json.Marshal(s)
	return string(b)
}

// maxDepth limits the nesting of blocks, because the hcl package's parsing time is quadratic in the
// depth. Real rules are two or three levels deep.
const maxDepth = 8

// nestingDepth returns the maximum nesting depth of braces and brackets in text, ignoring strings
// and comments.
func nestingDepth(text string) (most int) {
	for i, open := 0, 0; i < len(text); i++ {
		until := ""
		switch rest := text[i:]; {
		case rest[0] == '{' || rest[0] == '[':
			open++
			most = max(most, open)
		case rest[0] == '}' || rest[0] == ']':
			open--
		case rest[0] == '#' || strings.HasPrefix(rest, "//"):
			until = "\n"
		case strings.HasPrefix(rest, "/*"):
			until = "*/"
		case rest[0] == '"':
			for i++; i < len(text) && text[i] != '"'; i++ {
				if text[i] == '\\' {
					i++
				}
			}
		}
		if until != "" {
			end := strings.Index(text[i:], until)
			if end < 0 {
				return most
			}
			i += end + len(until) - 1
		}
	}
	return most
}

// policyParser collects the rules of a policy. In JSON and in older policies, each label of a block
// can be a nested object, so the parser accumulates labels until it has a complete rule.
type policyParser struct {
	rules []Rule
	notes []string
	// misleading is the first problem found that makes the policy behave differently than it reads.
	// Such a problem is an error in a new policy, but is tolerated in a policy that is already
	// stored.
	misleading error
}

func (p *policyParser) list(names []string, list *ast.ObjectList) error {
	// assigned maps each attribute, such as operator or policy, to the rule that it sets. The rule
	// is nil if the attribute was set to "".
	assigned := map[string]*Rule{}
	var attributes []string
	for _, item := range list.Items {
		all := slices.Clone(names)
		for _, key := range item.Keys {
			name, ok := key.Token.Value().(string)
			if !ok {
				return errorAt(key.Pos(), "%s is not a valid name", key.Token.Text)
			}
			if len(all) != 1 { // keywords are case-insensitive, but the name of a key, session or agent is not
				name = strings.ToLower(name)
			}
			all = append(all, name)
		}

		if _, literal := item.Val.(*ast.LiteralType); !literal || slices.Contains(consulOnlyResources, all[0]) {
			if err := p.item(all, item.Val); err != nil {
				return err
			}
			continue
		}

		rule, err := p.attribute(all, item.Val)
		if err != nil {
			return err
		}
		attribute := strings.Join(all, "\x00")
		earlier, repeated := assigned[attribute]
		if !repeated {
			attributes = append(attributes, attribute)
		} else if (earlier == nil) != (rule == nil) || (rule != nil && earlier.Access != rule.Access) {
			p.reject(errorAt(item.Val.Pos(), "%s is set twice with different values; keep one of them", all[len(all)-1]))
		}

		// If an attribute is set twice, the last value wins, as in HCL. The exception is an earlier
		// deny: it has always been enforced in stored policies, so a later value does not override
		// it.
		if earlier == nil || earlier.Access != Deny {
			assigned[attribute] = rule
		}
	}

	for _, attribute := range attributes {
		if rule := assigned[attribute]; rule != nil {
			p.add(*rule)
		}
	}
	return nil
}

func (p *policyParser) reject(err error) {
	if p.misleading == nil {
		p.misleading = err
	}
}

// add appends a rule. For a key rule with a leading slash, such as "/a", it also appends a rule for
// "a" that can restrict access but never grant it. Earlier versions of Holdfast applied the rule
// for "/a" to the key "a", and operators may rely on that as a restriction. In Consul the rule does
// not match "a", so it must not grant access to that key.
func (p *policyParser) add(rule Rule) {
	p.rules = append(p.rules, rule)
	if name := strings.TrimLeft(rule.Name, "/"); rule.Resource == Key && name != rule.Name {
		rule.Name, rule.limitOnly = name, true
		p.rules = append(p.rules, rule)
	}
}

// attribute reads an assignment such as operator = "read". The rule is nil for an empty operator or acl.
func (p *policyParser) attribute(names []string, value ast.Node) (*Rule, error) {
	r, prefix, known := ResourceNamed(names[0])
	if !known || !isAssignment(r, names) {
		return nil, p.item(names, value) // explains the mistake
	}
	word, isString := stringOf(value)
	if isString && word == "" && !r.named() {
		return nil, nil
	}
	access, err := accessOf(value, r)
	if err == nil && !r.named() && word != access.String() {
		// The access level is not in lowercase. Consul accepts such an operator or acl rule, but
		// the rule has no effect there, because Consul compares the exact text when it merges
		// policies.
		p.reject(errorAt(value.Pos(), "%q has no effect in Consul; write %q", word, access))
	}
	if err != nil {
		return nil, err
	}
	rule := &Rule{Resource: r, Prefix: prefix, Access: access, capitalized: word != access.String()}
	if !r.named() {
		return rule, nil
	}
	rule.Name = names[1]
	at := value.Pos()
	if strings.Contains(rule.Name, "*") {
		p.notes = append(p.notes, errorAt(at,
			`"*" in %q is matched literally, not as a wildcard; to match a prefix, use %v_prefix without the "*"`, rule.Name, r).Error())
	}
	switch name := strings.TrimLeft(rule.Name, "/"); {
	case r != Key || name == rule.Name:
	case access == Deny:
		p.notes = append(p.notes, errorAt(at, "keys do not begin with a slash; unlike in Consul, this rule also denies %q", name).Error())
	default:
		p.reject(errorAt(at, "the rule for %q matches nothing, because keys do not begin with a slash; remove the rule, or write %q if that is what you mean",
			rule.Name, name))
	}
	return rule, nil
}

// isAssignment reports whether names is the path of the attribute that sets an access level for the
// resource type r. Examples are ["key", "app/", "policy"] and ["operator"].
func isAssignment(r Resource, names []string) bool {
	if r.named() {
		return len(names) == 3 && names[2] == "policy"
	}
	return len(names) == 1
}

func stringOf(value ast.Node) (string, bool) {
	literal, ok := value.(*ast.LiteralType)
	if !ok || literal.Token.Type != token.STRING {
		return "", false
	}
	text, ok := literal.Token.Value().(string)
	return text, ok
}

// enterpriseBlocks are the blocks in which Consul Enterprise scopes rules.
var enterpriseBlocks = []string{"namespace", "namespace_prefix", "partition", "partition_prefix"}

// item reads the block whose keyword and labels are in names. If value is not a block that is
// allowed there, item returns an error that explains the mistake.
func (p *policyParser) item(names []string, value ast.Node) error {
	at := value.Pos()
	if slices.Contains(consulOnlyResources, names[0]) {
		p.notes = append(p.notes, errorAt(at, "Holdfast has no %s resource, so the rule has no effect", names[0]).Error())
		return nil
	}
	r, _, known := ResourceNamed(names[0])
	switch {
	case slices.Contains(enterpriseBlocks, names[0]):
		return errorAt(at, "%s blocks are a Consul Enterprise feature, and Holdfast has only one namespace and one partition; move the rules that apply out of the block",
			names[0])
	case !known:
		return errorAt(at, "unknown resource type %s", names[0])
	case isAssignment(r, names):
		_, err := accessOf(value, r) // fails, because the value is a block or a list
		return err
	case !r.named() || len(names) > 2:
		return errorAt(at, "%s is not a valid field in a rule for %s", names[len(names)-1], names[0])
	}
	switch value := value.(type) {
	case *ast.ObjectType:
		if len(names) == 2 && len(value.List.Items) == 0 {
			return errorAt(at, "%s %q has no policy", names[0], names[1])
		}
		return p.list(names, value.List)
	case *ast.ListType:
		for _, one := range value.List {
			if err := p.item(names, one); err != nil {
				return err
			}
		}
		return nil
	}
	return errorAt(at, `a rule for %s must be written as %s "NAME" { policy = "read" }`, names[0], names[0])
}

// ResourceNamed returns the resource type for a keyword such as "key" or "key_prefix". prefix
// reports whether the keyword is the prefix form.
func ResourceNamed(name string) (r Resource, prefix, known bool) {
	for r = range numResources {
		if r.String() == name {
			return r, false, true
		}
		if r.named() && r.String()+"_prefix" == name {
			return r, true, true
		}
	}
	return 0, false, false
}

// IsConsulOnly reports whether name is a Consul resource type that Holdfast does not have.
func IsConsulOnly(name string) bool { return slices.Contains(consulOnlyResources, name) }

// AccessNamed returns the access level for "read", "list" or "write".
func AccessNamed(name string) (Access, bool) {
	for a := Read; int(a) < len(accessNames); a++ {
		if a.String() == name {
			return a, true
		}
	}
	return None, false
}

// accessOf parses the access level of a rule for the resource type r.
func accessOf(value ast.Node, r Resource) (Access, error) {
	if word, ok := stringOf(value); ok {
		for access := Deny; int(access) < len(accessNames); access++ {
			if strings.ToLower(word) == access.String() && (access != List || r == Key) {
				return access, nil
			}
		}
	}
	kinds := `"read", "write" or "deny"`
	if r == Key {
		kinds = `"read", "list", "write" or "deny"`
	}
	return None, errorAt(value.Pos(), "the policy of a rule for %v must be %s", r, kinds)
}

// errorAt formats an error and prefixes it with the line number, if known. JSON input has no line
// numbers.
func errorAt(at token.Pos, format string, values ...any) error {
	err := fmt.Errorf(format, values...)
	if at.Line > 0 {
		err = fmt.Errorf("line %d: %w", at.Line, err)
	}
	return err
}
