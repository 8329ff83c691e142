package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A host may start while its VPN, DHCP server or DNS server is down, and then lacks some of its
// addresses. A learner or an edge that has data serves it on the others, and listens on each absent
// address once it exists. Any other node stops, because its address is more likely to be mistyped.

// listenPause is the time between attempts to listen on an absent address.
const listenPause = time.Second

// isAbsent reports whether an error from Listen means that the host does not have the address now.
func isAbsent(err error) bool {
	return errors.Is(err, syscall.EADDRNOTAVAIL) || errors.As(err, new(*net.DNSError))
}

// listen opens the port that flag sets. If a learner or an edge lacks the address, listen returns a
// listener that waits for it. The run must then call checkAddresses.
func (r *nodeRun) listen(flag, address string) (net.Listener, error) {
	opened, err := r.host.listen(address)
	if !isAbsent(err) || r.cfg.Role.MayVote() {
		return opened, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &lateListener{flag: flag, address: address, cancel: cancel, settled: make(chan struct{}), err: err}
	r.late = append(r.late, l)
	r.closers = append(r.closers, func() { _ = l.Close() })
	go func() {
		for last := err; retry.Sleep(ctx, listenPause); {
			opened, err := r.host.listen(address)
			if !l.record(opened, err) {
				return
			}
			if err == nil {
				r.log.Info("listening on an address that was absent", "flag", flag, "address", address)
				return
			}
			if !isAbsent(err) && err.Error() != last.Error() {
				r.log.Warn(absentWarning, "flag", flag, "address", address, "error", err)
			}
			last = err
		}
	}()
	return l, nil
}

const absentWarning = "cannot listen on an address yet; retrying"

// checkAddresses warns of each absent address and of an unusable --client-ca file if the node has data,
// and otherwise fails.
func (r *nodeRun) checkAddresses() error { return r.tolerateAbsent(r.hasData()) }

// tolerateAbsent is like checkAddresses, for a caller that knows whether the node has data.
func (r *nodeRun) tolerateAbsent(hasData bool) error {
	for _, l := range r.late {
		switch err := l.failure(); {
		case err == nil:
		case !hasData:
			return addressProblem(l.flag, l.address, err)
		case !l.warned:
			l.warned = true
			r.log.Warn(absentWarning, "flag", l.flag, "address", l.address, "error", err)
		}
	}
	return r.checkClientCAs(hasData)
}

// portProblem describes a port on which the node does not serve yet, or a bad --client-ca file.
// It returns "" if there is none.
func (r *nodeRun) portProblem() string {
	for _, l := range r.late {
		if err := l.failure(); err != nil {
			return fmt.Sprintf("it cannot listen on %s %s yet: %v", l.flag, l.address, err)
		}
	}
	if err := r.recovery.clientCA.Unusable(); err != nil {
		return fmt.Sprintf("it rejects all HTTPS clients until --client-ca is valid: %v", err)
	}
	if _, err := r.recovery.clientCA.Current(); err != nil && !r.cfg.Role.MayVote() {
		return fmt.Sprintf("it uses the previous client CAs until --client-ca is valid: %v", err)
	}
	return ""
}

// lateListener is a listener whose address was absent at the start. Accept blocks until the port is
// open.
type lateListener struct {
	flag, address string
	warned        bool               // used only by the startup steps
	cancel        context.CancelFunc // ends the attempts to listen
	settled       chan struct{}      // closed once opened or closed is set

	mu     sync.Mutex
	opened net.Listener
	closed bool
	err    error // the result of the last attempt
}

// record stores the result of an attempt to listen. It returns false if l has been closed.
func (l *lateListener) record(opened net.Listener, err error) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		if err == nil {
			_ = opened.Close()
		}
		return false
	}
	l.err = err
	if err == nil {
		l.opened = opened
		close(l.settled)
	}
	return true
}

// failure returns the reason why the port has not been opened, or nil.
func (l *lateListener) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

// Accept implements net.Listener.
func (l *lateListener) Accept() (net.Conn, error) {
	<-l.settled
	if l.opened == nil { // it no longer changes
		return nil, net.ErrClosed
	}
	return l.opened.Accept()
}

// Close implements net.Listener.
func (l *lateListener) Close() error {
	l.cancel()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	if l.opened != nil {
		return l.opened.Close()
	}
	close(l.settled)
	return nil
}

// Addr implements net.Listener.
func (l *lateListener) Addr() net.Addr { return configuredAddr(l.address) }

// configuredAddr is a TCP address as the configuration gives it.
type configuredAddr string

func (configuredAddr) Network() string  { return "tcp" }
func (a configuredAddr) String() string { return string(a) }
