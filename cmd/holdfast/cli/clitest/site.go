package clitest

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// Site is a node for the tests of hooks and reports. Commands reach it through a proxy.
type Site struct {
	Client *client.Client
	// CutOff makes the proxy fail consistent reads.
	CutOff atomic.Bool
	t      *testing.T
}

// StartSite starts a Site, and sets the variable WORK to a new directory, which it returns.
func StartSite(t *testing.T) (*Site, string) {
	l, token := StartBootstrapped(t)
	c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}, Token: token})
	if err != nil {
		t.Fatal(err)
	}
	s, proxy := &Site{Client: c, t: t}, httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: l.Config.HTTP})
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.CutOff.Load() && r.URL.Query().Has("consistent") {
			http.Error(w, `{"error":"no_leader","message":"no leader"}`, http.StatusServiceUnavailable)
		} else if r.URL.Path != "/v1/multiplex" {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() { server.Close(); c.Close() })
	t.Setenv("HOLDFAST_HTTP_ADDR", server.URL)
	t.Setenv("STATE_DIRECTORY", t.TempDir()) // or exec --health would write to the home directory
	t.Setenv("WORK", t.TempDir())
	return s, os.Getenv("WORK")
}

// Put writes a key, and returns the index of the write.
func (s *Site) Put(key, value string) uint64 {
	s.t.Helper()
	_, meta, err := s.Client.Put(s.t.Context(), key, []byte(value))
	if err != nil {
		s.t.Fatal(err)
	}
	return meta.Index
}

// AwaitReport waits for a report on prefix at or above index. It must be a failure whose reason contains the given text, or a success if that is "".
func (s *Site) AwaitReport(prefix string, index uint64, reason string) {
	s.t.Helper()
	Eventually(s.t, "there is a report on "+prefix+" "+reason, func() bool {
		reports, _ := s.Client.Reports(s.t.Context(), prefix)
		return slices.ContainsFunc(reports, func(r command.SiteReport) bool {
			return r.Index >= index && (r.State == command.SiteApplied) == (reason == "") && strings.Contains(r.Reason, reason)
		})
	})
}
