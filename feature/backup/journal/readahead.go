package journal

import (
	"bytes"
	"context"
	"slices"
	"sync"
)

// A journal whose store rejects deletes is never merged, so it has thousands of small segments, and the time to
// read them is the store's latency. A readAhead therefore fetches up to aheadFiles segments at once, as long as
// they total at most aheadBytes. It fetches a larger segment alone.
const (
	aheadFiles = 32
	aheadBytes = segmentSize / 2
)

// readAhead fetches and verifies the next segments in the background while the caller processes the
// current one.
type readAhead struct {
	ctx      context.Context
	cancel   context.CancelFunc
	from     Store
	trusting bool   // skip the checksums
	through  uint64 // the last revision that the caller needs

	given  *fetch   // holds the blocks that were last returned to the caller
	queue  []*fetch // in the order in which the caller will probably request them
	queued int64    // the total size of the files in queue
	last   *File    // the segment that was queued last
	rest   []File   // the files after last
}

// fetch is the download of one segment.
type fetch struct {
	*File
	done sync.WaitGroup
	data *bytes.Buffer
	read []block
	err  error
}

// segmentBuffers holds buffers for the segments that exceed aheadBytes. Smaller segments do not use them,
// because each would then occupy the memory of a large one.
var segmentBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func newReadAhead(ctx context.Context, from Store, trusting bool, through uint64) *readAhead {
	a := &readAhead{from: from, trusting: trusting, through: through}
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

// blocks returns the blocks of segment f, which are valid until the next call. It starts fetching the segments
// among the later files that continue from f.
func (a *readAhead) blocks(f *File, later []File) ([]block, error) {
	if len(a.queue) == 0 || a.queue[0].Name != f.Name {
		a.discard()
		a.begin(f)
		a.rest = later
	}
	a.given.release()
	a.given = a.queue[0]
	a.queue, a.queued = slices.Delete(a.queue, 0, 1), a.queued-f.Size
	a.given.done.Wait()
	if a.given.err == nil {
		a.fill()
	}
	return a.given.read, a.given.err
}

// fill starts as many fetches as the limits allow.
func (a *readAhead) fill() {
	for ; len(a.rest) > 0 && a.last.To.Revision < a.through; a.rest = a.rest[1:] {
		if f := &a.rest[0]; f.continues(a.last.Timeline, a.last.To.Revision) {
			if len(a.queue) == aheadFiles || (len(a.queue) > 0 && a.queued+f.Size > aheadBytes) {
				return
			}
			a.begin(f)
		}
	}
}

func (a *readAhead) begin(f *File) {
	next := &fetch{File: f, data: new(bytes.Buffer)}
	if f.Size > aheadBytes {
		next.data = segmentBuffers.Get().(*bytes.Buffer)
	}
	next.done.Go(func() { next.read, next.err = f.blocksIn(a.ctx, a.from, next.data, a.trusting) })
	a.queue, a.queued, a.last = append(a.queue, next), a.queued+f.Size, f
}

// release waits for the fetch, which may be nil, and gives up its buffer.
func (f *fetch) release() {
	if f == nil {
		return
	}
	f.done.Wait()
	if f.Size > aheadBytes {
		segmentBuffers.Put(f.data)
	}
}

// discard releases all fetches.
func (a *readAhead) discard() {
	for _, f := range append(a.queue, a.given) {
		f.release()
	}
	a.given, a.queue, a.queued = nil, nil, 0
}

func (a *readAhead) close() {
	a.cancel()
	a.discard()
}

// continues reports whether f is a segment of timeline t that holds the revision after the given one.
func (f *File) continues(t Timeline, revision uint64) bool {
	return f.Kind == kindSegment && f.Timeline == t && f.From <= revision && revision < f.To.Revision
}
