package statefile

import (
	"math"
	"slices"

	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Limits of one transaction of a flush. History is appended, so it touches few pages. Each key,
// however, may be on a different page, and a modified page takes about 10 KiB of memory.
const (
	FlushBytes   = 4 << 20 // bytes of history
	FlushChanges = 4096    // keys, where pages are not counted
	FlushStep    = 128     // changes between two page counts and progress reports
)

// FlushPages limits the pages that one transaction of a flush modifies. Tests lower it so that
// small flushes also take several transactions.
var FlushPages = 4096

const (
	LowSpaceShare = 32
	pageBytes     = 4 << 10
)

// TransactionLimit returns the approximate number of bytes that one flush or compaction transaction
// may modify. Each modified page counts as pageBytes. A transaction needs free disk space, because
// bbolt writes a new copy of each page before it frees the old one. On a disk that is low on space,
// the limit is therefore the disk's reserve divided by LowSpaceShare.
func TransactionLimit(d *disk.Disk) int {
	if !d.IsLow() {
		return math.MaxInt
	}
	return max(int(d.Reserve()/LowSpaceShare), pageBytes)
}

// Changes are the contents of a flush.
type Changes struct {
	// History has all changes in order, and Newest the last change of each key in key order.
	History, Newest []*schema.Change
	// Prefetch is set if the keys have not been looked up recently, so their pages may not be in memory.
	Prefetch bool
}

// Flush stores changes in the file. It writes the history first, and then the pointers in key
// order, so that each of their pages is written once. The last transaction also stores m, and the
// members if setMembers is set. The data is durable when flush returns, unless the file was opened
// without syncing.
//
// After an error the file may have some changes that are newer than its metadata. done
// records the progress, and a repeated call continues there.
func (f *File) Flush(l Changes, m *schema.Meta, members []schema.Member, setMembers bool, done *int) error {
	pointed := l.Newest
	for first := *done == 0; ; first = false {
		if err := f.Disk.CheckSpace(); err != nil { // earlier transactions may have used up the space
			return err
		}

		history := l.History[min(*done, len(l.History)):]
		n, size, limit := 0, 0, TransactionLimit(f.Disk)
		for n < len(history) && size < min(FlushBytes, limit) {
			size += len(history[n].Enc)
			n++
		}
		var pointers []*schema.Change
		if n == len(history) {
			pointers = pointed[max(*done-len(l.History), 0):]
		}
		whole := first && n == len(history) && len(pointers) <= min(FlushChanges, limit/pageBytes)

		put, last := 0, false
		err := f.Update(func(tx *WriteTx, local *schema.Local) error {
			for some := range slices.Chunk(history[:n], FlushStep) {
				if err := putHistory(tx, some); err != nil {
					return err
				}
				f.step()
			}
			local.Records += uint64(n)

			for put < len(pointers) && (whole || put == 0 || dirtyPages(tx) < min(FlushPages, limit/pageBytes)) {
				some := pointers[put:min(put+FlushStep, len(pointers))]
				if l.Prefetch {
					tx.Table(schema.BucketKeys).Prefetch(keysOf(some))
				}
				if err := putPointers(tx, pointersOf(some), whole); err != nil {
					return err
				}
				put += len(some)
				f.step()
			}

			if last = n == len(history) && put == len(pointers); last {
				return putHead(tx, *m, members, setMembers)
			}
			return nil
		})
		if err != nil {
			return err
		}

		*done += n + put
		if last {
			return nil
		}
	}
}
