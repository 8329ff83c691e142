package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestClient_NeverUsesTheRootOfAnotherSite(t *testing.T) {
	for name, test := range map[string]struct {
		first    int // the status of the first address, or 0 if it is down
		rootSite string
		want     string
	}{
		"the first address is down":          {0, "", ""},
		"the first address names its site":   {http.StatusServiceUnavailable, "", "shop-1.b"},
		"the configuration names the site":   {0, "shop-1", "shop-1.b"},
		"the first address is at other site": {http.StatusOK, "shop-2", "shop-2.a"},
	} {
		var served string
		c, _ := New(Config{Addresses: []string{"shop-1.a", "shop-2.a", "shop-1.b"}, RootSite: test.rootSite, HTTP: &http.Client{Transport: stream(func(r *http.Request) (*http.Response, error) {
			w, first := httptest.NewRecorder(), r.URL.Host == "shop-1.a"
			site, _, _ := strings.Cut(r.URL.Host, ".")
			if first && test.first == 0 {
				return nil, errors.New("connection refused")
			}
			if expected := r.Header.Get(headerRootSite); expected != firstRootSite && expected != site {
				http.Error(w, `{"error":"forbidden","message":"other keys","local":true}`, http.StatusForbidden)
				return w.Result(), nil
			}
			w.Header().Set(headerRootSite, site)
			if first && test.first != http.StatusOK {
				http.Error(w, `{"error":"no_leader","message":"no leader"}`, test.first)
				return w.Result(), nil
			}
			served = r.URL.Host
			_, _ = io.WriteString(w, "[]")
			return w.Result(), nil
		})}})
		if _, _, err := c.Keys(t.Context(), "", ""); served != test.want || (err == nil) != (test.want != "") {
			t.Errorf("%s: served by %q, want %q: %v", name, served, test.want, err)
		}
	}
}

// shopNodes plays the nodes of the site "shop", and "other:1", which serves no client. It maps their addresses to the addresses that they list.
type shopNodes map[string]string

func (n shopNodes) RoundTrip(r *http.Request) (*http.Response, error) {
	listed, up := n[r.URL.Host]
	if !up {
		return nil, errors.New("connection refused")
	}
	w := httptest.NewRecorder()
	w.Header().Set("X-Holdfast-Site-Nodes", "shop "+listed)
	if r.Header.Get(headerRootSite) == unknownRootSite || r.URL.Host == "other:1" {
		http.Error(w, `{"error":"forbidden","message":"other keys","local":true}`, http.StatusForbidden)
	} else {
		w.Header().Set(headerRootSite, "shop")
		w.Header().Set("X-Holdfast-Cluster", "c")
		w.Header().Set("X-Holdfast-History", "0")
		_, _ = io.WriteString(w, "[]")
	}
	return w.Result(), nil
}

func TestClient_LearnsItsSiteFromANeighborOfItsFirstAddress(t *testing.T) {
	for name, test := range map[string]struct {
		first, second, listed string
		served                bool
	}{
		"a neighbor":                    {"10.0.1.1:1", "10.0.1.2:1", "10.0.1.2:1 10.0.1.1:1", true},
		"another shop":                  {"10.0.1.1:1", "10.0.1.2:1", "10.0.1.2:1 10.0.1.3:1", false},
		"a forwarded port":              {"10.0.1.1:1", "10.0.1.9:1", "10.0.1.2:1 10.0.1.1:1", false},
		"an address that all shops use": {"192.168.0.1:1", "10.0.2.2:1", "10.0.2.2:1 192.168.0.1:1", false},
		"a name that all shops use":     {"edge:1", "other:1", "other:1 edge:1", false},
	} {
		c, _ := New(Config{Addresses: []string{test.first, test.second}, HTTP: &http.Client{Transport: shopNodes{test.second: test.listed}}})
		if _, _, err := c.Keys(t.Context(), "", ""); (err == nil) != test.served || (c.RootSite() != "") != test.served {
			t.Errorf("%s: got the site %q and %v", name, c.RootSite(), err)
		}
	}
}

func TestFollow_ReportsAnOutageIfOnlyAnotherSiteResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported error
		nodes := shopNodes{"own:1": "own:1", "other:1": "other:1"}
		var ownIsDown atomic.Bool
		respond := func(r *http.Request) (*http.Response, error) {
			if r.URL.Host == "own:1" && ownIsDown.Load() {
				return nil, errors.New("connection refused")
			}
			return nodes.RoundTrip(r)
		}
		c, _ := New(Config{
			Addresses: []string{"own:1", "other:1"}, HTTP: &http.Client{Transport: stream(respond)},
			OnHealth: func(h FollowerHealth) { reported = h.Err },
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_ = c.Follow(ctx, "k", func(*Listing) error { ownIsDown.Store(true); return nil })
		if reported == nil || errors.Is(reported, command.ErrForbidden) || !strings.Contains(reported.Error(), "own:1") {
			t.Errorf("got %v", reported)
		}
	})
}

func TestClient_WarnsIfItCouldNotStartWithoutItsFirstAddress(t *testing.T) {
	for _, test := range []struct{ others, rootSite, want string }{
		{"", "", ""}, {"10.0.1.2:1", "", ""}, {"edge-b:1", "", "shop"}, {"edge-b:1", "shop", ""},
	} {
		var warned string
		c, _ := New(Config{
			Addresses: strings.Fields("10.0.1.1:1 " + test.others), RootSite: test.rootSite, OnRootSiteNeeded: func(site string) { warned += site },
			HTTP: &http.Client{Transport: shopNodes{"10.0.1.1:1": "10.0.1.1:1 10.0.1.2:1"}},
		})
		for range 2 {
			if _, _, err := c.Keys(t.Context(), "", ""); err != nil || warned != test.want {
				t.Errorf("%+v: got %q and %v", test, warned, err)
			}
		}
	}
}
