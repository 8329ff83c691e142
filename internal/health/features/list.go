// Package features has the rules by which the leader finds the conditions of backups, jobs, rollouts, quotas,
// access control and the trust between nodes.
package features

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// maxNamed is the number of items that a cause names.
const maxNamed = 5

// list collects conditions.
type list []command.Condition

func (l *list) add(k *condition.Kind, s condition.Subject, format string, args ...any) {
	*l = append(*l, k.At(s, format, args...))
}

// addFor adds one condition for all items, unless there are none. The format's only argument names them.
func (l *list) addFor(items []string, k *condition.Kind, s condition.Subject, format string) {
	if len(items) > 0 {
		l.add(k, s, format, some(items))
	}
}

func some(items []string) string {
	if len(items) > maxNamed {
		return fmt.Sprintf("%s and %d more", some(items[:maxNamed]), len(items)-maxNamed)
	}
	return strings.Join(items, ", ")
}

// ofPrefix returns the subject for the keys under a prefix.
func ofPrefix(prefix string) condition.Subject { return condition.Named(cmp.Or(prefix, "all keys")) }
