package valueschema

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/holdfast-db/holdfast/command"
)

// The keywords of all drafts by the kind of their value, and the formats that the library enforces.
var (
	schemaKeywords = strings.Fields(`additionalItems additionalProperties allOf anyOf contains else if items not oneOf
		prefixItems propertyNames then unevaluatedItems unevaluatedProperties`)
	schemaMapKeywords = strings.Fields(`$defs definitions dependencies dependentSchemas patternProperties properties`)
	plainKeywords     = strings.Fields(`$dynamicRef $recursiveRef $ref const dependentRequired enum exclusiveMaximum exclusiveMinimum
		format maxContains maximum maxItems maxLength maxProperties minContains minimum minItems minLength minProperties
		multipleOf pattern required type uniqueItems`)
	// annotations require nothing. The last two lines are those of editors and other tools.
	annotations = strings.Fields(`$anchor $comment $dynamicAnchor $id $recursiveAnchor $schema $vocabulary contentEncoding
		contentMediaType contentSchema default deprecated description examples id readOnly title writeOnly
		allowComments allowTrailingCommas defaultSnippets deprecationMessage doNotSuggest enumDescriptions enumNames errorMessage
		example externalDocs markdownDeprecationMessage markdownDescription markdownEnumDescriptions patternErrorMessage`)
	formats = strings.Fields(`date date-time duration email hostname ipv4 ipv6 iri iri-reference json-pointer period regex
		relative-json-pointer semver time uri uri-reference uri-template uuid`)
)

func isRule(name string) bool {
	return slices.Contains(schemaKeywords, name) || slices.Contains(schemaMapKeywords, name) || slices.Contains(plainKeywords, name)
}

// UnknownKeywords returns the places of the keywords and formats in a decoded JSON Schema that validation
// ignores, apart from annotations. It fails if the document seems not to be a schema at all.
func UnknownKeywords(document any) ([]string, error) {
	object, _ := document.(map[string]any)
	unknown := unknownAt("", object)
	if len(unknown) > 0 && !slices.ContainsFunc(slices.Collect(maps.Keys(object)), isRule) {
		return nil, fmt.Errorf("the JSON Schema requires nothing, and %.80q is not a keyword, so it may be another kind of file", unknown[0][1:])
	}
	slices.Sort(unknown)
	return unknown, nil
}

// unknownAt implements UnknownKeywords for a schema or a list of schemas.
func unknownAt(place string, schema any) (unknown []string) {
	list, _ := schema.([]any)
	for i, sub := range list {
		unknown = append(unknown, unknownAt(fmt.Sprint(place, "/", i), sub)...)
	}
	object, _ := schema.(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		switch at, value := place+"/"+name, object[name]; {
		case slices.Contains(schemaKeywords, name):
			unknown = append(unknown, unknownAt(at, value)...)
		case slices.Contains(schemaMapKeywords, name):
			members, _ := value.(map[string]any)
			for member, sub := range members {
				unknown = append(unknown, unknownAt(fmt.Sprintf("%s/%.80s", at, member), sub)...)
			}
		case name == "format" && !slices.Contains(formats, fmt.Sprint(value)):
			unknown = append(unknown, fmt.Sprintf("%s (%v)", at, value))
		case !isRule(name) && !slices.Contains(annotations, name) && !strings.HasPrefix(name, "x-"):
			unknown = append(unknown, at)
		}
	}
	return unknown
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
		_, err = UnknownKeywords(document)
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
		return ok || isFloat && f == math.Trunc(f)
	}
	bounds := &jsonschema.Schema{
		Bool: s.Bool, Types: s.Types, Minimum: s.Minimum, Maximum: s.Maximum, ExclusiveMinimum: s.ExclusiveMinimum, ExclusiveMaximum: s.ExclusiveMaximum,
	}
	return s.Const != nil && !isInteger(*s.Const) || s.Enum != nil && !slices.ContainsFunc(s.Enum.Values, isInteger) || rangeOf(bounds, nil) == nil ||
		excludesIntegers(s.Ref) || slices.ContainsFunc(s.AllOf, excludesIntegers) || noneOf(s.AnyOf) || noneOf(s.OneOf)
}
