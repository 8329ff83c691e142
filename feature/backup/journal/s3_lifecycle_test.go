package journal

import (
	"io"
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
		err := (&Config{Store: store, Keep: tt.keep, BaseEvery: day}).checkLifecycle(t.Context())
		if (err != nil) != tt.reported || (err != nil && !strings.Contains(err.Error(), "after 7.4 days")) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

// With versioning, Ceph announces the expiry of noncurrent versions for current objects, and omits their own.
func TestConfig_PrefersLifecycleRulesToTheAnnouncedExpiry(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	rule := func(parts string) string { return "<Rule><Status>Enabled</Status>" + parts + "</Rule>" }
	const week = "<Expiration><Days>7</Days></Expiration>"
	recommended := rule("<Filter/><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>" +
		"<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>")
	for rules, reported := range map[string]bool{
		recommended:              false,
		recommended + rule(week): true,
		recommended + rule("<Expiration><Days>31</Days></Expiration>"):                      false,
		recommended + rule("<Filter><Prefix>logs/</Prefix></Filter>"+week):                  false,
		recommended + rule("<Filter><Tag><Key>a</Key><Value>b</Value></Tag></Filter>"+week): false,
		recommended + "<Rule><Status>Disabled</Status>" + week + "</Rule>":                  false,
		rule("<Prefix>j/</Prefix>" + week):                                                  true,
		rule("<Expiration><Date>2026-03-05T00:00:00Z</Date></Expiration>"):                  true,
		"forbidden Noncurrent": true,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Last-Modified", "Sun, 01 Mar 2026 14:00:00 GMT")
			w.Header().Set("X-Amz-Version-Id", "v1")
			switch asked := r.URL.Query().Has("lifecycle"); {
			case asked && strings.HasPrefix(rules, "forbidden"):
				w.WriteHeader(http.StatusForbidden)
			case asked:
				_, _ = io.WriteString(w, "<LifecycleConfiguration>"+rules+"</LifecycleConfiguration>")
			case strings.Contains(rules, "Noncurrent"):
				w.Header().Set("X-Amz-Expiration", `expiry-date="Mon, 09 Mar 2026 00:00:00 GMT", rule-id="noncurrent"`)
				fallthrough
			default:
				w.Header().Set("Content-Length", "0")
			}
		}))
		defer server.Close()
		store, err := Locate("s3://backups/j?region=here&endpoint=" + server.URL)
		if err == nil {
			err = putBytes(t.Context(), store, "file", nil)
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := (&Config{Store: store, Keep: 30 * 24 * time.Hour, BaseEvery: 24 * time.Hour}).checkLifecycle(t.Context()); (err != nil) != reported {
			t.Errorf("%s: %v", rules, err)
		}
	}
}
