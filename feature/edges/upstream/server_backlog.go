package upstream

import (
	"context"
	"slices"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const (
	// maxBacklog limits the memory of one backlog. If it is full, the link is too slow for the site's
	// writes anyway.
	maxBacklog = 1 << 20
	// chunkCost is the memory of a chunk in addition to its changes.
	chunkCost = 64
)

// backlog reads a site's changes as soon as they happen, for an edge that is synchronizing. That edge's
// link is busy with ranges, so if history is short, a change could be compacted before it is sent, and
// the synchronization would have to start again.
type backlog struct {
	stop context.CancelFunc

	mu     sync.Mutex // guards the fields below
	chunks []chunk
	bytes  int
	// end is the position up to which all changes are in chunks or have been taken.
	end command.Position
}

// chunk holds the encoded changes that follow the previous chunk, up to a position.
type chunk struct {
	encoded []byte
	reached command.Position
}

// startBacklog returns a backlog of the changes after a position. It is filled until it is closed, ctx
// is done, or the upstream no longer continues what o offers.
func (ss *session) startBacklog(ctx context.Context, o *Offer, after command.Position) *backlog {
	ctx, stop := context.WithCancel(ctx)
	b, generation, keys := &backlog{stop: stop, end: after}, o.Generation, o.Subset
	ss.running.Go(func() {
		for {
			o, err := ss.open()
			if err != nil {
				return
			}
			continues := o.Generation == generation && slices.Equal(o.Subset, keys) && b.fill(o) == nil
			o.View.Close()
			if !continues {
				return // the next fetch finds out why
			}
			select {
			case <-o.Changed:
			case <-ctx.Done():
				return
			}
		}
	})
	return b
}

// close stops filling the backlog. b may be nil.
func (b *backlog) close() {
	if b != nil {
		b.stop()
	}
}

// fill reads the new changes of o, as far as they fit.
func (b *backlog) fill(o *Offer) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if o.Deferred.Beyond(b.end).Until > 0 {
		return nil // a chunk cannot tell that it lacks changes
	}
	for b.end.Before(command.EndOf(o.Head.Revision)) && b.bytes < maxBacklog {
		next := batch{held: o.Subset, maxBytes: protocol.MinPage}
		reached, err := collect(o, b.end, &next)
		if err != nil {
			return err
		}
		b.end = reached
		if len(next.encoded) > 0 {
			b.chunks, b.bytes = append(b.chunks, chunk{next.encoded, reached}), b.bytes+len(next.encoded)+chunkCost
		}
	}
	return nil
}

// collect is like the function collect, for the position that its last call has returned.
func (b *backlog) collect(o *Offer, after command.Position, into *batch) (reached command.Position, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for reached = after; len(b.chunks) > 0; b.chunks = b.chunks[1:] {
		c := b.chunks[0]
		if into.isFull() || c.reached.Revision > o.Head.Revision {
			return reached, nil
		}
		for _, change := range protocol.DecodeChanges(&bytesutil.Fields{Left: c.encoded}) {
			into.add(&change)
		}
		reached = c.reached
		b.chunks[0], b.bytes = chunk{}, b.bytes-len(c.encoded)-chunkCost
	}
	if b.end.Revision > o.Head.Revision {
		return command.EndOf(o.Head.Revision), nil
	}
	if reached, err = collect(o, b.end, into); err == nil {
		b.end = reached
	}
	return reached, err
}
