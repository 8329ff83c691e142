// Package units writes sizes, counts and time spans for people, and reads times as they write them.
package units

import (
	"fmt"
	"strings"
	"time"
)

// Bytes is a size in the largest unit that leaves a number of at least 1: 1.5 KiB.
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

// Count is a number with its thousands apart: 12,345.
func Count(n uint64) string {
	s := fmt.Sprint(n)
	for i := len(s) - 3; i > 0; i -= 3 {
		s = s[:i] + "," + s[i:]
	}
	return s
}

// Span is a time span with about three digits.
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

// Plural counts things, named in the singular: 1 entry, 2 entries.
func Plural[N int | uint64](n N, one string) string {
	if n == 1 {
		return "1 " + one
	}
	if stem, ok := strings.CutSuffix(one, "y"); ok && !strings.HasSuffix(stem, "e") {
		return Count(uint64(n)) + " " + stem + "ies"
	}
	return Count(uint64(n)) + " " + one + "s"
}
