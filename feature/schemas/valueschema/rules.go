package valueschema

import (
	"errors"
	"fmt"
	"math"
	"path"
	"strings"
	"unicode"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// rules is a compiled schema. A nil parse, schema or names requires nothing.
type rules struct {
	parse   parser
	schema  *jsonschema.Schema
	names   *pattern
	counter *counterRange // nil unless the valid integers are known to form a range
}

func compile(s command.Schema) (r *rules, err error) {
	if err := checkScope(s); err != nil {
		return nil, err
	}
	r = &rules{parse: parsers[s.Format], counter: &counterRange{math.MinInt64, math.MaxInt64}}
	if s.Format == DocumentFormat {
		if len(s.JSONSchema) == 0 || s.Match+s.KeyPattern != "" || (s.Prefix != "" && !strings.HasSuffix(s.Prefix, "/")) {
			return nil, errors.New("the format document needs a JSON Schema and a prefix that ends with a slash, and takes no glob or key pattern")
		}
		r.parse = parseJSON
	}
	if r.parse == nil && (s.Format != "" || s.KeyPattern == "" || len(s.JSONSchema) > 0) {
		return nil, fmt.Errorf("the format must be json, yaml, toml, int or document, not %.40q", s.Format)
	}
	if s.KeyPattern != "" {
		if r.names, err = compilePattern(s.KeyPattern); err != nil {
			return nil, fmt.Errorf("the key pattern is not a usable regular expression: %w", err)
		}
		r.names.Longest()
	}
	if len(s.JSONSchema) > 0 {
		if err := r.compileJSONSchema(s.JSONSchema); err != nil {
			return nil, err
		}
	}
	if s.Format == "toml" { // a document is always a table
		r.counter = nil
	}
	return r, nil
}

// checkScope checks the prefix and the glob of a schema.
func checkScope(s command.Schema) error {
	switch _, err := path.Match(s.Match, ""); {
	case len(s.SettingName()) > command.MaxSettingName:
		return fmt.Errorf("the prefix and the glob together are limited to %d bytes", command.MaxSettingName-len(command.SettingsOfSchemas+"/"))
	case strings.HasPrefix(s.Prefix, "/"):
		return errors.New("the prefix begins with a slash")
	case strings.Contains(s.Prefix, "*"):
		return errors.New(`a prefix has no wildcards; to select keys such as "*.json", match them with a glob`)
	case err != nil || strings.ContainsAny(s.Match, "/{},|"):
		return fmt.Errorf("%q must be one glob for the last segment of a key, such as *.json", s.Match)
	}
	if _, err := siterules.CheckPlaceholders(s.Prefix); err != nil || !siterules.HasSitePlaceholder(s.Prefix) {
		return err
	}
	return command.ValidatePerSiteQuota(s.Prefix)
}

func (r *rules) checkName(rest string) *command.Violation {
	if r.names == nil {
		return nil
	}
	if at := r.names.FindStringIndex(rest); at == nil || at[1]-at[0] != len(rest) {
		return violation("", "the name %.80q does not match the key pattern %s", rest, r.names)
	}
	return nil
}

func (r *rules) checkValue(value []byte) (v *command.Violation) {
	if r.parse == nil {
		return nil
	}
	documents, v := parse(r.parse, value, maxElements)
	if v != nil || r.schema == nil {
		return v
	}
	defer func() {
		switch p := recover().(type) {
		case nil:
		case backtracking:
			v = violation("", "a string takes too much time or memory to match the pattern %s", p)
		default:
			panic(p)
		}
	}()
	steps := budget(maxSteps)
	for i, document := range documents {
		if !steps.spendOn(r.schema, document, 0) {
			return violation("", "validation would take more than %d steps; split the value, or simplify the JSON Schema", maxSteps)
		}
		if err := r.schema.Validate(document); err != nil {
			v = explain(err)
			if len(documents) > 1 {
				v.Reason += fmt.Sprintf(" (in document %d)", i+1)
			}
			return v
		}
	}
	return nil
}

// violation returns a violation without a key, whose texts have a bounded length and no control characters.
func violation(place, format string, args ...any) *command.Violation {
	clean := func(text string) string {
		return strings.Map(func(c rune) rune {
			if unicode.IsControl(c) {
				return ' '
			}
			return c
		}, fmt.Sprintf("%.300s", text))
	}
	return &command.Violation{Place: clean(place), Reason: clean(fmt.Sprintf(format, args...))}
}
