package harness

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// HTTPClient is shared by all test clients, so that connections are reused.
var HTTPClient = &http.Client{Transport: &http.Transport{
	MaxIdleConnsPerHost: 512,
	DisableCompression:  true,
	DialContext:         (&net.Dialer{Timeout: 2 * time.Second}).DialContext,
}}

// API returns the node in the form that package workload uses.
func (n *Node) API() *workload.Node {
	return &workload.Node{Name: n.Name, Site: n.Site, Voter: !n.Learner(), URL: "http://" + n.HTTP, Client: HTTPClient}
}

// Get sends a GET request to a node and reads the whole response.
func Get(ctx context.Context, n *Node, path string) (status int, body []byte, err error) {
	status, body, _, err = Call(ctx, n, http.MethodGet, path, nil)
	return status, body, err
}

// Call sends one request to a node and reads the whole response.
func Call(ctx context.Context, n *Node, method, path string, body []byte) (int, []byte, http.Header, error) {
	a, err := n.API().DoContext(ctx, method, path, body)
	return a.Status, a.Body, a.Header, err
}

// WriteResult is the result of a PUT or DELETE, as seen by the client.
type WriteResult struct {
	Outcome  history.Outcome
	OK       bool   // the response body was "true"
	Revision uint64 // created by the write, or at which it was decided
	Status   int
	Text     string // why the write was not decided
	Err      error  // set if the response violates the API
}

// Put writes a key. The query string may be empty, or for example "cas=N".
func Put(n *Node, key, value, query string) WriteResult {
	return write(n, http.MethodPut, workload.Key(key)+"?"+query, []byte(value))
}

// Remove deletes a key.
func Remove(n *Node, key, query string) WriteResult {
	return write(n, http.MethodDelete, workload.Key(key)+"?"+query, nil)
}

func write(n *Node, method, path string, body []byte) WriteResult {
	a, err := n.API().Do(context.Background(), method, path, body)
	w := WriteResult{Status: a.Status}
	if w.Outcome, w.Text = workload.Outcome(a, err); w.Outcome == history.Decided {
		w.OK = a.True()
		w.Revision, w.Err = a.Index()
	}
	return w
}

// ReadResult is the result of a read.
type ReadResult struct {
	Status  int
	Entries []workload.Entry
	// These fields come from the response headers that describe how fresh the data is.
	Applied        uint64
	Staleness      time.Duration
	StalenessKnown bool
	FreshAsOf      string
	text           string // the body, if the status is neither 200 nor 404
}

// Read reads a key, or a prefix if query contains "recurse". It returns an error if there was no
// response or the response cannot be parsed.
func Read(n *Node, key, query string) (ReadResult, error) {
	got, err := n.API().Do(context.Background(), http.MethodGet, workload.Key(key)+"?"+query, nil)
	a := ReadResult{Status: got.Status, FreshAsOf: got.Header.Get("X-Holdfast-Fresh-As-Of")}
	if err != nil || (got.Status != http.StatusOK && got.Status != http.StatusNotFound) {
		a.text = string(got.Body)
		return a, err
	}
	if a.Applied, err = got.Applied(); err != nil {
		return a, err
	}
	if a.Staleness, a.StalenessKnown, err = got.Staleness(); err != nil {
		return a, err
	}
	a.Entries, err = got.Entries()
	return a, err
}

// KeysUnder lists the keys that have the prefix at node n.
func KeysUnder(n *Node, prefix, query string) ([]string, error) {
	a, err := n.API().Do(context.Background(), http.MethodGet, workload.Key(prefix)+"?keys&"+query, nil)
	switch {
	case err != nil || a.Status == http.StatusNotFound:
		return nil, err
	case a.Status != http.StatusOK:
		return nil, fmt.Errorf("list %s at %s: status %d: %s", prefix, n, a.Status, a.Body)
	}
	var keys []string
	err = json.Unmarshal(a.Body, &keys)
	return keys, err
}

// bulkEntry is an element of `consul kv export`.
type bulkEntry struct {
	Key   string `json:"key"`
	Flags uint64 `json:"flags"`
	Value string `json:"value"` // base64
}

// Export streams all records under a prefix from a node's bulk endpoint, and passes every record to
// the given function.
func Export(n *Node, prefix, query string, each func(key string, value []byte) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	path := strings.Replace(workload.Key(prefix), "/v1/kv/", "/v1/bulk/", 1) + "?" + query
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.HTTP+path, nil)
	if err != nil {
		return err
	}
	resp, err := HTTPClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body)
		return fmt.Errorf("export %s from %s: status %d: %s", prefix, n, resp.StatusCode, text)
	}
	in := json.NewDecoder(resp.Body)
	if _, err := in.Token(); err != nil { // the array's opening bracket
		return fmt.Errorf("export from %s: %w", n, err)
	}
	for in.More() {
		var e bulkEntry
		if err := in.Decode(&e); err != nil {
			return fmt.Errorf("export from %s: %w", n, err)
		}
		value, err := base64.StdEncoding.DecodeString(e.Value)
		if err != nil {
			return fmt.Errorf("export from %s: value of %s: %w", n, e.Key, err)
		}
		if err := each(e.Key, value); err != nil {
			return err
		}
	}
	if _, err := in.Token(); err != nil { // the closing bracket, missing if truncated
		return fmt.Errorf("export from %s: %w", n, err)
	}
	return nil
}

// The tests in this file run Holdfast's Go client and CLI against a three-site cluster.

// ClientOf returns a Go client for the given nodes. It is closed when the test ends.
func ClientOf(t testing.TB, nodes ...*Node) *client.Client {
	t.Helper()
	var addresses []string
	for _, n := range nodes {
		addresses = append(addresses, n.HTTP)
	}
	c, err := client.New(client.Config{Addresses: addresses})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func Request(t testing.TB, method, url, body string) *http.Request {
	r, err := http.NewRequest(method, url, bytes.NewBufferString(body))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// DoJSON sends a request and decodes the JSON response into its last argument, unless that argument
// is nil. If t is not nil, an error fails the test.
func DoJSON(t testing.TB, r *http.Request, into any) error {
	resp, err := (&http.Client{Timeout: 10 * time.Second}).Do(r)
	if err == nil {
		defer resp.Body.Close()
		var body []byte
		body, err = io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			err = fmt.Errorf("%s: status %d: %s", r.URL, resp.StatusCode, body)
		} else if err == nil && into != nil {
			err = json.Unmarshal(body, into)
		}
	}
	if err != nil && t != nil {
		t.Fatal(err)
	}
	return err
}

// Client returns a Go client that uses only this node.
func (n *Node) Client(t testing.TB) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Addresses: []string{n.HTTP}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Exported returns the output of `kv export` for all keys at a node, without the fields that describe its cluster.
func Exported(t *testing.T, c *Cluster, n *Node) string {
	t.Helper()
	out, errs, err := c.Run(time.Minute, n, "kv", "export", "--consistent")
	if err != nil {
		t.Fatalf("export: %v\n%s", err, errs)
	}
	return clusterFields.ReplaceAllString(out, "")
}

var clusterFields = regexp.MustCompile(`,"origin":\{[^}]*\}|,"acl_mode":"\w+"`)

// StatusOf sends a request, and returns the status and the body.
func (c *Cluster) StatusOf(n *Node, method, path, body string) (int, string) {
	c.T.Helper()
	status, answer, _, err := Call(c.T.Context(), n, method, path, []byte(body))
	c.Must(err)
	return status, string(answer)
}
