package monitoring

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// collector is a fake OTLP collector that stores the spans that it receives.
type collector struct {
	t     *testing.T
	mu    sync.Mutex
	spans map[string]exportedSpan // guarded by mu; by span ID
}

type exportedSpan struct{ TraceID, SpanID, ParentSpanID, Name string }

func (c *collector) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	var export struct {
		ResourceSpans [1]struct {
			Resource struct {
				Attributes []struct {
					Key   string
					Value struct{ StringValue string }
				}
			}
			ScopeSpans [1]struct{ Spans []exportedSpan }
		}
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the node has exited
	}
	if json.Unmarshal(body, &export) != nil || r.URL.Path != "/v1/traces" || r.Header.Get("Authorization") != "Bearer x" || strings.Contains(string(body), "private") {
		c.t.Errorf("export to %s with %v: %s", r.URL, r.Header, body)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range export.ResourceSpans[0].ScopeSpans[0].Spans {
		for _, a := range export.ResourceSpans[0].Resource.Attributes {
			if a.Key == "service.instance.id" && s.Name != "commit" { // any voter may be the leader
				s.Name += " at " + a.Value.StringValue
			}
		}
		c.spans[s.SpanID] = s
	}
}

// paths returns, for each span, the chain of span names that leads to it from the client's span.
func (c *collector) paths() (paths []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.spans {
		path, id := "", s.SpanID
		for ; c.spans[id].TraceID == s.TraceID; id = c.spans[id].ParentSpanID {
			path = " > " + c.spans[id].Name + path
		}
		paths = append(paths, s.TraceID+"-"+id+path)
	}
	return paths
}

func TestTracing_FollowsWriteAcrossAllNodes(t *testing.T) {
	t.Parallel()
	spans := &collector{t: t, spans: map[string]exportedSpan{}}
	server := httptest.NewServer(spans)
	t.Cleanup(server.Close)
	c := harness.StartCluster(t, harness.ThreeSites, harness.WithFlags("--otlp-endpoint", server.URL, "--log-level", "trace"),
		harness.WithBinary("", "OTEL_BSP_SCHEDULE_DELAY=50", "OTEL_EXPORTER_OTLP_HEADERS=Authorization=Bearer%20x"))
	e1 := c.Node("e1")
	const traceID, clientSpan = "0af7651916cd43dd8448eb211c80319c", "b7ad6b7169203331"
	write := func(traceparent string) (requestID string) {
		req, err := http.NewRequest(http.MethodPut, "http://"+e1.HTTP+"/v1/kv/private", strings.NewReader("private"))
		c.Must(err)
		req.Header.Set("traceparent", traceparent)
		res, err := http.DefaultClient.Do(req)
		c.Must(err)
		res.Body.Close()
		return res.Header.Get("X-Request-Id")
	}
	write("damaged")
	write("00-" + strings.Repeat("1", 32) + "-" + clientSpan + "-00") // the "not sampled" flag

	var id string
	for _, n := range c.Nodes {
		want := fmt.Sprintf("%s-%s > PUT /v1/kv/*key at e1 > forward at e1 > commit > apply at %s", traceID, clientSpan, n)
		c.Wait(time.Minute, "the collector has "+want, func() bool {
			id = write("00-" + traceID + "-" + clientSpan + "-01")
			return slices.Contains(spans.paths(), want)
		})
	}
	for _, path := range spans.paths() {
		if !strings.HasPrefix(path, traceID) {
			t.Errorf("nobody asked for %s", path)
		}
	}
	c.AwaitLog(e1, "request_id="+id+" trace_id="+traceID)

	server.Close()
	c.AwaitAck(e1, "without a collector", time.Now(), time.Minute)
	write("00-" + traceID + "-" + clientSpan + "-01")
	c.AwaitLog(e1, "spans are dropped")
}
