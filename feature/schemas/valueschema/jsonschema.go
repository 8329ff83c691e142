package valueschema

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"

	"github.com/holdfast-db/holdfast/command"
)

// maxSchemaBytes is the maximum size of a JSON Schema.
const maxSchemaBytes = 512 << 10

// The library keeps the JSON pointer of each subschema, and compares it with all others. These limits on their
// number and total length bound the time and the memory to compile a JSON Schema.
const maxSubschemas, maxPointerBytes = 30_000, 4 << 20

const schemaBase = "holdfast:///"

// ParseJSONSchema checks the syntax of a JSON Schema, and returns its decoded form.
func ParseJSONSchema(text []byte) (any, error) {
	documents, v := parse(parseJSON, text, maxElements)
	if v != nil {
		return nil, invalidJSONSchema(v)
	}
	return documents[0], nil
}

func invalidJSONSchema(v *command.Violation) error {
	return fmt.Errorf("the JSON Schema is invalid at %s: %s", cmp.Or(v.Place, topLevel), v.Reason)
}

// extent is the size of a decoded JSON Schema. Every object and Boolean counts as a subschema.
type extent struct{ elements, subschemas, pointerBytes int }

func (e *extent) add(value any, pointerBytes int) {
	e.elements++
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			e.add(item, pointerBytes+len("/0"))
		}
	case bool, map[string]any:
		e.subschemas, e.pointerBytes = e.subschemas+1, e.pointerBytes+pointerBytes
		object, _ := value.(map[string]any)
		for name, member := range object {
			e.add(member, pointerBytes+len("/")+len(name))
		}
	}
}

// Protocol version 8 had only these limits, so a stored schema within them always loads.
const version8Bytes, version8Elements = 64 << 10, 5000

// checkSize applies the limits to a JSON Schema.
func checkSize(text []byte, document any) error {
	var compact bytes.Buffer
	if err := json.Compact(&compact, text); err != nil {
		return err
	}
	size := compact.Len() - 5*bytes.Count(text, []byte(`\u`)) // an escape counts once, because encoders add them
	var e extent
	e.add(document, 0)
	switch {
	case size <= version8Bytes && e.elements <= version8Elements:
		return nil
	case size > maxSchemaBytes:
		return fmt.Errorf("the JSON Schema is larger than %d KiB", maxSchemaBytes>>10)
	case e.subschemas > maxSubschemas || e.pointerBytes > maxPointerBytes:
		return errors.New("the JSON Schema has too many subschemas, or their paths are too long; share them with $ref")
	}
	return nil
}

func (r *rules) compileJSONSchema(text []byte) error {
	document, err := ParseJSONSchema(text)
	if err != nil {
		return err
	}
	if err := checkSize(text, document); err != nil {
		return err
	}
	c := jsonschema.NewCompiler()
	c.UseLoader(nil) // the default loader reads files
	c.DefaultDraft(jsonschema.Draft2020)
	c.AssertFormat()
	patterns := patternSet{compiled: map[string]jsonschema.Regexp{}}
	c.UseRegexpEngine(patterns.compile)
	if err := c.AddResource(schemaBase, document); err != nil {
		return err
	}
	s, err := c.Compile(schemaBase)
	if patterns.size > maxPatternsSize {
		return errPatternsTooLarge
	}
	if e, ok := errors.AsType[*jsonschema.LoadURLError](err); ok {
		return fmt.Errorf("the JSON Schema refers to %.200q, but other documents are never fetched; copy it into $defs", strings.TrimPrefix(e.URL, schemaBase))
	} else if e, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		return invalidJSONSchema(explain(e.Err))
	} else if err != nil {
		return fmt.Errorf("the JSON Schema is invalid: %.300s", strings.ReplaceAll(err.Error(), schemaBase, ""))
	}
	for sub := range reachable(s, subschemas) {
		if err := r.adapt(sub); err != nil {
			return err
		}
	}
	if steps := budget(maxSteps); !steps.spendOn(s, nil, 0) {
		return errors.New("the references of the JSON Schema form a cycle, or expand too far")
	}
	r.schema, r.counter = s, rangeOf(s, document)
	return nil
}

// adapt rejects or replaces the keywords of s whose cost cannot be predicted, or whose errors have no place.
func (r *rules) adapt(s *jsonschema.Schema) error {
	if s.DynamicRef != nil || s.RecursiveRef != nil {
		return errors.New("the JSON Schema uses $dynamicRef or $recursiveRef, which are not supported")
	}
	if s.Format != nil && s.Format.Name == "regex" {
		s.Format = nil
	}
	if s.UniqueItems {
		s.Extensions, s.UniqueItems = append(s.Extensions, uniqueItems{}), false
	}
	if s.PropertyNames != nil {
		s.Extensions, s.PropertyNames = append(s.Extensions, propertyNames{s.PropertyNames}), nil
	}
	return nil
}

// reachable returns root and all schemas that next leads to.
func reachable(root *jsonschema.Schema, next func(*jsonschema.Schema) []*jsonschema.Schema) map[*jsonschema.Schema]bool {
	seen := map[*jsonschema.Schema]bool{}
	for queue := []*jsonschema.Schema{root}; len(queue) > 0; queue = queue[1:] {
		if s := queue[0]; s != nil && !seen[s] {
			seen[s], queue = true, append(queue, next(s)...)
		}
	}
	return seen
}

// subschemas returns the schemas that s applies directly. Some are nil.
func subschemas(s *jsonschema.Schema) []*jsonschema.Schema {
	leading, all := itemSchemas(s)
	return slices.Concat(inPlaceSchemas(s), leading, all,
		slices.Collect(maps.Values(s.Properties)), slices.Collect(maps.Values(s.PatternProperties)),
		[]*jsonschema.Schema{namesSchema(s), s.UnevaluatedProperties, asSchema(s.AdditionalProperties)})
}

// propertyNames implements that keyword. The library's version may report the location of another object.
type propertyNames struct{ schema *jsonschema.Schema }

// Validate implements jsonschema.SchemaExt.
func (p propertyNames) Validate(ctx *jsonschema.ValidatorContext, value any) {
	object, _ := value.(map[string]any)
	for name := range object {
		if p.schema.Validate(name) != nil {
			ctx.AddError(&kind.PropertyNames{Property: name})
		}
	}
}

// namesSchema returns the propertyNames of s, or nil.
func namesSchema(s *jsonschema.Schema) *jsonschema.Schema {
	for _, extension := range s.Extensions {
		if p, ok := extension.(propertyNames); ok {
			return p.schema
		}
	}
	return s.PropertyNames
}

// uniqueItems implements that keyword in linear time. The library's version is quadratic for items that
// differ only in their nesting or signs.
type uniqueItems struct{}

// Validate implements jsonschema.SchemaExt.
func (uniqueItems) Validate(ctx *jsonschema.ValidatorContext, value any) {
	items, _ := value.([]any)
	seen := make(map[string]int, len(items))
	for i, item := range items {
		text, _ := json.Marshal(item) // it fails only for infinities and NaN, which thus count as equal
		if first, ok := seen[string(text)]; ok {
			ctx.AddError(&kind.UniqueItems{Duplicates: [2]int{first, i}})
			return
		}
		seen[string(text)] = i
	}
}
