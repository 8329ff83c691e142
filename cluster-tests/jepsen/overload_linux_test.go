package jepsen

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

var _ fault.Crowds = (*processTarget)(nil)

const (
	// littleMemory is the memory limit of each node during an overload, including code and stacks.
	// The prefix that the clients read holds about a hundredth of that.
	littleMemory = 1 << 30
	crowdKeys    = 5000
	crowdValue   = 2000
	// crowdOf is the number of clients that send each kind of request concurrently.
	crowdOf = 8
)

// crowdRequest is a request that reaches one of the API's limits.
type crowdRequest struct {
	method, path string
	body         []byte
}

// crowdRequests returns a request for each limit in docs/reference/limits.md that a client can reach.
func crowdRequests() []crowdRequest {
	txn := func(ops int, kv map[string]any, last ...map[string]any) []byte {
		var all []map[string]any
		for range ops - len(last) {
			all = append(all, map[string]any{"KV": kv})
		}
		for _, kv := range last {
			all = append(all, map[string]any{"KV": kv})
		}
		b, err := json.Marshal(all)
		if err != nil {
			panic(err) // plain maps always marshal
		}
		return b
	}
	tree := map[string]any{"Verb": "get-tree", "Key": "crowd/"}
	set := map[string]any{"Verb": "set", "Key": "crowd/mark", "Value": "eA=="}
	long := "crowd/" + strings.Repeat("d/", (command.MaxKey-6)/2)
	return []crowdRequest{
		{http.MethodGet, "/v1/kv/crowd/?recurse", nil},
		{http.MethodGet, "/v1/kv/crowd/?recurse&pretty&stale", nil},
		{http.MethodGet, "/v1/kv/crowd/?keys&separator=9", nil},
		{http.MethodGet, "/v1/kv/crowd/?recurse&index=1000000000&wait=10s", nil},
		{http.MethodGet, "/v1/changes/crowd/?from=1", nil},
		{http.MethodGet, "/v1/bulk/crowd/", nil},
		{http.MethodPut, "/v1/txn", txn(128, tree)},
		{http.MethodPut, "/v1/txn", txn(5, tree)},
		{http.MethodPut, "/v1/txn", txn(128, tree, set)},
		{http.MethodPut, "/v1/txn", txn(4, tree, set)},
		{http.MethodPut, "/v1/txn", txn(128, map[string]any{"Verb": "set", "Key": "crowd/txn", "Value": strings.Repeat("eHh4", 900)})},
		{http.MethodPut, "/v1/kv/" + long, make([]byte, command.DefaultMaxValue)},
		{http.MethodGet, "/v1/kv/" + long, nil},
		{http.MethodDelete, "/v1/kv/crowd/00?recurse", nil},
	}
}

// Crowd implements fault.Crowds.
func (c *processTarget) Crowd(ctx context.Context, name string) error {
	n := c.Named(name)[0]
	var folder bytes.Buffer
	for i := range crowdKeys {
		fmt.Fprintf(&folder, `{"key":"%05d","value":"%s"}`+"\n", i, strings.Repeat("eHh4", crowdValue/3))
	}
	if _, err := request(ctx, n, http.MethodPut, "/v1/bulk/crowd/", folder.Bytes()); err != nil {
		return fmt.Errorf("%w: %w", fault.ErrMissed, err)
	}
	if !harness.RaceDetector { // it multiplies memory use
		defer c.capMemory(unix.RLIM_INFINITY)
		if err := c.capMemory(littleMemory); err != nil {
			return err
		}
	}
	var clients sync.WaitGroup
	for _, r := range crowdRequests() {
		for range crowdOf {
			clients.Go(func() {
				for ctx.Err() == nil {
					r.make(ctx, n)
				}
			})
		}
	}
	clients.Wait()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), operatorTimeout)
	defer cancel()
	_, _ = request(ctx, n, http.MethodDelete, "/v1/kv/crowd/?recurse", nil) // the workloads do not use these keys
	return nil
}

// make sends the request and discards the response. After an error or a rejection it pauses
// briefly, as a client would before it retries.
func (r crowdRequest) make(ctx context.Context, n *harness.Node) {
	req, err := http.NewRequestWithContext(ctx, r.method, "http://"+n.HTTP+r.path, bytes.NewReader(r.body))
	if err == nil {
		var res *http.Response
		if res, err = harness.HTTPClient.Do(req); err == nil {
			_, err = io.Copy(io.Discard, res.Body)
			_ = res.Body.Close()
			if res.StatusCode == http.StatusOK && err == nil {
				return
			}
		}
	}
	retry.Sleep(ctx, 50*time.Millisecond)
}

// capMemory limits the memory of all running nodes.
func (c *processTarget) capMemory(bytes uint64) error {
	var errs []error
	for _, n := range c.Nodes {
		n.Mu.Lock()
		if n.Proc != nil {
			err := unix.Prlimit(n.Proc.Pid, unix.RLIMIT_DATA, &unix.Rlimit{Cur: bytes, Max: unix.RLIM_INFINITY}, nil)
			if err != nil && !errors.Is(err, unix.ESRCH) {
				errs = append(errs, fmt.Errorf("bound the memory of %s: %w", n, err))
			}
		}
		n.Mu.Unlock()
	}
	return errors.Join(errs...)
}
