package upgrade

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

// Each sample holds a data directory that a voter of an earlier release has written, and answers.json, with the bodies and
// indexes that the voter returned for some requests. The samples named after a commit are from recordSample.
func TestUpgrade_OpensTheDataOfEachRelease(t *testing.T) {
	t.Parallel()
	if *record != "" {
		recordSample(t)
	}
	samples, _ := filepath.Glob("../testdata/*.tar.gz")
	if last := sampleOf(releases.Last().Commit); !slices.Contains(samples, last) {
		t.Errorf("%s is missing; run this test with -record COMMIT", last)
	}
	for _, sample := range samples {
		t.Run(filepath.Base(sample), func(t *testing.T) { checkStoredData(t, sample) })
	}
}

// The samples were written by the release that introduced site labels. The snapshot file has format 3,
// and the journal has segments of formats 1 and 2.
func TestUpgrade_RestoredSamplesKeepTheirSiteLabels(t *testing.T) {
	t.Parallel()
	for _, sample := range []string{"format-3.snap", "journal-with-labels"} {
		t.Run(sample, func(t *testing.T) {
			c := harness.NewCluster(t, harness.Voters[:1])
			n := c.Nodes[0]
			c.Expect(n, true, "restored", "restore", "--from", "../testdata/"+sample, "--data-dir", n.Data, "--node", n.Name, "--site", n.Site,
				"--allow", "overwrite") // the source had a journal, which may have later writes
			c.Start(n)
			c.WaitReady(n)
			c.Expect(n, true, "blue", "kv", "get", "app/colour")
			for _, path := range []string{"/v1/site-labels", "/v1/site-policies"} {
				if _, body, _, err := harness.Call(t.Context(), n, http.MethodGet, path, nil); err != nil || !strings.Contains(string(body), "canary") {
					t.Errorf("%s: %s, %v", path, body, err)
				}
			}
		})
	}
}

func checkStoredData(t *testing.T, stored string) {
	c := harness.NewCluster(t, harness.Voters[:1])
	n := c.Nodes[0]
	if out, err := exec.Command("tar", "xzf", stored, "-C", c.Dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := os.Rename(filepath.Join(c.Dir, "data"), n.Data); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(c.Bin, "check", n.Data).CombinedOutput(); err != nil {
		t.Errorf("holdfast check: %v\n%s", err, out)
	}
	var answers map[string]answer
	b, err := os.ReadFile(filepath.Join(c.Dir, "answers.json"))
	if err == nil {
		err = json.Unmarshal(b, &answers)
	}
	if err != nil || len(answers) < 4 {
		t.Fatalf("%d answers, %v", len(answers), err)
	}
	c.Start(n)
	c.WaitReady(n)
	for path, was := range answers {
		status, body, header, err := harness.Call(t.Context(), n, http.MethodGet, path, nil)
		var now any
		if err == nil {
			err = json.Unmarshal(body, &now)
		}
		if err != nil || status != http.StatusOK {
			t.Errorf("%s: status %d, %v", path, status, err)
			continue
		}
		resetExpires(now, was.Body)
		if !reflect.DeepEqual(now, was.Body) || header.Get("X-Consul-Index") != was.Index {
			t.Errorf("%s: at index %s, want %s: %.2000s", path, header.Get("X-Consul-Index"), was.Index, body)
		}
	}
	if w := harness.Put(n, "after", "1", ""); !w.OK {
		t.Errorf("a write: %+v", w)
	}
}

// resetExpires gives each record in the list now the Expires of its counterpart in was, if its own is
// later. A TTL does not run while the cluster is stopped.
func resetExpires(now, was any) {
	current, _ := now.([]any)
	stored, _ := was.([]any)
	for i := range min(len(current), len(stored)) {
		a, _ := current[i].(map[string]any)
		b, _ := stored[i].(map[string]any)
		if later, ok := a["Expires"].(string); ok && later > fmt.Sprint(b["Expires"]) {
			a["Expires"] = b["Expires"]
		}
	}
}
