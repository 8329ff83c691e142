package client

import (
	"context"
	"net"

	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// SetDial lets the tests with whole nodes put a client on a simulated network.
func (c *Client) SetDial(dial func(context.Context, string, netdial.Order) (net.Conn, error)) {
	c.dial = dial
}
