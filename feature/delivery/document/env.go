package document

import (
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
)

// envValue is a value as it is written, without its quotes.
type envValue struct {
	text    string
	quote   byte   // 0 if it has none
	comment string // what follows a value without quotes
	line    int
}

// parseEnv parses lines of the form NAME=value. The libraries for this format replace $NAME with a
// variable of the running process, which would corrupt passwords and could store that process's
// secrets. They also accept duplicates, and report no line numbers.
func parseEnv(source string, dialect Format) (*node, error) {
	root := &node{kind: kindMap}
	var values []envValue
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
		value, rest, err := scanEnvValue(source, line, dialect)
		if err == nil {
			err = root.add(member{name: assignment[1], nameLine: line, node: &node{line: line}})
		}
		if err != nil {
			return nil, err
		}
		values = append(values, value)
		line += strings.Count(strings.TrimSuffix(source[:len(source)-len(rest)], "\n"), "\n")
		source = rest
	}

	r := envResolver{dialect: dialect, root: root}
	for _, value := range values {
		if err := r.resolveNext(value); err != nil {
			return nil, err
		}
	}
	return root, nil
}

// scanEnvValue returns the value at the start of source. rest begins at the line after it.
func scanEnvValue(source string, line int, dialect Format) (_ envValue, rest string, err error) {
	trimmed := strings.TrimLeft(source, " \t")
	if m := envTicked.FindStringSubmatch(trimmed); m != nil { // Node's dotenv takes backticks for quotes.
		return envValue{text: m[1], quote: '`', line: line}, trimmed[len(m[0]):], nil
	}
	switch first, _ := utf8.DecodeRuneInString(trimmed); first {
	case '"', '\'':
	case '“', '‘', '„':
		return envValue{}, "", problem.New(`use straight quotes (" or ')`, "line %d: the value begins with a typographic quotation mark", line)
	default:
		return scanUnquoted(source, line, dialect)
	}
	quoted := envQuoted.FindString(trimmed)
	if quoted == "" {
		return envValue{}, "", problem.New("add the closing quote", "line %d: the quote is never closed", line)
	}
	after, rest, _ := strings.Cut(trimmed[len(quoted):], "\n")
	if after = strings.TrimSpace(after); after != "" && after[0] != '#' {
		return envValue{}, "", problem.New(`check that the value has a closing quote, and write \" for a quote within double quotes`,
			"line %d: text follows the quoted value", line)
	}
	return envValue{text: quoted[1 : len(quoted)-1], quote: quoted[0], line: line}, rest, nil
}

// scanUnquoted is scanEnvValue for a value without quotes.
func scanUnquoted(source string, line int, dialect Format) (_ envValue, rest string, err error) {
	var joined strings.Builder
	for {
		text, rest, _ := strings.Cut(source, "\n")
		comment := envComment.FindString(text)
		text = strings.TrimRight(text[:len(text)-len(comment)], " \t")
		continues := comment == "" && (len(text)-len(strings.TrimRight(text, `\`)))%2 == 1
		switch {
		case !continues || dialect == EnvLiteral:
			return envValue{text: strings.Trim(joined.String()+text, " \t"), comment: comment, line: line}, rest, nil
		case dialect == Env:
			return envValue{}, "", ambiguous(line, "ends with a backslash, which continues the line only in some dialects", eitherDialect)
		}
		joined.WriteString(text[:len(text)-1])
		source = rest
	}
}
