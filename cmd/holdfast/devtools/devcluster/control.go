package devcluster

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// request is a message to the control socket. Each request and each reply is one line of JSON.
type request struct {
	Do   string `json:"do"` // cut, heal, kill, start, status
	What string `json:"what,omitempty"`
}

// reply is the response to a request.
type reply struct {
	Text   string      `json:"text,omitempty"`
	Nodes  []NodeState `json:"nodes,omitempty"`
	Cause  string      `json:"cause,omitempty"` // set if the request failed
	Remedy string      `json:"remedy,omitempty"`
}

// NodeState describes a node and its process.
type NodeState struct {
	Name  string
	Site  string
	Role  command.Role
	State string
	URL   string
	HTTP  string
	Raft  string
	PID   int // 0 if the node is not running
	Cut   bool
	Log   string
	// Upstream is the node that an edge follows. It is empty while the edge has no path to a member.
	Upstream string `json:",omitempty"`
}

func controlSocket(dir string) string { return filepath.Join(dir, "control.sock") }

// replyTimeout is longer than any action takes.
const replyTimeout = time.Minute

// Do sends an action to the cluster that another process runs in dir, and returns a sentence that
// describes what was done. The second argument is the action and the third is its target: "cut" and
// "heal" take a site, and "kill" and "start" take a node.
func Do(dir, do, what string) (string, error) {
	r, err := call(dir, request{Do: do, What: what})
	return r.Text, err
}

// Nodes lists the nodes of the cluster that another process runs in dir.
func Nodes(dir string) ([]NodeState, error) {
	r, err := call(dir, request{Do: "status"})
	return r.Nodes, err
}

// call sends one request to the cluster in dir.
func call(dir string, r request) (reply, error) {
	abs, err := absDir(dir)
	if err != nil {
		return reply{}, err
	}
	c, err := net.DialTimeout("unix", controlSocket(abs), 2*time.Second)
	if err != nil {
		return reply{}, problem.New("start one with holdfast dev, or pass its directory with --dir", "no dev cluster is running in %s", abs)
	}
	defer func() { _ = c.Close() }()
	if err := c.SetDeadline(time.Now().Add(replyTimeout)); err != nil {
		return reply{}, err
	}
	if err := json.NewEncoder(c).Encode(r); err != nil {
		return reply{}, fmt.Errorf("cannot send the request to the dev cluster: %w", err)
	}
	var response reply
	if err := json.NewDecoder(c).Decode(&response); err != nil {
		return reply{}, fmt.Errorf("the dev cluster in %s did not respond: %w", abs, err)
	}
	if response.Cause != "" {
		return response, problem.New(response.Remedy, "%s", response.Cause)
	}
	return response, nil
}

// controlServer serves the control socket.
type controlServer struct {
	l       net.Listener
	running sync.WaitGroup
}

// serveControl listens at path, and passes each request to do until the server is closed.
func serveControl(path string, do func(request) (reply, error)) (*controlServer, error) {
	if err := removeDeadSocket(path); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", path)
	if err != nil {
		return nil, problem.New("choose another --dir", "cannot listen on socket %s: %w", path, err)
	}
	s := &controlServer{l: l}
	s.running.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return // closed
			}
			s.running.Go(func() { serveControlConn(c, do) })
		}
	})
	return s, nil
}

func serveControlConn(c net.Conn, do func(request) (reply, error)) {
	defer func() { _ = c.Close() }()
	// The client sends its request at once. The handler is responsible for limiting its own time.
	if c.SetReadDeadline(time.Now().Add(2*time.Second)) != nil {
		return
	}
	var r request
	if json.NewDecoder(bufio.NewReader(c)).Decode(&r) != nil {
		return
	}
	response, err := do(r)
	if err != nil {
		response = reply{Cause: err.Error()}
		if p, ok := errors.AsType[*problem.Problem](err); ok {
			response.Cause, response.Remedy = p.Cause, p.Remedy
		}
	}
	_ = json.NewEncoder(c).Encode(response)
}

// close stops listening, and waits for the requests in progress.
func (s *controlServer) close() {
	_ = s.l.Close()
	s.running.Wait()
}
