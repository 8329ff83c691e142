package transport

import (
	"context"
	"net"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// redialAfter is how long a connection attempt may take, in addition to the round trips it needs,
// before another attempt starts in parallel. The kernel retransmits a lost SYN only after 1 s, and
// then after another 2 s. A link that has recovered would stay unused for that long, which could
// keep a majority of the voters unreachable.
const redialAfter = 250 * time.Millisecond

// connect calls Config.Dial, and starts further attempts in parallel while none has finished,
// because the link may recover at any moment. It returns the first result and closes any connection
// that succeeds later. roundTrip is the link's round-trip time, or 0 if that is short or unknown.
//
// The first attempt runs until ctx is done. Later attempts are limited by Config.DialTimeout, which
// bounds how many run at once.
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
