package guides

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestPythonGuide runs the program of the guide to python-consul against a cluster with TLS, ACLs and an edge.
func TestPythonGuide(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	python := pythonWithLibraries(t)
	const nodes, httpsOffset = 6, 100 // of holdfast dev --tls --edges 1
	first := freePortRange(t, httpsOffset+nodes)
	t.Parallel()
	addresses := map[string]string{"127.0.0.1:8400": fmt.Sprint("127.0.0.1:", first+httpsOffset-1)}
	for i := range nodes {
		addresses[fmt.Sprint("127.0.0.1:", 8500+httpsOffset+i)] = fmt.Sprint("127.0.0.1:", first+httpsOffset+i)
	}
	prelude := fmt.Sprintf("export HOLDFAST_HTTP_PORT=%d HOLDFAST_RAFT_PORT=%d\npython3() { %q \"$@\"; }\n", first, first+nodes, python)
	prelude += fmt.Sprintf("cp -R %q python && cd python\n", absolute(t, pythonExamples))
	followPage(t, pythonGuideWithFailures(t), prelude, addresses, "bash", "awk")
}

// pythonWithLibraries returns an interpreter that has the guide's libraries. The one in PATH may not
// see the system's packages.
func pythonWithLibraries(t *testing.T) string {
	for _, name := range []string{"/usr/bin/python3", "python3"} {
		if path, err := exec.Command(name, "-I", "-c", "import consul, requests, sys; print(sys.executable)").Output(); err == nil {
			return strings.TrimSpace(string(path))
		}
	}
	t.Skip("the guide needs python3-requests and python3-consul")
	return ""
}

// pythonExamples is the directory of the programs, and of the page that runs them.
const pythonExamples = "../../examples/python"

// pythonGuideWithFailures returns the path of a copy of that page, which also tests the failures that the page omits.
func pythonGuideWithFailures(t *testing.T) string {
	page, err := os.ReadFile(pythonExamples + "/README.md")
	if err != nil {
		t.Fatal(err)
	}
	steps, cleanup, found := strings.Cut(string(page), "## Clean up\n")
	if !found {
		t.Fatal(`the page has no section "Clean up"`)
	}
	steps += fmt.Sprintf("```sh\nPYTHONPATH=. python3 %q 2> failures.log || { cat failures.log; false; }\n```\n", absolute(t, "testdata/python_guide_failures.py"))
	path := filepath.Join(t.TempDir(), "python.md")
	if err := os.WriteFile(path, []byte(steps+cleanup+"```sh\ncd .. && rm -r python\n```\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func absolute(t *testing.T, path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}
