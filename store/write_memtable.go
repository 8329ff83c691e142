package store

import (
	"slices"
	"sort"
	"sync/atomic"
	"time"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// keyVersion is an immutable element of the list of a key's changes in a memtable, newest first.
type keyVersion struct {
	change *schema.Change
	index  int // in memtable.history
	older  *keyVersion
}

// keyHead is the start of that list.
type keyHead = atomic.Pointer[keyVersion]

// listWriter is shared by a memtable and its forks, and only the goroutine that adds changes may use it.
type listWriter struct {
	heads map[string]*keyHead // the keys of the newest fork; faster than the tree
	// No element of these blocks is used twice, because a reader may still see a version that was truncated.
	freeHeads    []keyHead
	freeVersions []keyVersion
}

// push makes c the newest change in a list.
func (w *listWriter) push(head *keyHead, c *schema.Change, index int) {
	v := takeFrom(&w.freeVersions)
	*v = keyVersion{c, index, head.Load()}
	head.Store(v)
}

// memtable holds a run of changes that are newer than the state file. A batch builds the next memtable
// from a fork, which shares the history and the keys' lists. A published memtable ignores all changes
// beyond its own length of the history, so its contents never change. Only a new key copies nodes of the tree.
type memtable struct {
	keys *btree.Map[string, *keyHead] // copy-on-write
	*listWriter
	history []*schema.Change // ascending by position
	bytes   int64            // approximate memory in use
	delta   int64            // part of bytes that came from a delta
	// large is the size of the memtable's largest batch if that batch alone exceeds the buffer
	// limit. It is included in the bytes field.
	large   int64
	members bool      // a member changed in this memtable
	since   time.Time // when the first batch was published into it
}

// treeDegree trades the cost of copying nodes in each batch against the depth of the tree. Small
// nodes are better, because most batches touch many nodes once.
const treeDegree = 16

func newMemtable() *memtable {
	return &memtable{keys: btree.NewMap[string, *keyHead](treeDegree), listWriter: &listWriter{heads: map[string]*keyHead{}}}
}

// fork returns a copy that may be changed while l is being read. Before l is forked again, any changes
// that were added to the copy must be truncated.
func (l *memtable) fork() *memtable {
	f := *l
	f.keys = l.keys.Copy()
	return &f
}

// changeOverhead is the memory in bytes that a change needs in addition to its encoding.
const changeOverhead = 280

// changeMemory returns the approximate memory that a change takes in a memtable.
func changeMemory(c *schema.Change) int64 { return int64(len(c.Enc)+len(c.Rec.Key)) + changeOverhead }

// add appends a change.
func (l *memtable) add(c *schema.Change) {
	switch c.Table {
	case schema.TableKV:
		if head := l.heads[c.Rec.Key]; head != nil {
			l.push(head, c, len(l.history))
		} else {
			l.heads[c.Rec.Key] = l.startList(c, len(l.history))
		}
	case schema.TableMember:
		l.members = true
	}
	l.history = append(l.history, c)
	l.bytes += changeMemory(c)
}

// startList puts a new list into the tree, with c as its only change. The index is -1 if c is not in the history.
func (l *memtable) startList(c *schema.Change, index int) *keyHead {
	head := takeFrom(&l.freeHeads)
	l.push(head, c, index)
	l.keys.Set(c.Rec.Key, head)
	return head
}

// truncate drops the unpublished changes from index n on. Their bytes still count, because the arena
// may keep them.
func (l *memtable) truncate(n int) {
	for _, c := range slices.Backward(l.history[n:]) {
		if c.Table != schema.TableKV {
			continue
		}
		if head := l.heads[c.Rec.Key]; head.Load().older != nil {
			head.Store(head.Load().older)
		} else {
			delete(l.heads, c.Rec.Key)
			l.keys.Delete(c.Rec.Key)
		}
	}
	clear(l.history[n:])
	l.history = l.history[:n]
}

// get returns the key's last change within the memtable, or nil. Only the writer may set writer.
func (l *memtable) get(key string, writer bool) *schema.Change {
	switch {
	case l == nil:
		return nil
	case writer:
		return l.last(l.heads[key])
	}
	head, _ := l.keys.Get(key)
	return l.last(head)
}

// last returns the newest change in a key's list that belongs to this memtable, or nil.
func (l *memtable) last(head *keyHead) *schema.Change {
	if head == nil {
		return nil
	}
	for v := head.Load(); v != nil; v = v.older {
		if v.index < len(l.history) {
			return v.change
		}
	}
	return nil
}

// lastChanges returns the last change of each key, in key order.
func (l *memtable) lastChanges() []*schema.Change {
	all := make([]*schema.Change, 0, l.keys.Len())
	l.under("", func(_ string, c *schema.Change) bool {
		all = append(all, c)
		return true
	})
	return all
}

// at returns the change at p, or nil if the memtable does not hold it.
func (l *memtable) at(p schema.Position) *schema.Change {
	if l == nil {
		return nil
	}
	if i := l.from(p); i < len(l.history) && l.history[i].At == p {
		return l.history[i]
	}
	return nil
}

// from returns the index of the first change at or after p.
func (l *memtable) from(p schema.Position) int {
	return sort.Search(len(l.history), func(i int) bool { return !l.history[i].At.Less(p) })
}

// stateVersion is one published, immutable version of the state. It consists of the file, the
// memtables over it, and the metadata.
type stateVersion struct {
	// seq numbers the published versions. Flushing a version also makes all earlier versions
	// durable.
	seq uint64
	// active is the memtable on which the next batch builds. immutable is nil except during a
	// flush. It then holds the older changes that are being flushed, until the flush has committed.
	active, immutable *memtable
	meta              schema.Meta
	members           []schema.Member // ascending by ID
	file              *stateFile
	// ahead is set while a delta is being written into the file. The file then has changes that are
	// newer than meta and that no memtable hides, so views must skip them.
	ahead bool
}

// arena allocates from large blocks. A block stays in memory as long as any allocation from it is
// referenced. An arena is not safe for concurrent use.
type arena struct {
	free    []byte
	changes []schema.Change
}

const (
	arenaBlock    = 64 << 10
	blockElements = 64
	// arenaFirstBlock is small, because most scans of settings read only one record.
	arenaFirstBlock = 2 << 10
)

// change allocates a change whose encoding takes up to size bytes. A large change gets its own
// allocation, because a longer-lived neighbor in the same block would keep its encoding in memory.
func (a *arena) change(size int) *schema.Change {
	if size > arenaBlock/4 {
		return new(schema.Change)
	}
	return takeFrom(&a.changes)
}

// takeFrom removes the first element from a block, which it replaces if it is empty.
func takeFrom[T any](block *[]T) *T {
	if len(*block) == 0 {
		*block = make([]T, blockElements)
	}
	first := &(*block)[0]
	*block = (*block)[1:]
	return first
}

// reserve returns an empty slice with capacity n. After appending to the slice, the caller passes
// the result to the keep method, which marks those bytes as allocated.
func (a *arena) reserve(n int) []byte {
	if n > arenaBlock/4 {
		return make([]byte, 0, n)
	}
	if a.free == nil {
		a.free = make([]byte, max(n, arenaFirstBlock))
	} else if len(a.free) < n {
		a.free = make([]byte, arenaBlock)
	}
	return a.free[:0:n]
}

func (a *arena) keep(used []byte) {
	if len(used) > 0 && len(a.free) > 0 && &used[0] == &a.free[0] {
		a.free = a.free[len(used):]
	}
}

// copy returns a copy of b made in the arena.
func (a *arena) copy(b []byte) []byte {
	c := bytesutil.AppendLarge(a.reserve(len(b)), b)
	a.keep(c)
	return c[:len(c):len(c)]
}
