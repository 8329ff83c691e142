package journal_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/feature/backup/journal"
)

func TestBucket_IsFoundInAnotherRegionThanTheHosts(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	for name, redirect := range map[string]func(http.ResponseWriter){
		"by the endpoint": func(w http.ResponseWriter) {
			w.Header().Set("X-Amz-Bucket-Region", "eu-west-1")
			w.WriteHeader(http.StatusMovedPermanently)
		},
		"by the signature": func(w http.ResponseWriter) {
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>")
		},
	} {
		var misdirected atomic.Int32
		location := strings.Replace(serveBucket(t, func(w http.ResponseWriter, r *http.Request, _ http.Handler) bool {
			switch {
			case r.URL.Query().Has("location"): // the policy lacks s3:GetBucketLocation
				w.WriteHeader(http.StatusForbidden)
			case !strings.Contains(r.Header.Get("Authorization"), "/eu-west-1/"):
				misdirected.Add(1)
				redirect(w)
			default:
				return false
			}
			return true
		}), "region=here&", "", 1)

		for region, want := range map[string]int32{"eu-west-1": 0, "us-east-2": 3} {
			t.Setenv("AWS_REGION", region)
			misdirected.Store(0)
			writer, lister, reader := must(journal.Locate(location)), must(journal.Locate(location)), must(journal.Locate(location))
			for range 2 {
				must(0, writer.Put(t.Context(), "a", io.NewSectionReader(strings.NewReader(region), 0, int64(len(region)))))
				objects, body := must(lister.List(t.Context())), must(reader.Get(t.Context(), "a"))
				if got := string(must(io.ReadAll(body))); len(objects) != 1 || got != region {
					t.Errorf("rejected %s, from %s: the bucket has %v, and the object is %q", name, region, objects, got)
				}
				must(0, body.Close())
			}
			if got := misdirected.Load(); got != want {
				t.Errorf("rejected %s, from %s: %d requests went to the wrong region, want %d", name, region, got, want)
			}
		}
	}
}
