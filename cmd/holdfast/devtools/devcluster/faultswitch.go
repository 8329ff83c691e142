package devcluster

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// switchRequest is the only request that a fault switch accepts. It lists what to cut off, as
// tokens of cutnet.Switch: "east" is a site, and "node:n1" is a node. It replaces the previous
// list, so an empty list heals all cuts.
type switchRequest struct {
	Cut []string `json:"cut"`
}

type switchResponse struct {
	OK    bool   `json:"ok"`
	Error string `json:"error,omitempty"`
}

// initialCut returns the path of the file that holds the fault switch request to apply at startup.
// With this file, a node that restarts during a cut is isolated before it sends its first packet.
// The supervisor writes the file, and the node only reads it.
func initialCut(socket string) string { return socket + ".cut" }

// ServeFaultSwitch listens on a Unix socket for requests, and passes them to setCut one at a time.
// Each request and each response is one line of JSON. If there is an initial request,
// ServeFaultSwitch applies it before it returns, so the transport should be served only afterwards.
//
// Close closes the connections, removes the socket, and waits for any call of setCut to return.
func ServeFaultSwitch(path string, setCut func([]string)) (io.Closer, error) {
	if err := removeDeadSocket(path); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, problem.New("choose another --fault-switch", "cannot listen on fault switch %s: %w", path, err)
	}
	s := &faultSwitch{l: l, setCut: setCut, conns: map[net.Conn]struct{}{}}
	// Read the initial request from its file only after the socket is listening, so that no request
	// is missed. A request sent earlier is already in the file, and a later one arrives through the
	// socket.
	switch b, err := os.ReadFile(initialCut(path)); {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		_ = l.Close()
		return nil, fmt.Errorf("cannot read the initial state of the fault switch: %w", err)
	default:
		if a := s.handleRequest(b); !a.OK {
			_ = l.Close()
			return nil, problem.New("remove the file", "%s is not a valid fault switch request: %s", initialCut(path), a.Error)
		}
	}
	s.running.Go(s.accept)
	return s, nil
}

type faultSwitch struct {
	l       net.Listener
	running sync.WaitGroup // accept and one goroutine per connection

	mu     sync.Mutex // guards the fields below, and calls of setCut
	setCut func([]string)
	conns  map[net.Conn]struct{}
	closed bool
}

func (s *faultSwitch) accept() {
	for {
		c, err := s.l.Accept()
		if err != nil {
			return // closed
		}
		s.mu.Lock()
		if s.closed {
			s.mu.Unlock()
			_ = c.Close()
			return
		}
		s.conns[c] = struct{}{}
		s.running.Go(func() { s.serve(c) })
		s.mu.Unlock()
	}
}

func (s *faultSwitch) serve(c net.Conn) {
	defer func() {
		s.mu.Lock()
		delete(s.conns, c)
		s.mu.Unlock()
		_ = c.Close()
	}()
	lines := bufio.NewScanner(c)
	for lines.Scan() {
		if json.NewEncoder(c).Encode(s.handleRequest(lines.Bytes())) != nil {
			return
		}
	}
}

func (s *faultSwitch) handleRequest(line []byte) switchResponse {
	var order struct {
		Cut *[]string `json:"cut"`
	}
	if err := json.Unmarshal(line, &order); err != nil {
		return switchResponse{Error: err.Error()}
	}
	if order.Cut == nil {
		return switchResponse{Error: `the field "cut" is missing`}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setCut(*order.Cut)
	return switchResponse{OK: true}
}

// Close implements io.Closer.
func (s *faultSwitch) Close() error {
	s.mu.Lock()
	s.closed = true
	for c := range s.conns {
		_ = c.Close()
	}
	s.mu.Unlock()
	err := s.l.Close()
	s.running.Wait()
	return err
}

// removeDeadSocket removes a socket that a killed process has left at path. It fails if the socket
// is in use, or if path is not a socket.
func removeDeadSocket(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Mode()&os.ModeSocket == 0 {
		return problem.New("choose another path", "%s exists and is not a socket", path)
	}
	if c, err := net.DialTimeout("unix", path, time.Second); err == nil {
		_ = c.Close()
		return problem.New("stop that process, or choose another path", "another process is listening on socket %s", path)
	}
	return os.Remove(path)
}

// setFaultSwitch sends one request to the fault switch at path.
func setFaultSwitch(path string, cut []string) error {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	if err := c.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
		return err
	}
	if cut == nil {
		cut = []string{}
	}
	if err := json.NewEncoder(c).Encode(switchRequest{Cut: cut}); err != nil {
		return err
	}
	var a switchResponse
	if err := json.NewDecoder(c).Decode(&a); err != nil {
		return err
	}
	if !a.OK {
		return errors.New(a.Error)
	}
	return nil
}
