package execcmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// laggingSite sends all requests to one node, but fails reads at a revision like a paused edge that
// alone serves own/, and like a node "home:1" that has compacted the edge's revision.
type laggingSite struct{ node string }

func (s laggingSite) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch atRevision := r.URL.Query().Has("rev"); {
	case atRevision && strings.Contains(r.URL.Path, "own/"):
		http.Error(w, `{"error":"paused","message":"paused"}`, http.StatusServiceUnavailable)
	case atRevision && r.URL.Host == "home:1":
		http.Error(w, `{"error":"compacted","message":"compacted"}`, http.StatusGone)
	default:
		r = r.Clone(r.Context())
		r.URL.Host, r.Host = s.node, s.node
		return http.DefaultTransport.RoundTrip(r)
	}
	return w.Result(), nil
}

func TestEnvSource_StartsAtTheRevisionOfALaggingPrefix(t *testing.T) {
	long.Skip(t)
	_, token := clitest.StartBootstrapped(t)
	site := laggingSite{strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")}
	c, err := client.New(client.Config{Addresses: []string{"home:1", "edge:1"}, Token: token, RootSite: "shop", HTTP: &http.Client{Transport: site}})
	if err != nil {
		t.Fatal(err)
	}
	s := envSource{c: c, flags: &execFlags{}, inherited: map[string]string{}, line: []string{"true"}, log: io.Discard, warnings: follow.RetryWarner{Output: io.Discard}}
	s.flags.prefixes = []string{"own/", "config/"}
	for i, value := range []string{"old", "new"} {
		clitest.Run(t, "", "kv", "put", "config/V", value)
		cache, err := c.Cache(t.Context(), s.flags.prefixes[i], client.CacheOptions{})
		if err != nil {
			t.Fatal(err)
		}
		cache.Close()
		s.caches = append(s.caches, cache)
	}
	if env, err := s.read(t.Context(), 0); !slices.Contains(env, "V=old") {
		t.Errorf("got %q and %v", env, err)
	}
}
