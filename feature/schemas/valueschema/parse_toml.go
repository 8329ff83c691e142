package valueschema

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/holdfast-db/holdfast/command"
)

// The library takes quadratic time in the number of keys and tables, each of which needs one of tomlMarks.
const tomlMarks, maxTOMLMarks = "=.[{", 15_000

func parseTOML(text []byte, l *limits) ([]any, *command.Violation) {
	marks := 0
	for _, c := range []byte(tomlMarks) {
		marks += bytes.Count(text, []byte{c})
	}
	if marks > maxTOMLMarks {
		return nil, violation("", "a TOML value may contain at most %d of the characters %s", maxTOMLMarks, tomlMarks)
	}
	table := map[string]any{}
	if err := toml.Unmarshal(bytes.TrimPrefix(text, []byte("\ufeff")), &table); err != nil {
		place := ""
		if e, ok := errors.AsType[*toml.DecodeError](err); ok {
			place = lineAndColumn(e.Position())
		}
		return nil, violation(place, "invalid TOML: %s", strings.TrimPrefix(err.Error(), "toml: "))
	}
	value, v := fromTOML(table, l, 0)
	return []any{value}, v
}

// fromTOML converts a decoded value in place. Dates and times become strings.
func fromTOML(value any, l *limits, depth int) (_ any, v *command.Violation) {
	if v = l.add(1, depth); v != nil {
		return nil, v
	}
	switch value := value.(type) {
	case float64:
		return fromFloat(value), nil
	case time.Time:
		return value.Format(time.RFC3339Nano), nil
	case fmt.Stringer:
		return value.String(), nil
	case []any:
		for i := 0; i < len(value) && v == nil; i++ {
			value[i], v = fromTOML(value[i], l, depth+1)
		}
	case map[string]any:
		for name, member := range value {
			if value[name], v = fromTOML(member, l, depth+1); v != nil {
				break
			}
		}
	}
	return value, v
}
