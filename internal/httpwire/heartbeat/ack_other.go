//go:build !linux || 386

package heartbeat

import (
	"net"
	"time"
)

// lastAck reports no data in flight. On these systems, an upload shows its progress only until the kernel has taken it.
func lastAck(net.Conn) (age time.Duration, sending bool) { return 0, false }
