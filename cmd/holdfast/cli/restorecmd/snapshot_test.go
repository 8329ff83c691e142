package restorecmd

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestSnapshot_SaveInspectRestore(t *testing.T) {
	_, content := clitest.NewSnapshotFile(t)
	var asked, restored string
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut {
			b, _ := io.ReadAll(r.Body)
			restored = string(b)
			w.Header().Set("X-Consul-Index", "7")
			return
		}
		if r.Method == http.MethodGet && r.URL.Path == "/v1/snapshot" {
			asked = r.URL.RawQuery
		}
		_, _ = w.Write(content)
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	file := filepath.Join(t.TempDir(), "f.snap")
	if r := clitest.Run(t, "", "snapshot", "save", "--stale", file); r.Status != 0 || !strings.HasPrefix(r.Out, "saved 1 key and 0 sessions at index 1 to "+file) || asked != "stale=" {
		t.Errorf("%+v, asked %q", r, asked)
	}
	if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, content) {
		t.Errorf("%d bytes are saved of %d, %v", len(b), len(content), err)
	}
	r := clitest.Run(t, "", "snapshot", "inspect", "--json", file)
	var report snapshotReport
	if err := json.Unmarshal([]byte(r.Out), &report); err != nil || r.Status != 0 || report.Keys != 1 || report.Revision != 1 || report.Cluster != "c1" || report.Meta.Index != 1 {
		t.Errorf("%+v, %v", r, err)
	}
	if r := clitest.Run(t, "", "snapshot", "inspect", file); r.Status != 0 || !strings.Contains(r.Out, "Keys        1 (2 B)") {
		t.Errorf("%+v", r)
	}
	if r := clitest.Run(t, "", "snapshot", "restore", file, "--yes"); r.Status != 0 || !strings.HasPrefix(r.Out, "restored 1 key from index 1; the cluster is now at index 7") || restored != string(content) {
		t.Errorf("%+v, %d bytes were sent", r, len(restored))
	}
}

func TestSnapshot_TruncatedFileIsNeitherSavedNorSent(t *testing.T) {
	file, content := clitest.NewSnapshotFile(t)
	asked := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		_, _ = w.Write(content[:len(content)-20])
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", s.URL)
	clitest.Run(t, "", "snapshot", "save", file).WantError(t, "snapshot file cannot be restored")
	if b, err := os.ReadFile(file); err != nil || !bytes.Equal(b, content) {
		t.Errorf("a failed save left %d bytes, %v", len(b), err)
	}
	if left, err := os.ReadDir(filepath.Dir(file)); err != nil || len(left) != 1 {
		t.Errorf("files are left: %v, %v", left, err)
	}
	bad := filepath.Join(t.TempDir(), "bad.snap")
	if err := os.WriteFile(bad, content[:100], 0o600); err != nil {
		t.Fatal(err)
	}
	asked = 0
	clitest.Run(t, "", "snapshot", "restore", bad).WantError(t, bad+" is truncated", "use another copy")
	if asked != 0 {
		t.Error("a damaged archive was sent")
	}
	for status, args := range map[int][]string{1: {bad}, 2: {filepath.Join(t.TempDir(), "none")}} {
		if r := clitest.Run(t, "", append([]string{"snapshot", "inspect"}, args...)...); r.Status != status || r.Out != "" {
			t.Errorf("inspect %s: %+v", args, r)
		}
	}
	if r := clitest.Run(t, "", "snapshot", "inspect"); r.Status != 2 {
		t.Errorf("%+v", r)
	}
}

func TestSnapshotInspect_CountsACLRecordsSeparately(t *testing.T) {
	file, _ := clitest.NewSnapshotFile(t, "acl/token/a", "acl/token/b", "acl/token/c", "acl/policy/a", "acl/policy/b", "acl/role/a", "acl/use/a", "sites/policy/east")
	if r := clitest.Run(t, "", "snapshot", "inspect", file); !strings.HasSuffix(r.Out, "Tokens      3\nPolicies    2\nRoles       1\nSettings    1\n") {
		t.Errorf("%+v", r)
	}
	var got struct{ Settings, Tokens, Policies int }
	r := clitest.Run(t, "", "snapshot", "inspect", "--json", file)
	if err := json.Unmarshal([]byte(r.Out), &got); err != nil || got.Settings != 8 || got.Tokens != 3 || got.Policies != 2 {
		t.Errorf("%+v, %v", r, err)
	}
}

func TestSnapshotProgress_CountsOnlyBytes(t *testing.T) {
	if got := snapshotProgress(3<<20, 2*time.Second); got != "3.0 MiB  1.5 MiB/s" {
		t.Error(got)
	}
}
