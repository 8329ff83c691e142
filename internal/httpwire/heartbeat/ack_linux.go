//go:build !386

package heartbeat

import (
	"net"
	"syscall"
	"time"
	"unsafe"
)

// lastAck returns the age of the peer's last TCP acknowledgement, and whether data is in flight to the peer.
// It uses package syscall, so that the client needs no further module.
func lastAck(conn net.Conn) (age time.Duration, sending bool) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, false
	}
	socket, err := tcp.SyscallConn()
	if err != nil {
		return 0, false
	}
	var info syscall.TCPInfo
	size := uint32(syscall.SizeofTCPInfo)
	_ = socket.Control(func(fd uintptr) { // info stays zero if this fails
		_, _, _ = syscall.Syscall6(syscall.SYS_GETSOCKOPT, fd, syscall.IPPROTO_TCP, syscall.TCP_INFO,
			uintptr(unsafe.Pointer(&info)), uintptr(unsafe.Pointer(&size)), 0)
	})
	return time.Duration(info.Last_ack_recv) * time.Millisecond, info.Unacked > 0
}
