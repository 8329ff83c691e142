package transport

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// hedgeAfter is how long Ask lets a connection stay silent before it repeats the request on a new
// connection.
const hedgeAfter = 250 * time.Millisecond

// Ask is like Call, for requests that are safe to send twice.
//
// A connection can stay stuck after a network partition has healed, because TCP's retransmission
// delay grows to about the length of the partition. If the connection stays silent, Ask therefore
// replaces it with a new one, sends the request again, and returns the first successful response.
func (t *Transport) Ask(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	c := t.caller(destination{id: to})
	l := c.live.Load()
	if l == nil {
		return t.Call(ctx, to, method, req)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first, cancelFirst := context.WithCancel(ctx)
	defer cancelFirst()
	type outcome struct {
		response []byte
		err      error
	}
	second := make(chan outcome, 1)
	heard := l.reads.Load()
	again := time.AfterFunc(hedgeAfter, func() {
		for now := l.reads.Load(); now != heard; now = l.reads.Load() {
			heard = now
			if !retry.Sleep(first, hedgeAfter) {
				second <- outcome{err: first.Err()}
				return
			}
		}
		c.retire(l)
		var o outcome
		if o.response, o.err = t.Call(ctx, to, method, req); o.err == nil {
			cancelFirst()
		}
		second <- o
	})
	response, err := t.Call(first, to, method, req)
	if err == nil || again.Stop() {
		return response, err
	}
	cancelFirst() // the first call failed; wait for the second only if it has started
	if o := <-second; o.err == nil {
		return o.response, nil
	}
	return response, err
}
