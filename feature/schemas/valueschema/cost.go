package valueschema

import (
	"slices"
	"strings"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// The library cannot be interrupted, and a small JSON Schema can need exponential time. So each value is first
// walked along every branch that the library might take, and is rejected if that exceeds a budget.
const (
	// maxSteps is the budget for one value. A step takes about a microsecond.
	maxSteps = 500_000
	// maxNesting limits the subschemas that are applied within each other.
	maxNesting = 8 * maxDepth
	// bytesPerStep is the length of text that counts as a step.
	bytesPerStep = 64
	// anchoredDiscount divides the cost of a pattern that begins with ^, few of whose instructions are usually
	// active at once. A contrived one can take that many times as long as its steps, but no more memory.
	anchoredDiscount = 4
)

// budget is the number of steps that are left. Its methods report whether it has sufficed so far.
type budget int64

func (b *budget) spend(steps int) bool {
	*b -= budget(steps)
	return *b >= 0
}

// spendOn spends an upper bound on the cost of validating value against s, which may be nil.
func (b *budget) spendOn(s *jsonschema.Schema, value any, nesting int) bool {
	if s == nil {
		return *b >= 0
	}
	if nesting++; nesting > maxNesting {
		*b = -1
	}
	// Each error holds a copy of its location, so deep ones cost more.
	if !b.spend(1+nesting/8+len(s.Dependencies)) || !b.spendOnComparisons(s, value) {
		return false
	}
	for _, sub := range inPlaceSchemas(s) {
		b.spendOn(sub, value, nesting)
	}
	switch value := value.(type) {
	case string:
		if s.Format != nil {
			b.spend(len(value) / 8)
		}
		return b.spend(len(value)/bytesPerStep) && b.spendOnMatch(s.Pattern, value)
	case float64: // it becomes a fraction with up to 300 digits
		return b.spend(4)
	case []any:
		return b.spendOnItems(s, value, nesting)
	case map[string]any:
		return b.spendOnProperties(s, value, nesting)
	}
	return *b >= 0
}

// spendOnComparisons covers const, enum and uniqueItems.
func (b *budget) spendOnComparisons(s *jsonschema.Schema, value any) bool {
	comparisons := 0
	if slices.Contains(s.Extensions, jsonschema.SchemaExt(uniqueItems{})) {
		comparisons++
	}
	if s.Const != nil {
		comparisons++
	}
	if s.Enum != nil {
		comparisons += len(s.Enum.Values)
	}
	if _, ok := value.(string); ok || comparisons == 0 {
		return b.spend(comparisons / 16)
	}
	return b.spend(comparisons * sizeOf(value))
}

func (b *budget) spendOnMatch(re jsonschema.Regexp, text string) bool {
	if *b < 0 {
		return false
	}
	switch p := re.(type) {
	case backtracking: // only a trial shows the cost
		began := time.Now()
		p.MatchString(text)
		*b -= 1 + budget(time.Since(began)/(maxBacktracking/maxSteps))
	case *pattern:
		steps := budget(p.size) * budget(1+len(text)) / bytesPerStep
		if strings.HasPrefix(p.String(), "^") {
			steps /= anchoredDiscount
		}
		*b -= 1 + steps
	}
	return *b >= 0
}

func (b *budget) spendOnItems(s *jsonschema.Schema, items []any, nesting int) bool {
	leading, all := itemSchemas(s)
	b.spend(len(items) / 4)
	for i := 0; i < len(items) && *b >= 0; i++ {
		if i < len(leading) {
			b.spendOn(leading[i], items[i], nesting)
		}
		for _, sub := range all {
			b.spendOn(sub, items[i], nesting)
		}
	}
	return *b >= 0
}

func (b *budget) spendOnProperties(s *jsonschema.Schema, object map[string]any, nesting int) bool {
	b.spend((len(object) + len(s.Required) + len(s.DependentRequired)) / 4)
	for name, value := range object {
		required, _ := s.Dependencies[name].([]string)
		if !b.spend(len(name)/bytesPerStep + len(required) + len(s.DependentRequired[name])) {
			return false
		}
		sub, named := s.Properties[name]
		b.spendOn(sub, value, nesting)
		b.spendOn(namesSchema(s), name, nesting)
		for re, sub := range s.PatternProperties {
			if b.spendOnMatch(re, name) && re.MatchString(name) {
				named = true
				b.spendOn(sub, value, nesting)
			}
		}
		if !named {
			b.spendOn(asSchema(s.AdditionalProperties), value, nesting)
			b.spendOn(s.UnevaluatedProperties, value, nesting)
		}
	}
	return *b >= 0
}

// sizeOf returns the steps that it takes to compare or encode a value.
func sizeOf(value any) int {
	size := 1
	switch value := value.(type) {
	case string:
		size += len(value) / bytesPerStep
	case []any:
		for _, item := range value {
			size += sizeOf(item)
		}
	case map[string]any:
		for name, member := range value {
			size += sizeOf(name) + sizeOf(member)
		}
	}
	return size
}

// inPlaceSchemas returns the subschemas that may apply to the same value as s. Some are nil.
func inPlaceSchemas(s *jsonschema.Schema) []*jsonschema.Schema {
	subs := slices.Concat(s.AllOf, s.AnyOf, s.OneOf)
	for _, sub := range [...]*jsonschema.Schema{s.Ref, s.Not, s.If, s.Then, s.Else} {
		if sub != nil { // most schemas then need no allocation
			subs = append(subs, sub)
		}
	}
	for _, dependency := range s.Dependencies {
		subs = append(subs, asSchema(dependency))
	}
	for _, sub := range s.DependentSchemas {
		subs = append(subs, sub)
	}
	return subs
}

// itemSchemas returns the subschemas for the first items of an array, and those that may apply to any item. Some are nil.
func itemSchemas(s *jsonschema.Schema) (leading, all []*jsonschema.Schema) {
	leading, ok := s.Items.([]*jsonschema.Schema)
	if !ok {
		leading = s.PrefixItems
	}
	return leading, []*jsonschema.Schema{asSchema(s.Items), asSchema(s.AdditionalItems), s.Items2020, s.Contains, s.UnevaluatedItems}
}

// asSchema returns the value of a keyword if it is a schema, and otherwise nil.
func asSchema(keyword any) *jsonschema.Schema {
	s, _ := keyword.(*jsonschema.Schema)
	return s
}
