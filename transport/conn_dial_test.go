package transport

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// After a partition heals, connect does not wait for TCP to retransmit a lost SYN.
func TestConnect_SucceedsSoonAfterLinkRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const cut = 600 * time.Millisecond
		begin := time.Now()
		var open atomic.Int32 // number of open connections
		a := &Transport{cfg: Config{Dial: func(ctx context.Context, _ string) (net.Conn, error) {
			for wait := time.Second; time.Since(begin) < cut; wait *= 2 { // TCP's backoff
				select {
				case <-time.After(wait):
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			}
			c, _ := net.Pipe()
			open.Add(1)
			return counted{c, &open}, nil
		}}}
		c, err := a.connect(t.Context(), "b:8300", 0)
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begin); took > cut+redialAfter {
			t.Errorf("connected %v after the line was healed", took-cut)
		}
		a.tasks.Wait()
		if n := open.Load(); n != 1 {
			t.Errorf("%d connections are open", n)
		}
		c.Close()

		// Several attempts succeed, and the surplus connections must be closed.
		a.cfg.Dial = func(context.Context, string) (net.Conn, error) {
			time.Sleep(2 * redialAfter)
			c, _ := net.Pipe()
			open.Add(1)
			return counted{c, &open}, nil
		}
		if _, err := a.connect(t.Context(), "b:8300", 0); err != nil {
			t.Fatal(err)
		}
		a.tasks.Wait()
		if n := open.Load(); n != 1 {
			t.Errorf("%d connections of a slow line are open", n)
		}
	})
}

// counted is a connection that decrements a counter when it is closed.
type counted struct {
	net.Conn
	open *atomic.Int32
}

func (c counted) Close() error {
	c.open.Add(-1)
	return c.Conn.Close()
}
