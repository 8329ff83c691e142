package bench

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// fanOut checks that watchers which use the Library each receive every write to their prefix.
type fanOut struct {
	prefixes []string                 // by watcher
	expected map[string]*atomic.Int64 // number of changes that acknowledged writes have made, by prefix
	received []atomic.Int64           // number of changes, by watcher
	failed   chan error               // has room for one error from each watcher
}

// startFanOut starts the watchers. They begin at the next revision, so they miss no write even if
// they connect after it.
func (r *run) startFanOut(ctx context.Context, all *sync.WaitGroup) error {
	n := r.cfg.Watchers
	f := &fanOut{expected: map[string]*atomic.Int64{}, received: make([]atomic.Int64, n), failed: make(chan error, n)}
	r.fanOut = f
	newest, err := r.cfg.Library.Revision(ctx, r.cfg.Prefix)
	if err != nil {
		return problem.New("check why the server rejects the request", "cannot watch for changes: %w", err)
	}
	for i := range n {
		prefix, sharing := r.cfg.Prefix, n
		if r.cfg.WatchBy == WatchPrefixes {
			prefix, sharing = string(r.load.appendKey(nil, r.load.keyOfRank(uint64(i)%r.load.keys))), 1
		}
		f.prefixes, f.expected[prefix] = append(f.prefixes, prefix), new(atomic.Int64)
		library, own := r.cfg.Library, r.cfg.WatchBy == WatchClients
		if own {
			if library, err = library.Another(); err != nil {
				return err
			}
		}
		all.Go(func() {
			if own {
				defer library.Close()
			}
			f.failed <- library.Watch(ctx, prefix, newest+1, func(value []byte) bool {
				// The watchers of a prefix take turns to record the delay, which costs about as much as an event.
				if f.received[i].Add(1)%int64(sharing) == int64(i%sharing) {
					r.noteValue(value, r.now())
				}
				return true
			})
		})
	}
	return nil
}

// expect counts the changes of an acknowledged write. It does nothing if f is nil.
func (f *fanOut) expect(r *request) {
	if f == nil {
		return
	}
	for _, key := range r.keys {
		// All prefixes have the same length.
		if expected := f.expected[string(key[:len(f.prefixes[0])])]; expected != nil {
			expected.Add(1)
			if r.op.writesTwice() {
				expected.Add(1)
			}
		}
	}
}

// drain waits until every watcher has received all expected changes, or ctx is done. It fails if a
// watch has ended, or if a watcher that is behind receives nothing for the given time.
func (f *fanOut) drain(ctx context.Context, timeout time.Duration) error {
	for i, prefix := range f.prefixes {
		expected := f.expected[prefix].Load()
		for last, since := int64(-1), time.Now(); last < expected; {
			switch got := f.received[i].Load(); {
			case ctx.Err() != nil:
				return nil
			case len(f.failed) > 0:
				return problem.New("check why the server ended the watch", "a watcher has failed: %w", <-f.failed)
			case got > last:
				last, since = got, time.Now()
			case time.Since(since) > timeout:
				return problem.New("check the server's log", "a watcher received only %d of %d changes", got, expected)
			default:
				retry.Sleep(ctx, time.Millisecond)
			}
		}
	}
	return nil
}
