package document

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// envCarriageReturn stands for a carriage return within double quotes, for which a shell has no escape.
// The line continuation after it, which a shell drops, tells it apart from a line ending.
const envCarriageReturn = "\r\\\n"

var (
	envAssignment = regexp.MustCompile(`^(?:export[ \t]+)?([\pL\pN_.-]+)[ \t]*=`)
	envComment    = regexp.MustCompile(`[ \t]#.*`)
	envQuoted     = regexp.MustCompile(`(?s)^(?:'[^']*'|"(?:[^"\\]|\\.)*")`)
	envTicked     = regexp.MustCompile("^`([^`]*)`[ \t]*(?:#.*)?(?:\n|$)")
	envBare       = regexp.MustCompile(`^[\w@%+=:,./-]*$`)

	envUnescaper = strings.NewReplacer(`\\`, `\`, `\"`, `"`, `\$`, `$`, "\\`", "`", `\n`, "\n", `\r`, "\r", `\t`, "\t", "\\\n", "")
	envEscaper   = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`", "\r", envCarriageReturn)
)

// parseEnv parses lines of the form NAME=value. The libraries for this format replace $NAME with a
// variable of the running process, which would corrupt passwords and could store that process's
// secrets. They also accept duplicates, and report no line numbers.
func parseEnv(source string) (*node, error) {
	root := &node{kind: kindMap}
	for line := 1; source != ""; line++ {
		source = strings.TrimLeft(source, " \t\u00a0\ufeff")
		if source == "" || source[0] == '#' || source[0] == '\n' {
			_, source, _ = strings.Cut(source, "\n")
			continue
		}
		assignment := envAssignment.FindStringSubmatch(source)
		if assignment == nil {
			// The line is not quoted in the message, because it may be part of a secret.
			return nil, problem.New("begin a comment with #, and put a value of several lines in quotes", "line %d does not have the form NAME=value", line)
		}
		if len(root.members) == maxKeys {
			return nil, errTooLarge
		}
		source = source[len(assignment[0]):]
		value, rest, err := envValue(source, line)
		if err == nil {
			err = root.add(member{name: assignment[1], nameLine: line, node: &node{text: value, line: line}})
		}
		if err != nil {
			return nil, err
		}
		line += strings.Count(strings.TrimSuffix(source[:len(source)-len(rest)], "\n"), "\n")
		source = rest
	}
	return root, nil
}

// envValue parses the value at the start of source. rest begins at the line after it.
func envValue(source string, line int) (value, rest string, err error) {
	trimmed := strings.TrimLeft(source, " \t")
	if m := envTicked.FindStringSubmatch(trimmed); m != nil { // Node's dotenv takes backticks for quotes.
		return m[1], trimmed[len(m[0]):], nil
	}
	switch first, _ := utf8.DecodeRuneInString(trimmed); first {
	case '"', '\'':
	case '“', '‘', '„':
		return "", "", problem.New(`use straight quotes (" or ')`, "line %d: the value begins with the typographic quotation mark %c", line, first)
	default:
		value, rest, _ = strings.Cut(source, "\n")
		return strings.Trim(envComment.ReplaceAllString(value, ""), " \t"), rest, nil
	}
	quoted := envQuoted.FindString(trimmed)
	if quoted == "" {
		return "", "", problem.New("add the closing quote", "line %d: the quote is never closed", line)
	}
	after, rest, _ := strings.Cut(trimmed[len(quoted):], "\n")
	if after = strings.TrimSpace(after); after != "" && after[0] != '#' {
		return "", "", problem.New(`check that the value has a closing quote, and write \" for a quote within double quotes`,
			"line %d: text follows the quoted value", line)
	}
	value = quoted[1 : len(quoted)-1]
	if quoted[0] == '"' {
		value = envUnescaper.Replace(value)
	}
	return value, rest, nil
}

// VariableName turns text into a name that shells accept for a variable.
func VariableName(text string) string {
	if text != "" && '0' <= text[0] && text[0] <= '9' {
		text = "_" + text
	}
	return strings.Map(func(r rune) rune {
		isLetter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		if isLetter || ('0' <= r && r <= '9') {
			return r
		}
		return '_'
	}, text)
}

// VariableCollision returns the error for two keys that VariableName gives the same name.
func VariableCollision(first, second, name string) error {
	return problem.New("rename or delete one of them", "the keys %q and %q both become the variable %s", first, second, name)
}

// flatWriter writes the scalars of a document in a flat format. It joins nested names with dots, which
// become underscores in a variable.
type flatWriter struct {
	format Format
	out    bytes.Buffer
	keys   map[string]string // the key of each name so far
}

func (w *flatWriter) write(n *node, path string) error {
	env := w.format == Env
	for _, m := range n.members {
		name := path + m.name
		if env {
			name = VariableName(name)
		}
		switch other, taken := w.keys[name]; {
		case m.kind.isContainer():
			if err := w.write(m.node, name+"."); err != nil {
				return err
			}
		case env && name == "":
			return problem.New("rename the key", "the key %q stands for an empty name, which a variable cannot have", m.key)
		case taken:
			return VariableCollision(other, m.key, name)
		case !utf8.ValidString(m.text) || (env && strings.Contains(m.text, "\x00")):
			return problem.New("use --format yaml, or holdfast kv pull", "the value of %q is binary, which a .%s file cannot hold", m.key, w.format)
		case env:
			w.keys[name] = m.key
			fmt.Fprintf(&w.out, "%s=%s\n", name, quoteEnv(m.text))
		default:
			w.keys[name] = m.key
			writeProperty(&w.out, name, m.text)
		}
	}
	return nil
}

// quoteEnv quotes a value so that a shell that reads the file neither expands nor runs any of it.
func quoteEnv(value string) string {
	switch {
	case envBare.MatchString(value):
		return value
	case !strings.ContainsAny(value, "'\r"):
		return "'" + value + "'"
	}
	return `"` + envEscaper.Replace(value) + `"`
}
