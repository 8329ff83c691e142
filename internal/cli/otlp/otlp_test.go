package otlp

import (
	"net/http"
	"net/http/httptest"
	"strings"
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
