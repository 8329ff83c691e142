package remotecopy

import (
	"context"
	"net"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// MinRate is the lowest allowed rate limit, in bytes per second. At a lower rate, the target could
// time out before all batches in flight have arrived.
const MinRate = 16 << 10

// These are the maximum sizes of one read or write on a connection, with and without a rate limit.
const (
	limitedChunkSize = 8 << 10
	chunkSize        = 256 << 10
)

// NewLimit returns the limiters for a rate in bytes per second, for use in Network.Limits. It
// returns nil for 0, which means no limit.
func NewLimit(perSecond int64) []*rate.Limiter {
	if perSecond <= 0 {
		return nil
	}
	return []*rate.Limiter{rate.NewLimiter(rate.Limit(max(perSecond, MinRate)), int(max(perSecond/20, limitedChunkSize)))}
}

func (n *Network) dial(ctx context.Context, address string, stall time.Duration) (conn net.Conn, err error) {
	if n.Dial != nil {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn, err = n.Dial(ctx, address)
	} else {
		conn, err = netdial.Dial(ctx, address, dialTimeout)
	}
	if err != nil {
		return nil, err
	}
	c := &shapedConn{Conn: conn, network: n, stall: stall, chunk: chunkSize}
	if len(n.Limits) > 0 {
		c.chunk = limitedChunkSize
	}
	c.open, c.end = context.WithCancel(context.Background())
	return c, nil
}

// shapedConn is a connection that counts its bytes, applies rate limits, and fails if it makes no
// progress for the time in its stall field. A deadline for the whole request would not suit
// low-bandwidth links.
type shapedConn struct {
	net.Conn
	network *Network
	stall   time.Duration
	chunk   int
	open    context.Context
	end     context.CancelFunc
}

func (c *shapedConn) Read(b []byte) (int, error) {
	_ = c.SetDeadline(time.Now().Add(c.stall))
	n, err := c.Conn.Read(b[:min(len(b), c.chunk)])
	c.account(n)
	return n, err
}

func (c *shapedConn) Write(b []byte) (done int, err error) {
	for done < len(b) && err == nil {
		n := min(len(b)-done, c.chunk)
		c.account(n)
		_ = c.SetDeadline(time.Now().Add(c.stall)) // also extends the pending read of the response
		n, err = c.Conn.Write(b[done : done+n])
		done += n
	}
	return done, err
}

func (c *shapedConn) account(bytes int) {
	if c.network.Count != nil {
		c.network.Count(bytes)
	}
	for _, limit := range c.network.Limits {
		_ = limit.WaitN(c.open, bytes) // fails only once the connection is closed
	}
}

func (c *shapedConn) Close() error {
	c.end()
	return c.Conn.Close()
}

// Throttle wraps call so that the keys and values of requests and replies count against limits. It
// is used for a store in the same process, where there is no connection to limit.
func Throttle(call func(context.Context, *Request) (*Reply, error), limits []*rate.Limiter) func(context.Context, *Request) (*Reply, error) {
	wait := func(ctx context.Context, items []Item) error {
		bytes := 0
		for i := range items {
			bytes += len(items[i].Key) + len(items[i].Value)
		}
		for _, limit := range limits {
			for left := bytes; left > 0; left -= limit.Burst() {
				if err := limit.WaitN(ctx, min(left, limit.Burst())); err != nil {
					return err
				}
			}
		}
		return nil
	}
	return func(ctx context.Context, r *Request) (*Reply, error) {
		if err := wait(ctx, r.Items); err != nil {
			return nil, err
		}
		reply, err := call(ctx, r)
		if err != nil {
			return nil, err
		}
		return reply, wait(ctx, reply.Items)
	}
}
