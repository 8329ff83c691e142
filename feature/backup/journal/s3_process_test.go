package journal

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"
)

const printKey = `echo '{"AccessKeyId": "id", "SecretAccessKey": "s"}'`

// bucketWithProcess returns an empty bucket whose default profile runs the shell script in the file get-key.
func bucketWithProcess(t *testing.T, query, script string) Store {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") == "" {
			t.Error("a request was sent without credentials")
		}
		http.NotFound(w, r)
	}))
	t.Cleanup(server.Close)
	t.Chdir(t.TempDir())
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}
	t.Setenv("AWS_CONFIG_FILE", "config")
	t.Setenv("AWS_SHARED_CREDENTIALS_FILE", "absent")
	store, err := Locate("s3://backups/j?endpoint=" + server.URL + query)
	if err := cmp.Or(
		err,
		syscall.Mkfifo("child", 0o600),
		os.WriteFile("get-key", []byte(script), 0o600),
		os.WriteFile("config", []byte("[default]\nsso_registration_scopes = x\ncredential_process = sh get-key\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	return store
}

func TestCredentialProcess_IsKilledAfterItsTimeoutAndRunsAgain(t *testing.T) {
	defer func() { processTimeout = time.Minute }()
	for _, query := range []string{"&region=here", "&region=here&profile=default"} {
		store := bucketWithProcess(t, query, "exec sleep 600")
		processTimeout = 50 * time.Millisecond
		if _, err := store.Get(t.Context(), "file"); !errors.Is(err, errKilled) || !strings.Contains(err.Error(), "credential_process sh") {
			t.Errorf("%s: %v", query, err)
		}
		processTimeout = time.Minute
		if err := os.WriteFile("get-key", []byte(printKey), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := store.Get(t.Context(), "file"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s, second run: %v", query, err)
		}
	}
}

func TestCredentialProcess_EndsWithItsChildrenWhenTheOperationIsCancelled(t *testing.T) {
	if isInForeground() {
		t.Skip("the process shares the terminal's process group")
	}
	for name, operation := range map[string]func(context.Context, Store){
		"get":    func(ctx context.Context, s Store) { _, _ = s.Get(ctx, "file") },
		"put":    func(ctx context.Context, s Store) { _ = putBytes(ctx, s, "file", nil) },
		"list":   func(ctx context.Context, s Store) { _, _ = s.List(ctx) },
		"delete": func(ctx context.Context, s Store) { _ = s.Delete(ctx, "file") },
	} {
		t.Run(name, func(t *testing.T) {
			store := bucketWithProcess(t, "&region=here", "sleep 600 >child & wait")
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			returned := make(chan struct{})
			go func() {
				defer close(returned)
				operation(ctx, store)
			}()
			child, err := os.Open("child") // blocks until the child runs
			if err != nil {
				t.Fatal(err)
			}
			defer child.Close()
			if err := explainHang(store, errHung); !errors.Is(err, errHung) || !strings.Contains(err.Error(), "credential_process sh") {
				t.Errorf("the hang is reported as: %v", err)
			}
			cancel()
			_ = child.SetReadDeadline(time.Now().Add(processTimeout / 2))
			if _, err := io.ReadAll(child); err != nil {
				t.Errorf("the child still runs: %v", err)
			}
			<-returned
			if err := explainHang(store, errHung); err != errHung {
				t.Errorf("after the operation: %v", err)
			}
		})
	}
}

func TestCredentialProcess_MayLeaveADaemon(t *testing.T) {
	store := bucketWithProcess(t, "&region=here", "(echo alive >child) & "+printKey)
	if _, err := store.Get(t.Context(), "file"); !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	if said, err := os.ReadFile("child"); string(said) != "alive\n" {
		t.Errorf("the daemon said %q, %v", said, err)
	}
}
