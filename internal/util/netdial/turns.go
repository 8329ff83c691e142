package netdial

import (
	"context"
	"iter"
	"slices"
	"time"
)

const (
	// headStart is how long an address is tried alone. All others are then tried at once.
	headStart = 250 * time.Millisecond
	// Preference is how much longer the order of addresses is kept. Together with headStart it lets the first address be
	// behind a satellite link, and leaves time to connect elsewhere within a second.
	Preference = 400 * time.Millisecond
)

// An Attempt is the outcome of connecting to one of several addresses.
type Attempt[T any] struct {
	Address string
	Result  T
	Err     error
}

// InTurn yields the outcome of connect for each address, so that any number of dead hosts delay a live one by at most
// headStart plus preference. Until then the outcomes keep the order of the addresses, and later they come as they
// arrive. When the loop ends, the remaining calls are canceled, and discard, if it is set, gets their results.
func InTurn[T any](
	ctx context.Context, addresses []string, preference time.Duration, connect func(context.Context, string) (T, error), discard func(T),
) iter.Seq[Attempt[T]] {
	return func(yield func(Attempt[T]) bool) {
		ctx, cancel := context.WithCancel(ctx)
		attempts, finished := make([]Attempt[T], len(addresses)), make(chan int, len(addresses))
		var ready []int // finished, but not yielded
		started, received := 0, 0
		defer func() {
			cancel()
			go func() { // connect may not return at once
				for ; received < started; received++ {
					ready = append(ready, <-finished)
				}
				for _, i := range ready {
					if discard != nil && attempts[i].Err == nil {
						discard(attempts[i].Result)
					}
				}
			}()
		}()

		timer := time.NewTimer(headStart)
		defer timer.Stop()
		for yielded, alone, ordered := 0, true, true; yielded < len(addresses); {
			for ; started < len(addresses) && (started == yielded || !alone); started++ {
				go func(i int) {
					result, err := connect(ctx, addresses[i])
					attempts[i] = Attempt[T]{addresses[i], result, err}
					finished <- i
				}(started)
			}

			if len(ready) > 0 && (ready[0] == yielded || !ordered) {
				next := attempts[ready[0]]
				ready, yielded = ready[1:], yielded+1
				if !yield(next) {
					return
				}
				continue
			}

			select {
			case i := <-finished:
				ready, received = append(ready, i), received+1
				slices.Sort(ready)
			case <-timer.C:
				if ordered, alone = alone, false; ordered {
					timer.Reset(preference)
				}
			}
		}
	}
}

type acceptedKey struct{}

// OnAccepted returns a context that makes a TLS dialer call fn once the host has accepted the TCP connection, before the handshake.
func OnAccepted(ctx context.Context, fn func()) context.Context {
	return context.WithValue(ctx, acceptedKey{}, fn)
}

// NoteAccepted calls the function that OnAccepted has put into ctx, if any.
func NoteAccepted(ctx context.Context) {
	if fn, ok := ctx.Value(acceptedKey{}).(func()); ok {
		fn()
	}
}
