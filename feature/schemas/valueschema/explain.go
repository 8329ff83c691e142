package valueschema

import (
	"cmp"
	"errors"
	"math/big"
	"reflect"
	"slices"
	"strconv"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
	"golang.org/x/text/language"
	"golang.org/x/text/message"

	"github.com/holdfast-db/holdfast/command"
)

// mistake is a keyword that the value at path does not satisfy.
type mistake struct {
	path []string
	kind jsonschema.ErrorKind
}

// explain describes one cause of a failed validation. It does not quote strings, which may be secret.
func explain(err error) *command.Violation {
	e, ok := errors.AsType[*jsonschema.ValidationError](err)
	if !ok {
		return violation("", "%v", err)
	}
	m := deepest(mistakesOf(e))
	place := pointer(m.path)
	switch k := m.kind.(type) {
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
	case *kind.PropertyNames:
		place = pointer(append(m.path, k.Property))
	case *kind.AdditionalProperties:
		slices.Sort(k.Properties)
		place = pointer(append(m.path, k.Properties[0]))
	case *kind.Minimum, *kind.Maximum, *kind.ExclusiveMinimum, *kind.ExclusiveMaximum, *kind.MultipleOf,
		*kind.MinLength, *kind.MaxLength, *kind.MinItems, *kind.MaxItems, *kind.MinProperties, *kind.MaxProperties:
		bound := reflect.ValueOf(k).Elem()
		return violation(place, "%s: got %s, want %s", k.KeywordPath()[0], plain(bound.FieldByName("Got")), plain(bound.FieldByName("Want")))
	}
	return violation(place, "%s", m.kind.LocalizedString(message.NewPrinter(language.English)))
}

// plain formats an int or a *big.Rat without an exponent or separators.
func plain(number reflect.Value) string {
	if r, ok := reflect.TypeAssert[*big.Rat](number); ok {
		digits, _ := r.FloatPrec()
		return r.FloatString(digits)
	}
	return strconv.FormatInt(number.Int(), 10)
}

// deepest returns the most specific mistake, and the first by location among equally specific ones.
func deepest(mistakes []mistake) mistake {
	return slices.MinFunc(mistakes, func(a, b mistake) int { return cmp.Or(len(b.path)-len(a.path), slices.Compare(a.path, b.path)) })
}

// mistakesOf returns the causes of e, of which there is at least one.
func mistakesOf(e *jsonschema.ValidationError) []mistake {
	var causes [][]mistake
	for _, cause := range e.Causes {
		causes = append(causes, mistakesOf(cause))
	}
	switch e.ErrorKind.(type) {
	case *kind.Contains, *kind.MinContains: // no single item is at fault
		causes = nil
	case *kind.AnyOf, *kind.OneOf:
		if len(causes) > 0 {
			return closest(causes, len(e.InstanceLocation))
		}
	}
	if len(causes) == 0 {
		return []mistake{{e.InstanceLocation, e.ErrorKind}}
	}
	return slices.Concat(causes...)
}

// closest returns the mistakes of the alternative that the value at the given depth resembles most.
func closest(alternatives [][]mistake, depth int) []mistake {
	var types []string
	var ofSameType [][]mistake
	var otherType mistake
	for _, mistakes := range alternatives {
		if k, ok := mistakes[0].kind.(*kind.Type); ok && len(mistakes[0].path) == depth {
			types = slices.Compact(slices.Sorted(slices.Values(append(types, k.Want...))))
			otherType = mistake{mistakes[0].path, &kind.Type{Got: k.Got, Want: types}}
		} else {
			ofSameType = append(ofSameType, mistakes)
		}
	}
	if len(ofSameType) == 0 {
		return []mistake{otherType}
	}
	if m, ok := rejectedByAll(ofSameType, depth); ok && len(ofSameType) > 1 {
		return []mistake{m}
	}
	best, least := ofSameType[0], distance(ofSameType[0], depth)
	for _, mistakes := range ofSameType[1:] {
		if d := distance(mistakes, depth); slices.Compare(d, least) < 0 {
			best, least = mistakes, d
		}
	}
	return best
}

// distance orders alternatives. A wrong constant, as in "kind": "file", weighs most, then missing or unknown
// fields, and then a wrong choice from a list.
func distance(mistakes []mistake, depth int) []int {
	var constants, shape, choices int
	for _, m := range mistakes {
		switch allowed := len(m.allowed()); {
		case len(m.path) > depth+1:
		case allowed == 1:
			constants++
		case len(m.path) == depth:
			shape++
		case allowed > 1:
			choices++
		}
	}
	return []int{constants, shape, choices, -len(deepest(mistakes).path), len(mistakes)}
}

// rejectedByAll reports whether all alternatives require another constant in the same field, and lists the constants.
func rejectedByAll(alternatives [][]mistake, depth int) (_ mistake, ok bool) {
	var path []string
	var constants []any
	for n, mistakes := range alternatives {
		i := slices.IndexFunc(mistakes, func(m mistake) bool {
			return len(m.path) <= depth+1 && len(m.allowed()) == 1 && (n == 0 || slices.Equal(m.path, path))
		})
		if i < 0 {
			return mistake{}, false
		}
		path, constants = mistakes[i].path, append(constants, mistakes[i].allowed()...)
	}
	return mistake{path, &kind.Enum{Want: slices.CompactFunc(constants, reflect.DeepEqual)}}, true
}

// allowed returns the values of a const or an enum, and nil for other keywords.
func (m mistake) allowed() []any {
	switch k := m.kind.(type) {
	case *kind.Const:
		return []any{k.Want}
	case *kind.Enum:
		return k.Want
	}
	return nil
}
