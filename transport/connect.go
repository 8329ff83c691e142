package transport

import (
	"context"
	"net"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// redialAfter is how long a connection attempt may go unanswered, beyond the round trips that it
// needs, before another one starts beside it. The kernel repeats a lost attempt only after 1 s and
// again after 2 s. A link that works again would lie idle for that long, and with it perhaps a
// majority of the voters.
const redialAfter = 250 * time.Millisecond

// connect calls Config.Dial for a link that may come back at any moment. The first result counts,
// and later connections are closed. roundTrip is that of the link, or 0 if it is short or unknown.
// The first attempt lasts as long as ctx. The others get Config.DialTimeout, which bounds their
// number.
func (t *Transport) connect(ctx context.Context, addr string, roundTrip time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	type result struct {
		conn net.Conn
		err  error
	}
	results, over := make(chan result), make(chan struct{})
	defer close(over)
	defer cancel()
	report := func(nc net.Conn, err error) {
		select {
		case results <- result{nc, err}:
		case <-over:
			if err == nil {
				nc.Close()
			}
		}
	}
	attempt := func() { report(t.cfg.Dial(ctx, addr)) }
	retry := func() {
		limit := time.Now().Add(t.cfg.DialTimeout + 2*roundTrip)
		ctx, cancel := context.WithDeadline(ctx, limit)
		defer cancel()
		if nc, err := t.cfg.Dial(ctx, addr); err == nil || time.Now().Before(limit) {
			report(nc, err)
		}
	}
	again := time.NewTicker(redialAfter + 2*roundTrip)
	defer again.Stop()
	for ; t.spawn(attempt); attempt = retry {
		select {
		case r := <-results:
			return r.conn, r.err
		case <-again.C:
		}
	}
	return nil, command.ErrStopping
}
