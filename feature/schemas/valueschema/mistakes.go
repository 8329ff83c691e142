package valueschema

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/holdfast-db/holdfast/command"
)

// CheckIsSchema fails if a decoded document has no rule at its top level, but a name that is not a keyword.
func CheckIsSchema(document any) error {
	object, _ := document.(map[string]any)
	names := slices.Sorted(maps.Keys(object))
	if slices.ContainsFunc(names, func(name string) bool { return isRule(name) || name == "$defs" || name == "definitions" }) {
		return nil
	}
	if unknown := slices.DeleteFunc(names, isAnnotation); len(unknown) > 0 {
		return fmt.Errorf("the JSON Schema requires nothing, and %.80q is not a keyword, so it may be another kind of file", unknown[0])
	}
	return nil
}

// checkUseful rejects a new schema that cannot be what its author meant. r is its compiled form.
func checkUseful(s command.Schema, r *rules) error {
	if r.schema == nil {
		return nil
	}
	if s.Format == "int" && excludesIntegers(r.schema) {
		return errors.New("the format is int, but the JSON Schema allows no integer")
	}
	document, err := ParseJSONSchema(s.JSONSchema)
	if err == nil {
		err = CheckIsSchema(document)
	}
	return err
}

// excludesIntegers reports whether s, which may be nil, certainly allows no integer. Its references must have no cycle.
func excludesIntegers(s *jsonschema.Schema) bool {
	if s == nil {
		return false
	}
	noneOf := func(subs []*jsonschema.Schema) bool {
		return len(subs) > 0 && !slices.ContainsFunc(subs, func(sub *jsonschema.Schema) bool { return !excludesIntegers(sub) })
	}
	isInteger := func(value any) bool {
		_, ok := value.(int64)
		f, isFloat := value.(float64)
		return ok || (isFloat && f == math.Trunc(f))
	}
	bounds := &jsonschema.Schema{
		Bool: s.Bool, Types: s.Types, Minimum: s.Minimum, Maximum: s.Maximum, ExclusiveMinimum: s.ExclusiveMinimum, ExclusiveMaximum: s.ExclusiveMaximum,
	}
	listsNoInteger := (s.Const != nil && !isInteger(*s.Const)) || (s.Enum != nil && !slices.ContainsFunc(s.Enum.Values, isInteger))
	if listsNoInteger || rangeOf(bounds, nil) == nil {
		return true
	}
	return excludesIntegers(s.Ref) || slices.ContainsFunc(s.AllOf, excludesIntegers) || noneOf(s.AnyOf) || noneOf(s.OneOf)
}

// MissesFields reports whether s has rules for fields and covers some of the records, none of whose values has fields.
func MissesFields(s command.Schema, records []command.Record) bool {
	e := entry{Schema: s}
	records = slices.DeleteFunc(slices.Clone(records), func(r command.Record) bool { _, ok := e.covers(r.Key); return !ok })
	if len(records) == 0 {
		return false
	}
	r, err := compile(s)
	if err != nil || r.schema == nil {
		return false
	}
	for _, record := range records {
		if documents, v := parse(r.parse, record.Value, maxElements); v == nil {
			if _, ok := documents[0].(map[string]any); ok {
				return false
			}
		}
	}
	for sub := range reachable(r.schema, inPlaceSchemas) {
		if len(sub.Properties)+len(sub.PatternProperties)+len(sub.Required) > 0 || sub.AdditionalProperties != nil {
			return true
		}
	}
	return false
}
