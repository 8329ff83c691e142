package store

import (
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/tidwall/btree"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
)

// memtable holds a run of changes that are newer than the state file. A published memtable is
// immutable. A batch builds the next memtable by copying the tree and appending to history beyond
// the published length.
type memtable struct {
	keys    *statefile.KeyTree
	history []*schema.Change // ascending by position
	bytes   int64            // approximate memory in use
	delta   int64            // part of bytes that came from a delta
	// large is the size of the memtable's largest batch if that batch alone exceeds the buffer
	// limit. It is included in the bytes field.
	large   int64
	members bool      // a member changed in this memtable
	since   time.Time // when the first batch was published into it
	// No key that begins with queue and is at most drained exists in the state that has this memtable on top. See Batch.ScanQueue.
	queue, drained string
}

// treeDegree trades the cost of copying nodes in each batch against the depth of the tree. Small
// nodes are better, because most batches touch many nodes once.
const treeDegree = 16

func newMemtable() *memtable {
	return &memtable{keys: btree.NewMap[string, *schema.Change](treeDegree)}
}

// fork returns a copy that may be changed while l is being read. Only one fork of a memtable may be
// published.
func (l *memtable) fork() *memtable {
	f := *l
	f.keys = l.keys.Copy()
	return &f
}

// add appends a change. It returns the previous change of the same key in the memtable, or nil.
func (l *memtable) add(c *schema.Change) (replaced *schema.Change) {
	l.history = append(l.history, c)
	l.bytes += statefile.ChangeMemory(c)
	switch c.Table {
	case schema.TableKV:
		replaced, _ = l.keys.Set(c.Rec.Key, c)
		l.undrain(c.Rec.Key)
	case schema.TableMember:
		l.members = true
	}
	return replaced
}

// truncate drops the unpublished changes from index n on, which must all be changes of keys. replaced
// holds the results of add for them. Their bytes still count, because the arena may keep them.
func (l *memtable) truncate(n int, replaced []*schema.Change) {
	for i, c := range slices.Backward(l.history[n:]) {
		l.undrain(c.Rec.Key)
		if previous := replaced[i]; previous != nil {
			l.keys.Set(previous.Rec.Key, previous)
		} else {
			l.keys.Delete(c.Rec.Key)
		}
	}
	clear(l.history[n:])
	l.history = l.history[:n]
}

// undrain resets drained if a changed key lies in the range that scans would skip.
func (l *memtable) undrain(key string) {
	if key <= l.drained && strings.HasPrefix(key, l.queue) {
		l.drained = ""
	}
}

// get returns the key's last change within the memtable.
func (l *memtable) get(key string) (*schema.Change, bool) {
	if l == nil {
		return nil, false
	}
	return l.keys.Get(key)
}

// at returns the change at p, or nil if the memtable does not hold it.
func (l *memtable) at(p schema.Position) *schema.Change {
	if l == nil || len(l.history) == 0 || p.Less(l.history[0].At) {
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
	file              *statefile.File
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
	arenaBlock   = 64 << 10
	arenaChanges = 64
	// arenaFirstBlock is small, because most scans of settings read only one record.
	arenaFirstBlock = 2 << 10
)

// change allocates a change whose encoding takes up to size bytes. A large change gets its own
// allocation, because a longer-lived neighbor in the same block would keep its encoding in memory.
func (a *arena) change(size int) *schema.Change {
	if size > arenaBlock/4 {
		return new(schema.Change)
	}
	if len(a.changes) == 0 {
		a.changes = make([]schema.Change, arenaChanges)
	}
	c := &a.changes[0]
	a.changes = a.changes[1:]
	return c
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

// changes returns the contents for a flush. Unlike a batch, a delta has not looked up its keys.
func (l *memtable) changes() statefile.Changes {
	return statefile.Changes{History: l.history, Newest: l.keys.Values(), Prefetch: l.delta > 0}
}
