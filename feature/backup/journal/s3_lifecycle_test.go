package journal

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestConfig_ReportsALifecycleRuleThatDeletesNeededFiles(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "0")
		w.Header().Set("Last-Modified", "Sun, 01 Mar 2026 14:00:00 GMT")
		if strings.HasSuffix(r.URL.Path, "/expiring") {
			w.Header().Set("X-Amz-Expiration", `expiry-date="Mon, 09 Mar 2026 00:00:00 GMT", rule-id="week"`)
		}
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	store, err := Locate("s3://backups/j?region=here&endpoint=" + server.URL)
	if err != nil {
		t.Fatal(err)
	}
	const day = 24 * time.Hour
	for _, tt := range []struct {
		file     string
		keep     time.Duration
		reported bool
	}{{"expiring", 0, true}, {"expiring", 7 * day, true}, {"expiring", 5 * day, false}, {"permanent", 0, false}} {
		if err := putBytes(t.Context(), store, tt.file, nil); err != nil {
			t.Fatal(err)
		}
		err := (&Config{Store: store, Keep: tt.keep, BaseEvery: day}).checkLifecycle()
		if (err != nil) != tt.reported || err != nil && !strings.Contains(err.Error(), "after 7.4 days") {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
