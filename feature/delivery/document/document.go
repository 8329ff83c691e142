// Package document converts YAML, JSON, .env and .properties files to keys, and keys back to such files.
//
// Each scalar becomes one key, whose name is its path in the document and whose value is its text
// as it was typed. The key's flags record what the text alone does not say, such as the difference
// between the number 42 and the string "42". A list or an empty map also has a marker, which is a
// key whose name ends in a slash. Comments and the order of a map's names are not kept.
package document

import (
	"fmt"
	"path/filepath"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// Format is the syntax of a document.
type Format string

// The supported formats.
const (
	YAML Format = "yaml"
	JSON Format = "json"
	Env  Format = "env"
	// Properties is the format of java.util.Properties.
	Properties Format = "properties"
)

// The dialects of Env, which only Parse accepts. With Env itself, it rejects a file that depends on the dialect.
const (
	// EnvLiteral takes $ and a backslash outside quotes for text.
	EnvLiteral Format = "literal"
	// EnvExpand replaces references to the file's own variables, and joins continued lines.
	EnvExpand Format = "expand"
)

// IsFlat reports whether the format has neither nesting nor types.
func (f Format) IsFlat() bool { return f == Env || f == Properties }

// Reloaded returns the name that a key has after it is rendered and loaded again. Both names are without the prefix.
func (f Format) Reloaded(name string) string {
	switch f {
	case Env:
		return VariableName(name)
	case Properties:
		segments := strings.Split(name, "/")
		for i, segment := range segments {
			segments[i] = unescapeName(segment)
		}
		return escapeName(strings.Join(segments, "."))
	}
	return name
}

// FormatOf returns the format that a file's name indicates, or "" if it indicates none.
func FormatOf(path string) Format {
	name := strings.ToLower(filepath.Base(path))
	switch ext := filepath.Ext(name); {
	case ext == ".yaml", ext == ".yml":
		return YAML
	case ext == ".json":
		return JSON
	case ext == ".env", strings.HasPrefix(name, ".env."):
		return Env
	case ext == ".properties":
		return Properties
	}
	return ""
}

// Parse returns the keys of a document in UTF-8, with names that begin with prefix. The prefix is
// empty or ends in a slash. Only Key, Value and Flags are set. An empty document has no keys.
// It calls warn for each value that a later one replaces.
func Parse(format Format, text []byte, prefix string, warn func(string)) ([]command.Record, error) {
	lineEndings := []string{"\r\n", "\n", "\r", "\n"}
	isEnv := format == Env || format == EnvLiteral || format == EnvExpand
	if isEnv {
		lineEndings = append([]string{envCarriageReturn, envCarriageReturn}, lineEndings...)
	}
	source := strings.NewReplacer(lineEndings...).Replace(string(text))

	if i := strings.IndexByte(source, 0); i >= 0 {
		return nil, problem.New("check that this is a text file, and save it as UTF-8", "line %d contains a zero byte", lineAt(source, i))
	}
	if strings.TrimSpace(source) == "" {
		return nil, nil
	}
	if strings.HasPrefix(source, "```") {
		return nil, problem.New("remove it and the closing one", "line 1 is a Markdown code fence")
	}

	var root *node
	var err error
	switch format {
	case YAML:
		root, err = parseYAML(source)
	case JSON:
		root, err = parseJSON(source)
	case Env, EnvLiteral, EnvExpand:
		root, err = parseEnv(source, format)
	case Properties:
		root, err = parseProperties(source, warn)
	default:
		err = fmt.Errorf("unknown format %q", format)
	}
	if err != nil {
		return nil, err
	}

	if !root.kind.isContainer() {
		return nil, problem.New("check the format, or store the file as one value with holdfast kv put KEY @FILE",
			"line %d: the document is a single value, not a map or a list", root.line)
	}

	f := flattener{typed: !isEnv && !format.IsFlat()}
	if err := f.addContainer(prefix, member{node: root}, true); err != nil {
		return nil, err
	}
	return f.records, nil
}

// chooseDocument is the remedy for a file that has several documents.
const chooseDocument = "choose one with --document, such as --document 1"

// Select returns the document with the given number, counted from 1, of a file that has several.
// Empty documents do not count. The lines keep their numbers.
func Select(format Format, text []byte, number int) ([]byte, error) {
	source := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))
	var selected []byte
	var count int
	switch format {
	case YAML:
		selected, count = selectYAML(source, number)
	case Properties:
		selected, count = selectProperties(source, number)
	default:
		return nil, problem.New("remove the flag", "--document only applies to YAML and .properties")
	}
	if number < 1 || number > count {
		return nil, problem.New("check --document", "there is no document %d, because the file has %d", number, count)
	}
	return selected, nil
}

// Render returns the document that consists of the given keys, whose names begin with prefix. A key
// that Parse did not produce is a string.
func Render(format Format, records []command.Record, prefix string) ([]byte, error) {
	root, err := buildTree(records, prefix)
	if err != nil {
		return nil, err
	}
	switch format {
	case YAML:
		return renderYAML(root)
	case JSON:
		return renderJSON(root)
	case Env, Properties:
		w := flatWriter{format: format, keys: map[string]string{}}
		err := w.write(root, "")
		return w.out.Bytes(), err
	}
	return nil, fmt.Errorf("unknown format %q", format)
}

// lineAt returns the number of the line that contains the byte at offset.
func lineAt(source string, offset int) int { return 1 + strings.Count(source[:offset], "\n") }
