package document

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

var (
	envBare    = regexp.MustCompile(`^[\w@%+=:,./-]*$`)
	envEscaper = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`", "\r", envCarriageReturn)
)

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
		text := m.text
		if m.kind == kindPlain && isNull(text) {
			text = ""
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
		case !utf8.ValidString(text) || (env && strings.Contains(text, "\x00")):
			return problem.New("use --format yaml, or holdfast kv pull", "the value of %q is binary, which a .%s file cannot hold", m.key, w.format)
		case env:
			w.keys[name] = m.key
			fmt.Fprintf(&w.out, "%s=%s\n", name, quoteEnv(text))
		default:
			w.keys[name] = m.key
			writeProperty(&w.out, name, text)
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
