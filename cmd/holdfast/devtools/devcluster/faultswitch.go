package devcluster

import (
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
	s, err := listen(path, "--fault-switch")
	if err != nil {
		return nil, err
	}
	sw := &faultSwitch{setCut: setCut}
	// Read the initial request from its file only after the socket is listening, so that no request
	// is missed. A request sent earlier is already in the file, and a later one arrives through the
	// socket.
	switch b, err := os.ReadFile(initialCut(path)); {
	case errors.Is(err, os.ErrNotExist):
	case err != nil:
		_ = s.Close()
		return nil, fmt.Errorf("cannot read the initial state of the fault switch: %w", err)
	default:
		if a := sw.handleRequest(b); !a.OK {
			_ = s.Close()
			return nil, problem.New("remove the file", "%s is not a valid fault switch request: %s", initialCut(path), a.Error)
		}
	}
	s.serve(func(request []byte) any { return sw.handleRequest(request) })
	return s, nil
}

type faultSwitch struct {
	mu     sync.Mutex // guards the calls of setCut
	setCut func([]string)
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

// setFaultSwitch sends one request to the fault switch at path.
func setFaultSwitch(path string, cut []string) error {
	c, err := net.DialTimeout("unix", path, time.Second)
	if err != nil {
		return err
	}
	if cut == nil {
		cut = []string{}
	}
	var a switchResponse
	if err := exchange(c, 5*time.Second, switchRequest{Cut: cut}, &a); err != nil {
		return err
	}
	if !a.OK {
		return errors.New(a.Error)
	}
	return nil
}
