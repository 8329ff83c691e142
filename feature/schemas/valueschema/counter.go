package valueschema

import (
	"math"
	"math/big"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// counterRange is an inclusive range of integers.
type counterRange struct{ least, most int64 }

// rangeKeywords are the keywords that a counterRange can express, and those that require nothing.
var rangeKeywords = []string{
	"type", "minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum",
	"$schema", "$id", "$comment", "title", "description", "default", "examples",
}

// rangeOf returns the integers that s allows, or nil if they may not form a range. document is the source of s.
func rangeOf(s *jsonschema.Schema, document any) *counterRange {
	keywords, _ := document.(map[string]any)
	for name := range keywords {
		if !slices.Contains(rangeKeywords, name) {
			return nil
		}
	}
	// The valid integers are contiguous, so each end is next to a bound, or at the limit of an int64.
	ends := []int64{math.MinInt64, math.MaxInt64}
	for _, bound := range []*big.Rat{s.Minimum, s.Maximum, s.ExclusiveMinimum, s.ExclusiveMaximum} {
		if bound != nil {
			n := new(big.Int).Quo(bound.Num(), bound.Denom()).Int64()
			ends = append(ends, n-1, n, n+1)
		}
	}
	if ends = slices.DeleteFunc(ends, func(n int64) bool { return s.Validate(n) != nil }); len(ends) == 0 {
		return nil
	}
	return &counterRange{slices.Min(ends), slices.Max(ends)}
}
