// Package units formats sizes, counts and durations for display, and parses times and durations
// that users type.
package units

import (
	"fmt"
	"strings"
	"time"
)

// Bytes formats a size in the largest binary unit that gives a number of at least 1, such as "1.5
// KiB".
func Bytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	f, i := float64(n)/unit, 0
	for f >= unit && i < 4 {
		f, i = f/unit, i+1
	}
	return fmt.Sprintf("%.1f %ciB", f, "KMGTP"[i])
}

// Count formats n with thousands separators, such as "12,345".
func Count(n uint64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Span formats a duration, rounded to about three significant digits.
func Span(d time.Duration) string {
	switch {
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	case d < time.Minute:
		return fmt.Sprintf("%.1fs", d.Seconds())
	default:
		return d.Round(time.Second).String()
	}
}

// Plural formats a count with a noun, such as "1 entry" or "2 entries". The noun is passed in the
// singular.
func Plural[N int | uint64](n N, one string) string {
	if n == 1 {
		return "1 " + one
	}
	if stem, ok := strings.CutSuffix(one, "y"); ok && strings.TrimRight(stem, "aeou") == stem {
		return Count(uint64(n)) + " " + stem + "ies"
	}
	return Count(uint64(n)) + " " + one + "s"
}
