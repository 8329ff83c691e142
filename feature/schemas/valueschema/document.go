package valueschema

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// DocumentFormat is the format of a schema that describes all keys under its prefix as one document. It covers no single key.
const DocumentFormat = "document"

// CompileDocument returns a function that validates a document in JSON against s, which has DocumentFormat.
func CompileDocument(s command.Schema) (func(text []byte) *command.Violation, error) {
	r, err := compile(s)
	if err != nil {
		return nil, err
	}
	return r.checkValue, nil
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
