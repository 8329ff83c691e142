package doctor

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/client"
)

// distantNode responds to each request after a delay.
type distantNode time.Duration

func (d distantNode) RoundTrip(r *http.Request) (*http.Response, error) {
	select {
	case <-time.After(time.Duration(d)):
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
	body, known := map[string]string{"/readyz": "ready\n", "/metrics": "holdfast_ready 1\n", "/v1/sites": "[]"}[r.URL.Path]
	if !known {
		body = `{"Mode":"learner","Config":{"NodeName":"e1"}}`
	}
	header := http.Header{"X-Holdfast-Node": {"e1"}, "X-Consul-Index": {"1"}}
	return &http.Response{StatusCode: http.StatusOK, Header: header, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
}

func TestExamine_TimeoutAppliesToEachRequest(t *testing.T) {
	for delay, examined := range map[time.Duration]bool{6 * time.Second: true, 11 * time.Second: false} {
		synctest.Test(t, func(t *testing.T) {
			dial := func(address string) (*client.Client, error) {
				return client.New(client.Config{Addresses: []string{address}, HTTP: &http.Client{Transport: distantNode(delay)}})
			}
			n := Examine(t.Context(), []string{"e1:8500"}, dial, withholdsNothing, 10*time.Second).Nodes[0]
			if (n.Unexamined == "") != examined {
				t.Errorf("with responses after %v, Unexamined is %q", delay, n.Unexamined)
			}
		})
	}
}
