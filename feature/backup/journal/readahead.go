package journal

import (
	"bytes"
	"context"
	"sync"
)

// readAhead fetches and verifies the next segment in the background while the caller processes the
// current one.
type readAhead struct {
	ctx      context.Context
	cancel   context.CancelFunc
	from     Store
	trusting bool // skip the checksums
	reading  sync.WaitGroup

	name string // the segment that is being fetched
	read []block
	err  error
	// The two buffers take turns. The buffer next holds the data of the segment that is being
	// fetched, and the buffer given holds the data of the blocks that were last returned to the
	// caller.
	next, given *bytes.Buffer
}

// segmentBuffers holds the buffers of closed readAheads.
var segmentBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func newReadAhead(ctx context.Context, from Store, trusting bool) *readAhead {
	a := &readAhead{from: from, trusting: trusting, next: segmentBuffers.Get().(*bytes.Buffer), given: segmentBuffers.Get().(*bytes.Buffer)}
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

// begin starts fetching f, the segment that the caller will probably request next.
func (a *readAhead) begin(f *File) {
	a.reading.Wait()
	a.name = f.Name
	a.reading.Go(func() { a.read, a.err = f.blocksIn(a.ctx, a.from, a.next, a.trusting) })
}

// blocks returns the blocks of segment f. They are valid until the next call of blocks.
func (a *readAhead) blocks(f *File) ([]block, error) {
	if a.name != f.Name {
		a.begin(f)
	}
	a.reading.Wait()
	a.name, a.next, a.given = "", a.given, a.next
	return a.read, a.err
}

func (a *readAhead) close() {
	a.cancel()
	a.reading.Wait()
	segmentBuffers.Put(a.next)
	segmentBuffers.Put(a.given)
}
