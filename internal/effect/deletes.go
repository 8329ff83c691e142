package effect

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// maxBalanced limits the values that a Balance remembers.
const maxBalanced = 1 << 20

var valueSeed = maphash.MakeSeed()

// Balance matches the keys that a change deletes with those that it creates, one to one by their values.
type Balance struct {
	// Lost is the number of deleted keys whose values get no new name.
	Lost    int
	surplus map[uint64]int // of deleted keys, by the hash of the value
}

// Delete counts a deleted key.
func (b *Balance) Delete(value []byte) {
	if b.add(value, 1) >= 0 {
		b.Lost++
	}
}

// Create counts a new key.
func (b *Balance) Create(value []byte) {
	if b.add(value, -1) > 0 {
		b.Lost--
	}
}

// add changes the surplus of a value, and returns the previous one.
func (b *Balance) add(value []byte, n int) int {
	if b.surplus == nil {
		b.surplus = map[uint64]int{}
	}
	hash := maphash.Bytes(valueSeed, value)
	before, known := b.surplus[hash]
	if known || len(b.surplus) < maxBalanced {
		b.surplus[hash] += n
	}
	return before
}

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
