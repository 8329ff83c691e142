package otlp

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// exportOne sends a span, and returns what the exporter has logged.
func exportOne(t *testing.T, c Config) string {
	t.Helper()
	var log strings.Builder
	c.Ratio = 1
	provider, err := NewProvider(c, "n1", "home", "1", hclog.New(&hclog.LoggerOptions{Output: &log}))
	if err != nil {
		t.Fatal(err)
	}
	_, span := provider.Tracer("test").Start(t.Context(), "commit")
	span.End()
	if err := provider.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	return log.String()
}

func TestExporter_LogsRedirectWithoutFollowingIt(t *testing.T) {
	login := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("another server got the key %q", r.Header.Get("Api-Key"))
	}))
	defer login.Close()
	collector := httptest.NewServer(http.RedirectHandler(login.URL, http.StatusFound))
	defer collector.Close()
	if log := exportOne(t, Config{Endpoint: collector.URL, Headers: "api-key=private"}); !strings.Contains(log, "spans are dropped") {
		t.Errorf("log: %q", log)
	}
}

func TestExporter_KeepsCredentialsOutOfTheLog(t *testing.T) {
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer collector.Close()
	log := exportOne(t, Config{Endpoint: "http://private@" + collector.Listener.Addr().String() + "?key=private"})
	if !strings.Contains(log, "spans are dropped") || strings.Contains(log, "private") {
		t.Errorf("log: %q", log)
	}
}

func TestExporter_LogsRejectedSpans(t *testing.T) {
	for body, rejected := range map[string]bool{
		`{"partialSuccess": {"rejectedSpans": "1", "errorMessage": "over quota"}}`: true,
		`{"partialSuccess": {"rejectedSpans": 1, "errorMessage": "over quota"}}`:   true,
		`{"partialSuccess": {"rejectedSpans": "0"}}`:                               false,
		`{"partialSuccess": {}}`: false,
		``:                       false,
	} {
		collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, body) }))
		log := exportOne(t, Config{Endpoint: collector.URL})
		collector.Close()
		if (rejected && !(strings.Contains(log, "rejected 1 of 1 spans") && strings.Contains(log, "over quota"))) || (!rejected && log != "") {
			t.Errorf("response %s: log: %q", body, log)
		}
	}
}

func TestExporter_RetriesOnlyTemporaryErrors(t *testing.T) {
	for _, c := range []struct {
		status, failures int
		retryAfter       string
		requests         int
		dropped          bool
	}{
		{http.StatusTooManyRequests, 2, "0", 3, false},
		{http.StatusServiceUnavailable, 1, "", 2, false},
		{http.StatusServiceUnavailable, 99, "0", 5, true},
		{http.StatusTooManyRequests, 1, "3600", 1, true},
		{http.StatusBadRequest, 1, "0", 1, true},
	} {
		var requests atomic.Int32
		collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			if int(requests.Add(1)) <= c.failures {
				w.Header().Set("Retry-After", c.retryAfter)
				w.WriteHeader(c.status)
			}
		}))
		log := exportOne(t, Config{Endpoint: collector.URL})
		collector.Close()
		if int(requests.Load()) != c.requests || strings.Contains(log, "spans are dropped") != c.dropped {
			t.Errorf("%+v: %d requests, log: %q", c, requests.Load(), log)
		}
	}
}

func TestExporter_FindsTracesPath(t *testing.T) {
	for _, c := range []struct{ endpoint, served, requests string }{
		{"", "/v1/traces", "/v1/traces"},
		{"/otlp", "/otlp/v1/traces", "/otlp/v1/traces"},
		{"/otlp/", "/otlp/v1/traces", "/otlp/v1/traces"},
		{"/otlp/v1/traces", "/other", "/otlp/v1/traces"},
	} {
		var paths []string
		collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			paths = append(paths, r.URL.Path)
			if r.URL.Path != c.served {
				http.NotFound(w, r)
			}
		}))
		log := exportOne(t, Config{Endpoint: collector.URL + c.endpoint})
		collector.Close()
		if got := strings.Join(paths, " "); got != c.requests || (log == "") != strings.HasSuffix(got, c.served) {
			t.Errorf("%+v: requests %q, log: %q", c, got, log)
		}
	}
}
