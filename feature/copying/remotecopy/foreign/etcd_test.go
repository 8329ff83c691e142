package foreign

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

func TestEtcdApply_RejectsDifferentClusterAtSameAddress(t *testing.T) {
	var cluster atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = fmt.Fprintf(w, `{"header":{"cluster_id":"%d","revision":"1"},"succeeded":true,"responses":[{}]}`, cluster.Load())
	}))
	defer server.Close()
	link, err := remotecopy.NewLink(command.Endpoint{System: command.SystemEtcd, Addresses: []string{server.URL}}, remotecopy.Network{
		Dial: func(_ context.Context, address string) (net.Conn, error) { return net.Dial("tcp", address) }, // no dial timeout
	})
	must(t, err)
	e := &etcd{link: link}
	for _, want := range []error{nil, command.ErrInvalidJob} {
		cluster.Add(1)
		if _, err := e.Apply(t.Context(), remotecopy.Batch{Items: []remotecopy.Item{{Key: "k"}}}); !errors.Is(err, want) {
			t.Errorf("%v, want %v", err, want)
		}
	}
}
