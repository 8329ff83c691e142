package client

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// shop plays the edge till, which holds in/, and the member home. It records the requests.
type shop struct{ requests []string }

func (s *shop) RoundTrip(r *http.Request) (*http.Response, error) {
	s.requests = append(s.requests, r.URL.Host+r.URL.RequestURI())
	w, edge := httptest.NewRecorder(), r.URL.Host == "till"
	w.Header().Set("X-Consul-Index", "1")
	switch path := r.URL.Path; {
	case r.URL.Query().Has("index"):
		<-r.Context().Done()
		return nil, r.Context().Err()
	case path == "/v1/sites":
		w.Header().Set("X-Holdfast-Edge", "true")
		io.WriteString(w, `[{"Name":"home","Servers":[{"Name":"n1","HTTP":"home"}]}]`)
	case path == edgesPath:
		io.WriteString(w, `{"Edges":[{"Name":"till","State":"level"}]}`)
	case r.Method != http.MethodGet:
		w.Header().Set("X-Holdfast-Missing-Sites", "a,b")
		w.Header().Set("X-Holdfast-Missing-Count", "30")
		io.WriteString(w, "true")
	case r.URL.Query().Has("held"):
		w.Header().Set("X-Holdfast-Held", "true")
		io.WriteString(w, `["in/a"]`)
	case edge && !strings.HasPrefix(path, "/v1/kv/in/"):
		w.WriteHeader(http.StatusMisdirectedRequest)
		io.WriteString(w, `{"error":"outside_subset","message":"not held"}`)
	default:
		io.WriteString(w, `[{"Key":"a"}]`)
	}
	return w.Result(), nil
}

func (s *shop) client(t *testing.T, addresses ...string) *Client {
	c, err := New(Config{Addresses: addresses, HTTP: &http.Client{Transport: s}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFailover_LeavesEdgeOnlyForMisdirectedRequest(t *testing.T) {
	var s shop
	c := s.client(t, "till", "home")
	for _, step := range [][2]string{{"in/a", "till"}, {"out/a", "home"}, {"in/a", "till"}} {
		if _, meta, err := c.Get(t.Context(), step[0]); err != nil || meta.Address != step[1] {
			t.Errorf("%s was served by %q: %v", step[0], meta.Address, err)
		}
	}
	c = s.client(t, "till")
	_, _, err := c.Get(t.Context(), "out/a")
	for _, err := range []error{err, c.Watch(t.Context(), "out/", Start{}, nil)} {
		if !errors.Is(err, command.ErrOutsideSubset) {
			t.Errorf("without another address: %v", err)
		}
	}
}

func TestDiscover_KeepsAddressesOfEdges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s shop
		c := s.client(t, "till")
		go c.Discover(t.Context())
		synctest.Wait()
		if got := c.Servers(); !slices.Equal(got, []string{"till"}) || len(s.requests) != 2 {
			t.Errorf("the servers are %v after %v", got, s.requests)
		}
	})
}

func TestEdges_SendsRequestsAndParsesResponses(t *testing.T) {
	var s shop
	c, ctx := s.client(t, "till"), t.Context()
	if all, _, err := c.Edges(ctx, EdgeFilter{Site: "shop", Behind: 7}); err != nil || len(all.Edges) != 1 {
		t.Errorf("Edges: %v, %v", all, err)
	}
	if err := c.RemoveEdge(ctx, "old"); err != nil {
		t.Error(err)
	}
	if _, meta, err := c.Keys(ctx, "", "", Held()); err != nil || !meta.Held {
		t.Errorf("Keys: %+v, %v", meta, err)
	}
	if _, meta, err := c.Put(ctx, "a", nil, Await("a,b", time.Second)); err != nil || meta.MissingSites != "a,b" || meta.MissingCount != 30 {
		t.Errorf("Put: %+v, %v", meta, err)
	}
	want := []string{"till/v1/edges?behind=7&site=shop", "till/v1/edges/old", "till/v1/kv/?held=&keys=", "till/v1/kv/a?await=site%3Aa%2Cb&wait=1s"}
	if !slices.Equal(s.requests, want) {
		t.Errorf("sent %q", s.requests)
	}
}

func TestWatch_EndsWhenHeldSubsetChanges(t *testing.T) {
	const changed = "id:\nevent: compacted\ndata: {\"Oldest\":9,\"SubsetChanged\":true}\n\n"
	for name, tc := range map[string]struct {
		subsets []string // the header of each connection
		end     string
		events  int
	}{
		"between connections": {[]string{"a", "a", "b"}, "", 2},
		"no longer whole":     {[]string{"", "a"}, "", 1},
		"while connected":     {[]string{"a"}, changed, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			connections, events := 0, 0
			c, _ := New(Config{HTTP: &http.Client{Transport: stream(func(*http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				if connections++; connections > len(tc.subsets) {
					http.Error(w, `{"error":"bad_request","message":"too many connections"}`, http.StatusBadRequest)
					return w.Result(), nil
				}
				w.Header().Set("X-Holdfast-Held-Subset", tc.subsets[connections-1])
				io.WriteString(w, putEvent("8.0", 8)+tc.end)
				return w.Result(), nil
			})}})
			err := c.Watch(t.Context(), "", Start{}, func(Event) error { events++; return nil }, Held())
			if !errors.Is(err, command.ErrCompacted) || !strings.Contains(err.Error(), "subset changed") || events != tc.events {
				t.Errorf("%s: got %v after %d events", name, err, events)
			}
		})
	}
}

func TestWatch_DoesNotResumeWithAnotherHeldSubset(t *testing.T) {
	subset, stop := "a", errors.New("stop")
	var resumedAt string
	c, _ := New(Config{HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
		resumedAt = r.Header.Get("Last-Event-ID")
		w := httptest.NewRecorder()
		w.Header().Set("X-Holdfast-Held-Subset", subset)
		io.WriteString(w, putEvent("8.0", 8))
		return w.Result(), nil
	})}})
	var id string
	watch := func() error {
		return c.Watch(t.Context(), "", Start{After: id}, func(e Event) error { id = e.ID; return stop }, Held())
	}
	if first, second := watch(), watch(); first != stop || second != stop || resumedAt != "8.0" {
		t.Fatalf("with the same subset: %v, %v, resumed at %q", first, second, resumedAt)
	}
	subset = "b"
	if err := watch(); !errors.Is(err, command.ErrCompacted) {
		t.Errorf("with another subset: %v", err)
	}
}

func TestWatch_SkipsAnEdgeOfAnotherSiteThatHoldsOtherKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		atOwn, events, stop := 0, 0, errors.New("stop")
		c, _ := New(Config{Addresses: []string{"own:1", "other:1"}, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			site, w := r.URL.Hostname(), httptest.NewRecorder()
			if site == "own" {
				if atOwn++; atOwn == 2 || atOwn == 3 {
					return nil, io.ErrUnexpectedEOF
				}
			}
			w.Header().Set("X-Holdfast-Held", "true")
			w.Header().Set("X-Holdfast-Site", site)
			w.Header().Set("X-Holdfast-Held-Subset", site)
			io.WriteString(w, putEvent("8.0", 8))
			return w.Result(), nil
		})}})
		err := c.Watch(t.Context(), "", Start{}, func(Event) error {
			if events++; events == 2 {
				return stop
			}
			return nil
		}, Held())
		if err != stop || atOwn != 4 {
			t.Errorf("got %v after %d attempts at its own edge", err, atOwn)
		}
	})
}
