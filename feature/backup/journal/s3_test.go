package journal_test

import (
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

func TestWriter_DetectsRejectedAndDiscardedS3Writes(t *testing.T) {
	long.Skip(t)
	objects := s3mem.New()
	must(0, objects.CreateBucket("backups"))
	var answer atomic.Int32 // if nonzero, the status returned for writes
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

	s := newFixture(t, "cafe0001")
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
	s.requireComplete(bucket, 1)
	must(0, s.open(bucket).HoldErr)
	if _, err := bucket.Get(t.Context(), "none"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing object: %v", err)
	}
}

func TestLocate_RejectsSecretsWithoutEchoingThem(t *testing.T) {
	for _, place := range []string{"s3://id:hunter2@bucket/a", "s3://bucket/a?secret=hunter2", "s3://bucket?endpoint=https://id:hunter2@host", "ftp://id:hunter2@host", "s3://"} {
		if _, err := journal.Locate(place); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: %v", place, err)
		}
	}
}

// serveBucket returns the location of a bucket whose requests go to intercept first, which returns true if it has responded.
func serveBucket(t *testing.T, intercept func(w http.ResponseWriter, r *http.Request, s3 http.Handler) bool) string {
	objects := s3mem.New()
	must(0, objects.CreateBucket("backups"))
	s3 := gofakes3.New(objects).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r, s3) {
			s3.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return "s3://backups/j?region=here&endpoint=" + server.URL
}

func TestBucket_RetriesAndResumesADownload(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	var requests, resumed atomic.Int32
	bucket := must(journal.Locate(serveBucket(t, func(w http.ResponseWriter, r *http.Request, s3 http.Handler) bool {
		if r.Method != http.MethodGet || !strings.HasSuffix(r.URL.Path, ".base") {
			return false
		}
		switch n := requests.Add(1); {
		case n == 1:
			whole := httptest.NewRecorder()
			s3.ServeHTTP(whole, r)
			maps.Copy(w.Header(), whole.Header())
			_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2])
		case n <= 5: // more failures than the S3 client retries by itself
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			if r.Header.Get("Range") != "" {
				resumed.Add(1)
			}
			return false
		}
		return true
	})))
	must(journal.Compose(t.Context(), bucket, nil, func(yield func(command.Change, error) bool) {
		yield(command.Change{Record: command.Record{Key: "a"}, Wall: time.Now()}, nil)
	}, func() (snapfile.Info, error) { return snapfile.Info{}, nil }))
	r := must(journal.Open(t.Context(), bucket, nil))
	defer r.Close()
	if info, err := r.WriteSnapshot(t.Context(), io.Discard, must(r.Newest()), nil, nil, disk.Scratch{}); err != nil || info.Keys != 1 || resumed.Load() != 1 {
		t.Errorf("%d keys, %v, with %d resumed downloads", info.Keys, err, resumed.Load())
	}
}

func TestBucket_ExplainsWhyARequestWasAnonymous(t *testing.T) {
	location := serveBucket(t, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) bool {
		w.WriteHeader(http.StatusForbidden)
		return true
	})
	home := t.TempDir()
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_CONFIG_FILE", home+"/config")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", home+"/credentials")
	explains := func(want string) {
		t.Helper()
		if _, err := must(journal.Locate(location)).List(t.Context()); !errors.Is(err, fs.ErrPermission) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	explains("no AWS credentials file")
	must(0, os.WriteFile(home+"/credentials", []byte("[default]\nrole_arn = arn:aws:iam::1:role/backup\n"), 0o600))
	explains("role_arn is not supported")
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	explains("only one of")
}

func TestDir_SharesFilesOnlyWithTheGroupOfASetgidDirectory(t *testing.T) {
	for mode, want := range map[fs.FileMode]fs.FileMode{0o700: 0o600, 0o775: 0o600, fs.ModeSetgid | 0o770: 0o660} {
		dir := t.TempDir()
		must(0, os.Chmod(dir, mode))
		must(0, journal.Dir(dir).Put(t.Context(), "file", io.NewSectionReader(strings.NewReader("x"), 0, 1)))
		if got := must(os.Stat(dir + "/file")).Mode().Perm(); got != want {
			t.Errorf("in a directory with mode %v a file has %v, want %v", mode, got, want)
		}
	}
}
