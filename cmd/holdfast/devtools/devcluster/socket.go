package devcluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"net"
	"os"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// socketServer serves a Unix socket on which each request and each response is one line of JSON.
type socketServer struct {
	listener net.Listener
	open     context.Context // canceled by Close
	cancel   context.CancelFunc
	running  sync.WaitGroup
}

// listen opens the socket at path, which the user has chosen with the given flag. Clients wait until serve is called.
func listen(path, flag string) (*socketServer, error) {
	if err := removeDeadSocket(path); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, problem.New("choose another "+flag, "cannot listen on socket %s: %w", path, err)
	}
	s := &socketServer{listener: l}
	s.open, s.cancel = context.WithCancel(context.Background())
	return s, nil
}

// serve passes each request to respond in the background, until the server is closed.
func (s *socketServer) serve(respond func(request []byte) any) {
	s.running.Go(func() {
		for {
			c, err := s.listener.Accept()
			if err != nil {
				return // closed
			}
			s.running.Go(func() { s.serveConn(c, respond) })
		}
	})
}

func (s *socketServer) serveConn(c net.Conn, respond func(request []byte) any) {
	defer c.Close()
	// Closing the server ends only the reading, so a request in progress still gets its response.
	defer context.AfterFunc(s.open, func() { _ = c.SetReadDeadline(time.Now()) })()
	for lines := bufio.NewScanner(c); lines.Scan(); {
		if json.NewEncoder(c).Encode(respond(lines.Bytes())) != nil {
			return
		}
	}
}

// Close removes the socket, and waits for the requests in progress.
func (s *socketServer) Close() error {
	s.cancel()
	defer s.running.Wait()
	return s.listener.Close()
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

// exchange sends one request on c, decodes the response, and closes c.
func exchange(c net.Conn, timeout time.Duration, request, response any) error {
	defer c.Close()
	if err := c.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	if err := json.NewEncoder(c).Encode(request); err != nil {
		return err
	}
	return json.NewDecoder(c).Decode(response)
}
