package valueschema

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"github.com/holdfast-db/holdfast/command"
)

// maxSchemaElements bounds the time to compile a JSON Schema, which is quadratic.
const maxSchemaElements = 5000

const schemaBase = "holdfast:///"

// ParseJSONSchema checks the syntax of a JSON Schema, and returns its decoded form.
func ParseJSONSchema(text []byte) (any, error) {
	documents, v := parse(parseJSON, text, maxSchemaElements)
	if v != nil {
		return nil, invalidJSONSchema(v)
	}
	return documents[0], nil
}

func invalidJSONSchema(v *command.Violation) error {
	return fmt.Errorf("the JSON Schema is invalid at %s: %s", cmp.Or(v.Place, topLevel), v.Reason)
}

func compileJSONSchema(text []byte) (*jsonschema.Schema, *counterRange, error) {
	document, err := ParseJSONSchema(text)
	if err != nil {
		return nil, nil, err
	}
	c := jsonschema.NewCompiler()
	c.UseLoader(nil) // the default loader reads files
	c.DefaultDraft(jsonschema.Draft2020)
	c.AssertFormat()
	room := 2 * maxPatternSize // the library compiles each pattern twice
	c.UseRegexpEngine(func(text string) (jsonschema.Regexp, error) {
		p, err := compilePattern(text, room)
		if err != nil {
			return nil, err
		}
		room -= p.size
		return p, nil
	})
	if err := c.AddResource(schemaBase, document); err != nil {
		return nil, nil, err
	}
	s, err := c.Compile(schemaBase)
	if e, ok := errors.AsType[*jsonschema.LoadURLError](err); ok {
		return nil, nil, fmt.Errorf("the JSON Schema refers to %.200q, but other documents are never fetched; copy it into $defs", strings.TrimPrefix(e.URL, schemaBase))
	} else if e, ok := errors.AsType[*jsonschema.SchemaValidationError](err); ok {
		return nil, nil, invalidJSONSchema(explain(e.Err))
	} else if err != nil {
		return nil, nil, fmt.Errorf("the JSON Schema is invalid: %.300s", strings.ReplaceAll(err.Error(), schemaBase, ""))
	}
	if err := makeBounded(s, map[*jsonschema.Schema]bool{}); err != nil {
		return nil, nil, err
	}
	if steps := budget(maxSteps); !steps.spendOn(s, nil, 0) {
		return nil, nil, errors.New("the references of the JSON Schema form a cycle, or expand too far")
	}
	return s, rangeOf(s, document), nil
}

// makeBounded rejects or replaces the keywords in s and its subschemas whose cost cannot be predicted.
func makeBounded(s *jsonschema.Schema, seen map[*jsonschema.Schema]bool) error {
	if s == nil || seen[s] {
		return nil
	}
	seen[s] = true
	if s.DynamicRef != nil || s.RecursiveRef != nil || s.Format != nil && s.Format.Name == "regex" {
		return errors.New(`the JSON Schema uses $dynamicRef, $recursiveRef or the format "regex", which are not supported`)
	}
	if s.UniqueItems {
		s.Extensions, s.UniqueItems = append(s.Extensions, uniqueItems{}), false
	}
	leading, all := itemSchemas(s)
	for _, sub := range slices.Concat(inPlaceSchemas(s), leading, all,
		slices.Collect(maps.Values(s.Properties)), slices.Collect(maps.Values(s.PatternProperties)),
		[]*jsonschema.Schema{s.PropertyNames, s.UnevaluatedProperties, asSchema(s.AdditionalProperties)},
	) {
		if err := makeBounded(sub, seen); err != nil {
			return err
		}
	}
	return nil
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

// explain describes one cause of a failed validation. It does not quote strings, which may be secret.
func explain(err error) *command.Violation {
	e, ok := errors.AsType[*jsonschema.ValidationError](err)
	if !ok {
		return violation("", "%v", err)
	}
	e = deepestCause(e)
	place := pointer(e.InstanceLocation)
	switch k := e.ErrorKind.(type) {
	case *kind.Pattern:
		return violation(place, "the string does not match the pattern %s", k.Want)
	case *kind.Format:
		if k.Want != "regex" { // that format occurs only in the check of a schema itself
			return violation(place, "the string is not a valid %s", k.Want)
		}
	case *kind.FalseSchema:
		return violation(place, "the JSON Schema allows no value here")
	case *kind.InvalidJsonValue:
		return violation(place, "a JSON Schema allows only finite numbers")
	case *kind.PropertyNames: // the library's location for this error is unreliable
		place = ""
	}
	return violation(place, "%s", e.ErrorKind.LocalizedString(message.NewPrinter(language.English)))
}

// deepestCause returns the most specific cause of e, and the first by location among equally specific ones.
func deepestCause(e *jsonschema.ValidationError) *jsonschema.ValidationError {
	if _, ok := e.ErrorKind.(*kind.PropertyNames); ok {
		return e
	}
	best := e
	for i, cause := range e.Causes {
		cause = deepestCause(cause)
		if a, b := cause.InstanceLocation, best.InstanceLocation; i == 0 || cmp.Or(len(b)-len(a), slices.Compare(a, b)) < 0 {
			best = cause
		}
	}
	return best
}
