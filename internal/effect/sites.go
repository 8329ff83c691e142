package effect

import (
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// SiteLosses returns a note that names those of the sites that lose keys through ops, if there are any.
func (c Caller) SiteLosses(v command.View, sites map[string]command.Subset, ops []command.TxnOp) (notes []string) {
	var keys, trees []string
	written := map[string]bool{}
	for _, op := range ops {
		written[op.Key] = written[op.Key] || op.Verb.Puts()
	}
	for _, op := range ops {
		if op.Verb == command.VerbDeleteTree {
			trees = append(trees, c.root()+op.Key)
		} else if op.Verb.Deletes() && !written[op.Key] {
			if old, _ := c.get(v, op.Key); old.ModifyRevision != 0 {
				keys = append(keys, c.root()+op.Key)
			}
		}
	}
	slices.Sort(keys)
	deleted := keyrecord.NewSubset(trees...)
	hasKey := func(prefix string) bool {
		i, _ := slices.BinarySearch(keys, prefix)
		return i < len(keys) && strings.HasPrefix(keys[i], prefix)
	}
	losesTree := func(prefix string) (loses bool) {
		_ = v.ScanKeys(prefix[len(c.root()):], "", func(key string, _ uint64) bool { loses = !written[key]; return !loses })
		return loses
	}
	losers := map[string]bool{}
	for site, held := range sites {
		if slices.ContainsFunc(held, hasKey) || slices.ContainsFunc(held.Intersect(deleted), losesTree) {
			if c.isAnonymous() {
				site = someSites
			}
			losers[site] = true
		}
	}
	if len(losers) == 0 {
		return nil
	}
	return []string{fmt.Sprintf(leavesSites.summary, list(losers))}
}
