package jepsen

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
)

var _ fault.Descriptors = (*processTarget)(nil)

// Exhaust lets a process open descriptorRoom more file descriptors than it has open, and then
// connects idleClients clients to it. The node reserves some descriptors for its own use.
const (
	descriptorRoom = 130
	idleClients    = 200
)

// Exhaust implements fault.Descriptors.
func (c *processTarget) Exhaust(_ context.Context, name string) error {
	n := c.Named(name)[0]
	n.Mu.Lock()
	proc := n.Proc
	n.Mu.Unlock()
	if proc == nil {
		return fmt.Errorf("%w: %s does not run", fault.ErrMissed, name)
	}
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", proc.Pid))
	if err != nil {
		return fmt.Errorf("%w: %w", fault.ErrMissed, err)
	}
	var was unix.Rlimit
	if err := unix.Prlimit(proc.Pid, unix.RLIMIT_NOFILE, nil, &was); err != nil {
		return err
	}
	if err := unix.Prlimit(proc.Pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: uint64(len(open) + descriptorRoom), Max: was.Max}, nil); err != nil {
		return err
	}
	var idle []net.Conn
	for range idleClients {
		conn, err := net.DialTimeout("tcp", n.HTTP, statusTimeout)
		if err != nil {
			break
		}
		idle = append(idle, conn)
	}
	c.exhausted[name] = func() error {
		for _, conn := range idle {
			_ = conn.Close()
		}
		if err := unix.Prlimit(proc.Pid, unix.RLIMIT_NOFILE, &was, nil); !errors.Is(err, unix.ESRCH) {
			return err
		}
		return nil
	}
	return nil
}

// ReleaseDescriptors implements fault.Descriptors.
func (c *processTarget) ReleaseDescriptors(_ context.Context, names ...string) (err error) {
	for name, spare := range c.exhausted {
		if len(names) == 0 || slices.Contains(names, name) {
			err = errors.Join(err, spare())
			delete(c.exhausted, name)
		}
	}
	return err
}
