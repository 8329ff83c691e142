package transport

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// CheckCallers replaces Serve for a node that has nothing to serve. It passes the handshake of each member
// that connects to Node.Check, and closes the connection without a response, so the node still counts as unreachable.
func (t *Transport) CheckCallers() {
	t.spawn(func() {
		for t.ctx.Err() == nil {
			if nc, err := t.listener.Accept(); err != nil {
				retry.Sleep(t.ctx, time.Second)
			} else if c, ok := t.track(nc); ok && !t.spawn(func() { t.checkCaller(c) }) {
				c.Close()
			}
		}
	})
}

func (t *Transport) checkCaller(c *conn) {
	defer c.Close()
	theirs, err := t.awaitGreeting(c)
	if err == nil && c.purpose != purposeEdge && verifyCertificate(c, &theirs.Hello) == nil {
		_ = t.cfg.Node.Check(theirs.Hello)
	}
}
