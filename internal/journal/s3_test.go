package journal_test

import (
	"errors"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/holdfast-db/holdfast/internal/journal"
)

func TestAnObjectStoreThatRefusesOrOnlyPretends(t *testing.T) {
	objects := s3mem.New()
	must(0, objects.CreateBucket("backups"))
	var answer atomic.Int32 // to writes, in the place of the store's
	s3 := gofakes3.New(objects).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if status := answer.Load(); status != 0 && r.Method == http.MethodPut {
			w.WriteHeader(int(status))
			return
		}
		s3.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	bucket := must(journal.Locate("s3://backups/a/b/?region=here&endpoint=" + server.URL))

	s := newScene(t, "cafe0001")
	w, _ := s.start(journal.Config{Store: bucket, Interval: time.Millisecond})
	await := func(revision uint64, wantStuck bool) {
		t.Helper()
		for late := time.After(time.Minute); ; {
			ack, stuck := w.Status()
			if stuck == wantStuck && ack.Durable.Revision == revision {
				return
			}
			select {
			case <-time.After(5 * time.Millisecond):
			case <-late:
				t.Fatalf("%+v, want revision %d", ack, revision)
			}
		}
	}
	await(1, false)
	for _, status := range []int32{http.StatusForbidden, http.StatusOK} {
		before := s.Revision()
		answer.Store(status)
		s.write(3, 0)
		await(before, true)
		answer.Store(0)
		await(s.Revision(), false)
	}
	s.whole(bucket, 1)
	must(0, s.open(bucket).Unheld)
	if _, err := bucket.Get(t.Context(), "none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing object: %v", err)
	}
}

func TestAPlaceHoldsNoSecret(t *testing.T) {
	for _, place := range []string{"s3://id:hunter2@bucket/a", "s3://bucket/a?secret=hunter2", "s3://bucket?endpoint=https://id:hunter2@host", "ftp://id:hunter2@host", "s3://"} {
		if _, err := journal.Locate(place); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", place, err)
		}
	}
}
