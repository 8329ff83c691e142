package condition

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// maxNamed is the number of items that a cause names.
const maxNamed = 5

// List collects conditions.
type List []command.Condition

// Add adds a condition with the given cause.
func (l *List) Add(k *Kind, s Subject, format string, args ...any) {
	*l = append(*l, k.At(s, format, args...))
}

// AddFor adds one condition for all items, unless there are none. The format's only argument names them.
func (l *List) AddFor(items []string, k *Kind, s Subject, format string) {
	if len(items) > 0 {
		l.Add(k, s, format, Some(items))
	}
}

// Some names the first items, and counts the others.
func Some(items []string) string {
	if len(items) > maxNamed {
		return fmt.Sprintf("%s and %d more", Some(items[:maxNamed]), len(items)-maxNamed)
	}
	return strings.Join(items, ", ")
}

// OfPrefix returns the subject for the keys under a prefix.
func OfPrefix(prefix string) Subject { return Named(cmp.Or(prefix, "all keys")) }
