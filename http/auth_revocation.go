package http

import (
	"context"
	"io"
	"sync"
	"time"
)

// Reauthorize returns an error if the request may no longer use its route, because its token was revoked or
// ACLs were turned on. It follows each transfer whose duration the client controls.
func (x *Exchange) Reauthorize() error {
	if x.guard != nil {
		return x.token.Identify()
	}
	return x.ownStore.checkMode()
}

// onRevocation runs a callback on another goroutine when the request's token expires, is deleted or
// no longer allows the route. Once the returned stop function has returned, the callback is not
// running and will not be called.
func (x *Exchange) onRevocation(revoked func(error)) (stop func()) {
	stopped := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		for {
			token, err := x.watchToken()
			if err != nil {
				revoked(err)
				return
			}
			select {
			case <-token.changed:
				token.stop()
				if x.Context().Err() != nil {
					return
				}
			case <-stopped:
				token.stop()
				return
			}
		}
	})
	return func() { close(stopped); watching.Wait() }
}

// WhileAuthorized calls the given function with a context that is canceled when the request's token
// is revoked. In that case it returns the authorization error instead of the cancellation error.
func (x *Exchange) WhileAuthorized(ctx context.Context, wait func(context.Context) error) error {
	if x.guard == nil {
		return wait(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer x.onRevocation(cancel)()
	err := wait(ctx)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// uploadBody returns the request body for a long upload. Reading fails once the token is revoked, even if the client has
// stopped sending, or once ACLs are turned on.
func (x *Exchange) uploadBody() io.Reader { return authorizedBody{x} }

// stalledUpload is how long a read of an upload may block before the token is watched. The watch costs
// more than most reads, and the token is checked after each read anyway.
const stalledUpload = 10 * time.Millisecond

type authorizedBody struct{ x *Exchange }

func (b authorizedBody) Read(p []byte) (int, error) {
	x := b.x
	if err := x.Reauthorize(); err != nil {
		return 0, err
	}
	var revoked error
	stops := make(chan func(), 1)
	stalled := time.AfterFunc(stalledUpload, func() {
		stops <- x.onRevocation(func(err error) {
			revoked = err
			x.extendReadDeadline(time.Nanosecond)
		})
	})
	n, err := x.Request.Body.Read(p)
	if !stalled.Stop() {
		stop := <-stops
		stop()
	}
	if revoked != nil {
		return 0, revoked
	}
	if err := x.Reauthorize(); err != nil {
		return 0, err
	}
	return n, err
}
