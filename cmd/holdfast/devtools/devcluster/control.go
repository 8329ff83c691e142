package devcluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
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
	var response reply
	if err := exchange(c, replyTimeout, r, &response); err != nil {
		return reply{}, fmt.Errorf("the dev cluster in %s did not respond: %w", abs, err)
	}
	if response.Cause != "" {
		return response, problem.New(response.Remedy, "%s", response.Cause)
	}
	return response, nil
}

// respond serves a request on the control socket.
func (c *Cluster) respond(line []byte) any {
	var r request
	if err := json.Unmarshal(line, &r); err != nil {
		return reply{Cause: err.Error()}
	}
	response, err := c.handleRequest(r)
	if p, ok := errors.AsType[*problem.Problem](err); ok {
		return reply{Cause: p.Cause, Remedy: p.Remedy}
	} else if err != nil {
		return reply{Cause: err.Error()}
	}
	return response
}
