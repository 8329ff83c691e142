package cliutil

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/client"
)

func TestRemedy_NamesTheProxy(t *testing.T) {
	down := &net.OpError{Op: "proxyconnect", Err: syscall.ECONNREFUSED}
	failures := []error{&client.UnreachableError{Tries: []client.Try{{Address: "n1:8500", Err: down}}}}
	for _, status := range []int{http.StatusForbidden, http.StatusProxyAuthRequired, http.StatusRequestEntityTooLarge, http.StatusBadGateway} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer proxy.Close()
		c, err := client.New(client.Config{Addresses: []string{proxy.URL}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		failures = append(failures, c.Ready(t.Context()))
	}
	for _, err := range failures {
		if !strings.Contains(Remedy(err), "proxy") || ErrorCode(err) != CodeUnreachable {
			t.Error(Explain(err))
		}
	}
}
