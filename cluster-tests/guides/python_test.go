package guides

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestPythonGuide runs the programs of the guide to Python against a cluster with TLS, ACLs and an edge.
func TestPythonGuide(t *testing.T) {
	long.Skip(t)
	python := pythonWithLibraries(t)
	const nodes, httpsOffset = 6, 100 // of holdfast dev --tls --edges 1
	first := freePortRange(t, httpsOffset+nodes)
	t.Parallel()
	addresses := map[string]string{}
	for i := range nodes {
		addresses[fmt.Sprint("127.0.0.1:", 8500+httpsOffset+i)] = fmt.Sprint("127.0.0.1:", first+httpsOffset+i)
	}
	prelude := fmt.Sprintf("export HOLDFAST_HTTP_PORT=%d HOLDFAST_RAFT_PORT=%d\npython3() { %q \"$@\"; }\n", first, first+nodes, python)
	followPage(t, pythonGuideAsShell(t), prelude, addresses, "bash", "awk")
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

// pythonFile matches a Python block whose first line names its file, and the blank line after it.
var pythonFile = regexp.MustCompile("(?ms)^```python\n# (\\w+\\.py)\n(.*?)^```\n\n")

// pythonGuideAsShell returns the path of a copy of the guide in which commands save the Python blocks,
// at the same line numbers. Before it cleans up, the copy also tests the failures that the guide omits.
func pythonGuideAsShell(t *testing.T) string {
	page, err := os.ReadFile("../../docs/use/python.md")
	if err != nil {
		t.Fatal(err)
	}
	failures, err := filepath.Abs("testdata/python_guide_failures.py")
	if err != nil {
		t.Fatal(err)
	}
	steps, cleanup, found := strings.Cut(string(page), "## Clean up\n")
	if !found {
		t.Fatal(`the guide has no section "Clean up"`)
	}
	steps = pythonFile.ReplaceAllString(steps, "```sh\ncat > $1 <<'EOF'\n${2}EOF\n```\n")
	steps += fmt.Sprintf("```sh\nPYTHONPATH=. python3 %q 2> failures.log || { cat failures.log; false; }\n```\n", failures)
	path := filepath.Join(t.TempDir(), "python.md")
	if err := os.WriteFile(path, []byte(steps+cleanup), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
