package document

import (
	"regexp"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// maxExpansion stops a small file whose references expand exponentially.
const maxExpansion = 32 << 20

// The remedies for a value that depends on the dialect.
const (
	eitherDialect = "add --dialect expand to expand references and join lines, or --dialect literal to keep the text, as single quotes also do"
	onlyLiteral   = "put the value in single quotes, or add --dialect literal"
)

var (
	// envSpecial matches an escape, $$, a command and a reference. Its groups are the name in $NAME, and the name, the
	// operator and the default in ${NAME:-default}. A reference with any other operator is matched only up to that.
	envSpecial = regexp.MustCompile(`(?s)\r\\\n|\\.|\$\$|\$\([\w(/.][^$)]*\)|\$([A-Za-z_]\w*)|\$\{([A-Za-z_][\w.]*)(?:\}|(:?-)([^${}\\]*)\}|[-:?+=#%/])`)
	// envOutside matches the names that refer to the environment rather than being part of a password.
	envOutside = regexp.MustCompile(`^(HOME|PATH|PWD|USER|HOST|HOSTNAME|PORT|SHELL|TMPDIR|[A-Z][A-Z\d]+(_[A-Z][A-Z\d]+)+)$`)
	// envDoubledDollars matches a hash such as $$2y$$10$$..., as it is written for Compose.
	envDoubledDollars = regexp.MustCompile(`^[^$]*(\$\$[^$]+){2,}$`)
	envShellQuoted    = regexp.MustCompile(`^\$'.*'$`)
	// envNumberSign matches a comment that looks like the rest of a value, as in "Order #5" or "COLOUR= #ff0000".
	envNumberSign = regexp.MustCompile(`^[ \t]#[^\s#]*\d`)
	// envWindowsPath matches a path such as C:\new in which a backslash would become a control character.
	envWindowsPath = regexp.MustCompile(`^(?:[A-Za-z]:|\.\.?|\\\\[\w.-]+)(?:\\[^\\]+)*\\[nrt]`)

	envEscapes = map[string]string{`\\`: `\`, `\"`: `"`, `\$`: `$`, "\\`": "`", `\n`: "\n", `\r`: "\r", `\t`: "\t", "\\\n": "", envCarriageReturn: "\r"}
)

// ambiguous returns the error for a value that depends on the dialect. It must not show the value, which may be a secret.
func ambiguous(line int, why, remedy string) error {
	return problem.New(remedy, "line %d: the value %s", line, why)
}

// envResolver replaces the escapes and references in the values of a file, in their order.
type envResolver struct {
	dialect  Format
	root     *node
	resolved int // the number of root's members that have their text
	bytes    int
}

func (r *envResolver) resolveNext(v envValue) error {
	if err := r.checkWhole(v); err != nil {
		return err
	}
	var text strings.Builder
	end := 0
	for v.quote == 0 || v.quote == '"' {
		at := envSpecial.FindStringIndex(v.text[end:])
		if at == nil {
			break
		}
		start := end + at[0]
		text.WriteString(v.text[end:start])
		end += at[1]
		replacement, err := r.replace(v, envSpecial.FindStringSubmatch(v.text[start:end]), start)
		if err != nil {
			return err
		}
		r.bytes += len(replacement)
		if r.bytes > maxExpansion {
			return problem.New("use fewer references", "line %d: the references expand to more than %d MiB", v.line, maxExpansion>>20)
		}
		text.WriteString(replacement)
	}
	r.root.members[r.resolved].text = text.String() + v.text[end:]
	r.resolved++
	return nil
}

// checkWhole rejects the forms of a whole value that depend on the dialect.
func (r *envResolver) checkWhole(v envValue) error {
	switch {
	case r.dialect == EnvLiteral:
	case v.quote == '`':
		return ambiguous(v.line, "is in backticks, which are quotes in some dialects and a command in others", onlyLiteral)
	case v.quote == 0 && envShellQuoted.MatchString(v.text):
		return ambiguous(v.line, "has the form $'...', which only a shell takes for quotes", "use double quotes, or add --dialect literal")
	case r.dialect == EnvExpand:
	case v.quote == '"' && envWindowsPath.MatchString(v.text):
		return ambiguous(v.line, `looks like a path, in which some dialects replace \n, \r or \t with a control character`, "put the value in single quotes")
	case v.quote != '\'' && envDoubledDollars.MatchString(v.text):
		return ambiguous(v.line, "has $$, which stands for $ only in some dialects", eitherDialect)
	case envNumberSign.MatchString(v.comment):
		return ambiguous(v.line, "is followed by #, which begins a comment only in some dialects",
			"put the value in quotes, or a space after the # of a comment")
	}
	return nil
}

// replace returns the text for m, which is a match of envSpecial at the given offset in v.
func (r *envResolver) replace(v envValue, m []string, offset int) (string, error) {
	token, name := m[0], m[1]+m[2]
	refuse := func(why, remedy string) (string, error) {
		return "", ambiguous(v.line+strings.Count(v.text[:offset], "\n"), why, remedy)
	}
	escaped, isEscape := envEscapes[token]
	protects := v.quote == 0 && token[0] == '\\' && strings.Contains(` $#"'`, token[1:])
	position, isOwn := r.root.positions[name]

	switch {
	case r.dialect == Env && token == "\\\n":
		return refuse("has a line that ends with a backslash, which continues it only in some dialects", "add --dialect expand to join the lines")
	case v.quote == '"' && isEscape:
		return escaped, nil
	case r.dialect == EnvLiteral, token[0] != '$' && !protects:
		return token, nil
	case strings.HasPrefix(token, "$("):
		return refuse("has the form $(...), which some dialects run as a command", onlyLiteral)
	case r.dialect == Env && protects:
		return refuse("has a backslash that only some dialects remove", eitherDialect)
	case r.dialect == Env && (m[2] != "" || isOwn || envOutside.MatchString(name)):
		return refuse("refers to a variable, which only some dialects expand", eitherDialect)
	case r.dialect == Env:
		return token, nil
	case name == "": // $$, or a backslash that protects a character
		return token[1:], nil
	case m[2] != "" && !strings.HasSuffix(token, "}"):
		return refuse("has a reference that is not of the form ${NAME} or ${NAME:-default}", "simplify it, or put the value in single quotes")
	case isOwn && position < r.resolved && (m[3] != ":-" || r.root.members[position].text != ""):
		return r.root.members[position].text, nil
	case m[3] != "":
		return m[4], nil
	}
	return refuse("refers to a variable that no earlier line defines", "define it above, or put the value in single quotes")
}
