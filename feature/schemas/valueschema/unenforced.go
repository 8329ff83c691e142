package valueschema

import (
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

var (
	// firstDraft has the draft that introduced each keyword that requires something.
	firstDraft = byKeyword(map[int]string{
		4: `$ref additionalItems additionalProperties allOf anyOf dependencies enum exclusiveMaximum exclusiveMinimum format items
			maximum maxItems maxLength maxProperties minimum minItems minLength minProperties multipleOf not oneOf pattern
			patternProperties properties required type uniqueItems`,
		6:    "const contains propertyNames",
		7:    "if then else",
		2019: "$recursiveRef dependentRequired dependentSchemas maxContains minContains unevaluatedItems unevaluatedProperties",
		2020: "$dynamicRef prefixItems",
	})
	// appliesTo has the type of the values that a keyword checks, unless it checks all.
	appliesTo = byKeyword(map[string]string{
		"number": "exclusiveMaximum exclusiveMinimum maximum minimum multipleOf",
		"string": "format maxLength minLength pattern",
		"array":  "contains items maxItems minItems prefixItems unevaluatedItems uniqueItems",
		"object": `additionalProperties dependencies dependentRequired dependentSchemas maxProperties minProperties
			patternProperties properties propertyNames required unevaluatedProperties`,
	})
	// companion has the keyword without which another one does nothing.
	companion = byKeyword(map[string]string{"if": "then else", "contains": "maxContains minContains"})
	// annotations require nothing. The last two lines are those of editors and other tools.
	annotations = strings.Fields(`$anchor $comment $defs $dynamicAnchor $id $recursiveAnchor $schema $vocabulary contentEncoding
		contentMediaType contentSchema default definitions deprecated description examples id readOnly title writeOnly
		allowComments allowTrailingCommas defaultSnippets deprecationMessage doNotSuggest enumDescriptions enumNames errorMessage
		example externalDocs markdownDeprecationMessage markdownDescription markdownEnumDescriptions patternErrorMessage`)
)

func byKeyword[T comparable](groups map[T]string) map[string]T {
	table := map[string]T{}
	for value, names := range groups {
		for name := range strings.FieldsSeq(names) {
			table[name] = value
		}
	}
	return table
}

func isRule(name string) bool { return firstDraft[name] != 0 }

func isAnnotation(name string) bool {
	return slices.Contains(annotations, name) || strings.HasPrefix(name, "x-")
}

// Unenforced returns the places of the keywords in a JSON Schema that validation ignores, by the reason.
func Unenforced(text []byte) (map[string][]string, error) {
	document, err := ParseJSONSchema(text)
	if err != nil {
		return nil, err
	}
	var r rules
	if err := r.compileJSONSchema(text); err != nil {
		return nil, err
	}
	places := map[string][]string{}
	if top, _ := document.(map[string]any); len(top) > 0 && !slices.ContainsFunc(slices.Collect(maps.Keys(top)), isRule) {
		places["it has no rule or $ref, so every value is valid"] = []string{topLevel}
	}
	for s := range reachable(r.schema, subschemas) {
		at, object := sourceOf(s, document)
		_, target := sourceOf(s.Ref, document)
		for name, value := range object {
			if reason := whyIgnored(s, object, name); reason != "" && (target == nil || !reflect.DeepEqual(value, target[name])) {
				places[reason] = append(places[reason], at+"/"+name)
			}
		}
	}
	for _, list := range places {
		slices.Sort(list)
	}
	return places, nil
}

// whyIgnored returns why a keyword of s, whose source is object, checks nothing. It returns "" if there is no problem.
func whyIgnored(s *jsonschema.Schema, object map[string]any, name string) string {
	switch {
	case name == "contentEncoding", name == "contentMediaType", name == "contentSchema":
		return "the content of a string is not decoded"
	case isAnnotation(name):
	case !isRule(name):
		return "the keyword is unknown"
	case s.DraftVersion < firstDraft[name]:
		return fmt.Sprintf("$schema names draft %d, and the keyword needs draft %d", s.DraftVersion, firstDraft[name])
	case s.DraftVersion < 2019 && s.Ref != nil && name != "$ref" && name != "const": // the library does check const there
		return fmt.Sprintf("draft %d ignores the keywords beside a $ref; move the $ref into an allOf", s.DraftVersion)
	case name == "format" && s.Format == nil:
		return fmt.Sprintf("the format %.40q is not supported", object[name])
	case name == "additionalItems" && s.AdditionalItems == nil:
		return "the keyword needs a list in items, and a draft before 2020"
	case name == "if" && object["then"] == nil && object["else"] == nil:
		return `the keyword needs "then" or "else" beside it`
	case companion[name] != "" && object[companion[name]] == nil:
		return fmt.Sprintf("the keyword needs %q beside it", companion[name])
	case appliesTo[name] != "" && !allowsType(s, appliesTo[name]):
		return "the keyword applies only to the type " + appliesTo[name]
	}
	return ""
}

func allowsType(s *jsonschema.Schema, name string) bool {
	return s.Types == nil || slices.Contains(s.Types.ToStrings(), name) || (name == "number" && allowsType(s, "integer"))
}

// sourceOf returns the JSON pointer and the keywords of s in document. They are empty if s is nil or a metaschema.
func sourceOf(s *jsonschema.Schema, document any) (at string, object map[string]any) {
	if s == nil || !strings.HasPrefix(s.Location, schemaBase+"#") {
		return "", nil
	}
	at, _ = url.PathUnescape(s.Location[len(schemaBase+"#"):]) // the library has escaped it
	for _, name := range strings.Split(at, "/")[1:] {
		switch parent := document.(type) {
		case map[string]any:
			document = parent[strings.ReplaceAll(strings.ReplaceAll(name, "~1", "/"), "~0", "~")]
		case []any:
			i, _ := strconv.Atoi(name) // the library has followed this pointer
			document = parent[i]
		}
	}
	object, _ = document.(map[string]any)
	return at, object
}
