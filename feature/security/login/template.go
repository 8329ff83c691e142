package login

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// template is a text with variables such as ${value.team}. Variable i stands between the literals
// i and i+1.
type template struct{ literals, variables []string }

// parseTemplate parses text, whose variables must be among the keys of known.
func parseTemplate(text string, known map[string]string) (t template, err error) {
	for {
		literal, rest, found := strings.Cut(text, "${")
		t.literals = append(t.literals, literal)
		if !found {
			return t, nil
		}
		var name string
		if name, text, found = strings.Cut(rest, "}"); !found {
			return t, errors.New(`"${" has no closing "}"`)
		}
		if _, ok := known[name]; !ok {
			return t, fmt.Errorf("${%s} is unknown; a variable is ${value.NAME}, with a name from the auth method's ClaimMappings", name)
		}
		t.variables = append(t.variables, name)
	}
}

func (t template) fill(value func(variable string) string) string {
	text := t.literals[0]
	for i, name := range t.variables {
		text += value(name) + t.literals[i+1]
	}
	return text
}

// safeValue matches the values that may become part of a name or a root prefix. They are not empty,
// and have no slash and no dot at an end or next to another.
var safeValue = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

const maxValue = 253 // the longest name in Kubernetes

// fillSafely is like fill, but fails unless each value stays in its place. A value may not contain
// the character that separates it from the next variable. Otherwise "a-b" and "c" would yield the
// same result from "${value.x}-${value.y}" as "a" and "b-c".
func (t template) fillSafely(values map[string]string) (string, error) {
	for i, name := range t.variables {
		value, after := values[name], t.literals[i+1]
		if len(value) > maxValue || !safeValue.MatchString(value) {
			return "", fmt.Errorf("${%s} is missing, too long, or has characters other than letters, digits, '-', '_' and inner dots", name)
		}
		if i+1 < len(t.variables) && !strings.Contains(after, "/") && strings.Contains(value, after[:1]) {
			return "", fmt.Errorf("${%s} contains %q, which separates it from the next variable", name, after[:1])
		}
	}
	return t.fill(func(name string) string { return values[name] }), nil
}
