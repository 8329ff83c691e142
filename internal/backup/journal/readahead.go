package journal

import (
	"bytes"
	"context"
	"sync"
)

// readAhead fetches and verifies the next segment while its caller works on one.
type readAhead struct {
	ctx     context.Context
	cancel  context.CancelFunc
	from    Store
	reading sync.WaitGroup

	name        string // of the segment that was begun
	read        []block
	err         error
	next, given *bytes.Buffer // the memory of read, and of the blocks that the caller has
}

func newReadAhead(ctx context.Context, from Store) *readAhead {
	a := &readAhead{from: from, next: new(bytes.Buffer), given: new(bytes.Buffer)}
	a.ctx, a.cancel = context.WithCancel(ctx)
	return a
}

// begin starts on the segment that is likely to be asked for next.
func (a *readAhead) begin(f *File) {
	a.reading.Wait()
	a.name = f.Name
	a.reading.Go(func() { a.read, a.err = f.blocksIn(a.ctx, a.from, a.next) })
}

// blocks are those of a segment, valid until the next call.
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
}
