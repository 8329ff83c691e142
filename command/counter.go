package command

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
)

// Increment holds the arguments of VerbIncr, which adds Delta to a key's value. The operation fails
// unless the sum is between Min and Max, inclusive.
type Increment struct{ Delta, Min, Max int64 }

// NewIncrement returns an Increment. A nil bound stands for the limit of a 64-bit integer.
func NewIncrement(delta int64, least, most *int64) *Increment {
	inc := &Increment{Delta: delta, Min: math.MinInt64, Max: math.MaxInt64}
	if least != nil {
		inc.Min = *least
	}
	if most != nil {
		inc.Max = *most
	}
	return inc
}

// MaxCounterSize is the length of the longest value that an increment writes.
const MaxCounterSize = len("-9223372036854775808")

// Add returns the value that results from incrementing rec, the current record of key, or else the
// reason why that fails. A key that does not exist counts as 0. White space around the number is
// ignored, because values that come from files often end with a newline.
func (inc *Increment) Add(key string, rec *Record, exists bool) (value []byte, what string) {
	var n int64
	if exists {
		var err error
		if n, err = strconv.ParseInt(string(bytes.Trim(rec.Value, " \t\r\n")), 10, 64); err != nil {
			return nil, failedIncr + Quote(key) + notANumber
		}
	}
	var problem string
	switch sum := n + inc.Delta; {
	case (sum < n) != (inc.Delta < 0):
		problem = "overflows a 64-bit integer"
	case sum < inc.Min:
		problem = fmt.Sprintf("is below the minimum of %d", inc.Min)
	case sum > inc.Max:
		problem = fmt.Sprintf("is above the maximum of %d", inc.Max)
	default:
		return strconv.AppendInt(nil, sum, 10), ""
	}
	return nil, fmt.Sprintf("%s%s, %d%+d %s", failedIncr, Quote(key), n, inc.Delta, problem)
}
