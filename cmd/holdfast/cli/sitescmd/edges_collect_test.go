package sitescmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

func TestEdgesCollect_DeletesOnlyAFileThatItHasSaved(t *testing.T) {
	const data = "lost"
	for file, valid := range map[command.SetAsideFile]bool{{Name: "a", Size: 4}: true, {Name: "a", Size: 5}: false, {Name: "x/../a"}: false} {
		var deleted atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			deleted.CompareAndSwap(false, r.Method == http.MethodPut)
			from, _ := strconv.Atoi(r.URL.Query().Get("from"))
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(command.SetAsideFiles{Files: []command.SetAsideFile{file}, Data: []byte(data[from:min(from+3, len(data))])})
		}))
		t.Cleanup(server.Close)
		for _, remove := range []bool{false, true} {
			dir := t.TempDir()
			r := clitest.Run(t, "", "nodes", "collect", "till", dir, "--delete="+strconv.FormatBool(remove), "--http-addr", server.URL)
			got, _ := os.ReadFile(filepath.Join(dir, "till.a"))
			if (r.Status == 0) != valid || (string(got) == data) != valid || deleted.Load() != (valid && remove) {
				t.Errorf("%+v: saved %q, deleted %v: %+v", file, got, deleted.Load(), r)
			}
		}
	}
}

func TestEdgesCollect_KeepsADifferentFileAndReportsCorruption(t *testing.T) {
	for local, same := range map[string]bool{"lost": true, "mine": false} {
		var deleted atomic.Bool
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			deleted.CompareAndSwap(false, r.Method == http.MethodPut)
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(command.SetAsideFiles{Files: []command.SetAsideFile{{Name: "a.db", Size: 4}}, Data: []byte("lost")})
		}))
		t.Cleanup(server.Close)
		path := filepath.Join(t.TempDir(), "till.a.db")
		if err := os.WriteFile(path, []byte(local), 0o600); err != nil {
			t.Fatal(err)
		}
		r := clitest.Run(t, "", "nodes", "collect", "till", filepath.Dir(path), "--delete", "--http-addr", server.URL)
		got, _ := os.ReadFile(path)
		if string(got) != local || (r.Status == 0) != same || deleted.Load() != same || strings.Contains(r.Err, "incomplete") != same {
			t.Errorf("%q became %q, deleted %v: %+v", local, got, deleted.Load(), r)
		}
	}
}
