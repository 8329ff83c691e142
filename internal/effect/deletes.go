package effect

import (
	"cmp"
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

// Balance compares the keys that a change deletes with those that it creates. A value only gets new names if it has
// equally many of each, so that unrelated keys with a common value such as "true" do not pass for a renaming.
type Balance struct {
	deleted int
	values  map[uint64]*valueCount // by the hash of the value
}

type valueCount struct{ deleted, created int }

// Delete counts a deleted key.
func (b *Balance) Delete(value []byte) {
	b.deleted++
	b.of(value).deleted++
}

// Create counts a new key.
func (b *Balance) Create(value []byte) { b.of(value).created++ }

func (b *Balance) of(value []byte) *valueCount {
	if b.values == nil {
		b.values = map[uint64]*valueCount{}
	}
	hash := maphash.Bytes(valueSeed, value)
	count := cmp.Or(b.values[hash], &valueCount{})
	if len(b.values) < maxBalanced {
		b.values[hash] = count
	}
	return count
}

// Lost returns the number of deleted keys that are not renamed.
func (b *Balance) Lost() int {
	lost := b.deleted
	for _, count := range b.values {
		if count.deleted == count.created {
			lost -= count.deleted
		}
	}
	return lost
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
