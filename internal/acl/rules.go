// Package acl judges what a token may do: it reads the rules of policies, as Consul has them, and answers
// whether they allow an action. It knows neither where policies are kept nor who asks.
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

// Access is what a rule gives. Each includes those before it, but Deny.
type Access uint8

// The kinds of access. None is that of something no rule is about.
const (
	None Access = iota
	Deny
	Read
	List // keys only: all that is under a prefix, in one answer
	Write
)

var accessNames = [...]string{None: "none", Deny: "deny", Read: "read", List: "list", Write: "write"}

func (a Access) String() string { return accessNames[a] }

// Resource is what a rule is about.
type Resource uint8

// The resources. Those from Operator on have no names: there is one of each.
const (
	Key Resource = iota
	Session
	Agent
	Operator
	ACL
	howManyResources
)

var resourceNames = [...]string{Key: "key", Session: "session", Agent: "agent", Operator: "operator", ACL: "acl"}

func (r Resource) String() string { return resourceNames[r] }

// named reports whether there are many of the resource, each with a name.
func (r Resource) named() bool { return r < Operator }

// Rule gives access to one thing, or to all whose names begin with a prefix.
type Rule struct {
	Resource Resource
	Name     string
	Prefix   bool
	Access   Access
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

// Largest is how long the rules of a policy may be, in bytes.
const Largest = 256 << 10

// elsewhere are resources of Consul that Holdfast does not have. Rules about them are taken, so that policies can be
// carried over as they are, and do nothing.
var elsewhere = []string{
	"service", "service_prefix", "node", "node_prefix", "event", "event_prefix", "query", "query_prefix",
	"identity", "identity_prefix", "keyring", "mesh", "peering",
}

// Parse reads the rules of a policy, in HCL or in JSON. notes name the rules that do nothing here. The HCL is that of
// version 1, as in Consul: version 2 wants more line ends than policies have.
func Parse(text string) (rules []Rule, notes []string, err error) {
	if len(text) > Largest {
		return nil, nil, fmt.Errorf("rules of %d bytes: at most %d are taken", len(text), Largest)
	}
	// A mark that some editors put before the text is no part of it, nor are the line ends of Windows.
	text = strings.ReplaceAll(strings.TrimPrefix(text, "\ufeff"), "\r\n", "\n")
	if strings.HasPrefix(strings.TrimSpace(text), "{") {
		// The library takes JSON of which the end is missing.
		if err := json.Unmarshal([]byte(text), new(any)); err != nil {
			return nil, nil, fmt.Errorf("the JSON is not whole, or wrong: %w", err)
		}
		text = jsonString.ReplaceAllStringFunc(text, plainEscapes)
	}
	if deepest(text) > depth {
		return nil, nil, fmt.Errorf("blocks lie in more than %d others", depth)
	}
	defer func() { // the library panics at escapes that it has let pass, such as \400
		if p := recover(); p != nil {
			rules, notes, err = nil, nil, fmt.Errorf("the rules cannot be read: %v", p)
		}
	}()
	file, err := hcl.ParseString(text)
	if err != nil {
		var at *parser.PosError
		if errors.As(err, &at) {
			return nil, nil, fmt.Errorf("line %d: %w", at.Pos.Line, at.Err)
		}
		return nil, nil, err
	}
	list, ok := file.Node.(*ast.ObjectList)
	if !ok {
		return nil, nil, errors.New(`rules are blocks, like key_prefix "app/" { policy = "read" }`)
	}
	p := policyParser{}
	if err := p.list(nil, list); err != nil {
		return nil, nil, err
	}
	return p.rules, p.notes, nil
}

var jsonString = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)

// plainEscapes writes a string of valid JSON without the escapes that the library does not know: \/ and surrogate pairs.
func plainEscapes(quoted string) string {
	var s string
	_ = json.Unmarshal([]byte(quoted), &s)
	b, _ := json.Marshal(s)
	return string(b)
}

// depth is how many blocks may lie in each other; rules have two or three. The library's time grows with their square.
const depth = 8

// deepest is how many brackets are open at most, outside text and comments.
func deepest(text string) (most int) {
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

// policyParser gathers the rules of a policy. In JSON, and in older policies, the names of a block may each open an
// object: it gathers them until a rule is whole.
type policyParser struct {
	rules []Rule
	notes []string
}

func (p *policyParser) list(names []string, list *ast.ObjectList) error {
	for _, item := range list.Items {
		all := slices.Clone(names)
		for _, key := range item.Keys {
			name, ok := key.Token.Value().(string)
			if !ok {
				return wrong(key.Pos(), "%s is no name", key.Token.Text)
			}
			all = append(all, name)
		}
		if err := p.item(all, item.Val); err != nil {
			return err
		}
	}
	return nil
}

// item takes what stands under some names: a rule, or more names.
func (p *policyParser) item(names []string, value ast.Node) error {
	at := value.Pos()
	if slices.Contains(elsewhere, names[0]) {
		p.notes = append(p.notes, wrong(at, "Holdfast has no %s, and the rule does nothing", names[0]).Error())
		return nil
	}
	r, prefix, known := ResourceNamed(names[0])
	switch {
	case !known:
		return wrong(at, "%s is nothing that rules are about", names[0])
	case !r.named() && len(names) == 1:
		access, err := accessOf(value, r)
		p.rules = append(p.rules, Rule{Resource: r, Access: access})
		return err
	case r.named() && len(names) == 3 && names[2] == "policy":
		access, err := accessOf(value, r)
		p.rules = append(p.rules, Rule{Resource: r, Name: names[1], Prefix: prefix, Access: access})
		if strings.Contains(names[1], "*") {
			p.notes = append(p.notes, wrong(at, "the * in %q is no wildcard: %v_prefix without it is about all that begin so", names[1], r).Error())
		}
		if name := strings.TrimLeft(names[1], "/"); r == Key && name != names[1] {
			// Whoever asks for /a gets a. Only keys of the first release may begin with a slash.
			p.rules = append(p.rules, Rule{Resource: r, Name: name, Prefix: prefix, Access: access})
			p.notes = append(p.notes, wrong(at, "keys do not begin with a slash: the rule counts for %q", name).Error())
		}
		return err
	case !r.named() || len(names) > 2:
		return wrong(at, "%s is no part of a rule about %s", names[len(names)-1], names[0])
	}
	switch value := value.(type) {
	case *ast.ObjectType:
		if len(names) == 2 && len(value.List.Items) == 0 {
			return wrong(at, "%s %q has no policy", names[0], names[1])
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
	return wrong(at, `a rule about %s is written as %s "NAME" { policy = "read" }`, names[0], names[0])
}

// ResourceNamed finds a resource by the name that rules have for it; prefix: of all names with a prefix.
func ResourceNamed(name string) (r Resource, prefix, known bool) {
	for r = range howManyResources {
		if r.String() == name {
			return r, false, true
		}
		if r.named() && r.String()+"_prefix" == name {
			return r, true, true
		}
	}
	return 0, false, false
}

// IsElsewhere reports whether Consul has a resource of the name, and Holdfast has none.
func IsElsewhere(name string) bool { return slices.Contains(elsewhere, name) }

// AccessNamed finds a kind of access that may be asked for.
func AccessNamed(name string) (Access, bool) {
	for a := Read; int(a) < len(accessNames); a++ {
		if a.String() == name {
			return a, true
		}
	}
	return None, false
}

// accessOf reads what a rule gives.
func accessOf(value ast.Node, r Resource) (Access, error) {
	if literal, ok := value.(*ast.LiteralType); ok && literal.Token.Type == token.STRING {
		for access := Deny; int(access) < len(accessNames); access++ {
			if literal.Token.Value() == access.String() && (access != List || r == Key) {
				return access, nil
			}
		}
	}
	kinds := `"read", "write" or "deny"`
	if r == Key {
		kinds = `"read", "list", "write" or "deny"`
	}
	return None, wrong(value.Pos(), "a rule about %v gives %s", r, kinds)
}

// wrong is an error with the line it is about, where that is known: JSON has none.
func wrong(at token.Pos, format string, values ...any) error {
	err := fmt.Errorf(format, values...)
	if at.Line > 0 {
		err = fmt.Errorf("line %d: %w", at.Line, err)
	}
	return err
}
