package ui

import (
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// visit is what a member of a team does on the page. It reports what was wrong.
const visit = `
(async () => {
  const wrong = [];
  const check = (ok, what) => { if (!ok) wrong.push(what); };
  const open = (view) => { history.replaceState(null, "", view); return show(); };
  const enter = (token) => { $("token").value = token; $("token-form").requestSubmit(); return show(); };
  try {
    await open("#/keys/");
    check(!$("token-form").hidden, "no field for a token beside an empty list");
    await enter("team");
    await open("#/sites");
    check($("sites").textContent.includes("east"), "no sites");
    await open("#/key/k0000");
    await showMore();
    check($("keys").children.length === 600 && $("more").hidden, "not all keys");
    $("reason").value = "Köln 日本";
    await saveKey();
    await enter("");
    check($("value").value === "" && $("keys").children.length === 0, "the token's data outlasts it");
  } catch (error) {
    wrong.push(error.message);
  }
  fetch("/report", { method: "POST", body: wrong.join("; ") });
})();`

// teamsNode answers as a node does that has 600 keys for the token "team".
func teamsNode(w http.ResponseWriter, r *http.Request) {
	known, q := r.Header.Get("X-Consul-Token") == "team", r.URL.Query()
	w.Header().Set("X-Consul-Index", "1")
	switch path := r.URL.Path; {
	case path == "/v1/acl/token/self":
		fmt.Fprint(w, `{"Description": "somebody"}`)
	case q.Has("keys"):
		limit, _ := strconv.Atoi(q.Get("limit")) // who asks for all gets none
		keys := []string{}
		for i := 0; known && i < 600; i++ {
			if key := fmt.Sprintf("k%04d", i); len(keys) == limit {
				w.Header().Set("X-Holdfast-More", "true")
			} else if key > q.Get("after") {
				keys = append(keys, key)
			}
		}
		_ = json.NewEncoder(w).Encode(keys)
	case !known || path == "/v1/replica/status":
		http.Error(w, "Permission denied", http.StatusForbidden)
	case path == "/v1/sites":
		fmt.Fprint(w, `[{"Name": "east", "Servers": []}]`)
	case r.Method == http.MethodPut && r.Header.Get("X-Holdfast-Reason") != "Köln 日本":
		http.Error(w, "the reason is lost", http.StatusBadRequest)
	case r.Method == http.MethodPut:
		fmt.Fprint(w, "true")
	default:
		fmt.Fprint(w, `[{"Key":"k0000","Value":"eA==","Flags":0,"LockIndex":0,"CreateIndex":1,"ModifyIndex":1}]`)
	}
}

func TestThePageWithATeamsToken(t *testing.T) {
	browser, err := exec.LookPath("chromium")
	if err != nil {
		t.Skip("chromium is not installed")
	}
	report := make(chan []byte, 1)
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServerFS(Files))
	mux.HandleFunc("/v1/", teamsNode)
	mux.HandleFunc("/app.js", func(w http.ResponseWriter, _ *http.Request) {
		script, _ := fs.ReadFile(Files, "app.js")
		fmt.Fprint(w, string(script), visit)
	})
	mux.HandleFunc("/report", func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		report <- b
	})
	server := httptest.NewServer(mux)
	defer server.Close()

	dir, err := os.MkdirTemp("", "chromium") // not t.TempDir: the browser's children write until they are gone
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cmd := exec.Command(browser, "--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--user-data-dir="+dir, server.URL)
	cmd.Env = append(os.Environ(), "TMPDIR="+dir)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait()
	}()
	select {
	case wrong := <-report:
		if len(wrong) > 0 {
			t.Errorf("%s", wrong)
		}
	case <-time.After(2 * time.Minute):
		t.Fatal("the page has not reported")
	}
}
