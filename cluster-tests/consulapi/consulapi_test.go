// Package consulapi runs the tests of Consul's Go client, unmodified and from the module cache,
// against Holdfast. Each test gets a new cluster of three voters, and talks to a follower.
package consulapi

import (
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var upstream = flag.Bool("upstream", false, "download and run the tests of Consul's package api")

const (
	upstreamPackage = "github.com/hashicorp/consul/api"
	modfile         = "-modfile=upstream.mod"
)

// topics selects the upstream tests: all tests in the files whose names begin with a topic.
var topics = []string{"kv", "txn", "session", "lock", "semaphore"}

// exception is an upstream test that must fail. The position keeps it from failing for another reason.
type exception struct{ failsAt, reason string }

// exceptions is also listed in docs/reference/compatibility.md.
var exceptions = map[string]exception{
	"TestAPI_ClientTxn":            {"txn_test.go:105", "it registers a node, a service and checks in the catalog"},
	"TestAPI_ClientTxnWrite":       {"txn_test.go:513", "its transaction writes a node, a service and a check to the catalog"},
	"TestAPI_SessionNodeChecks":    {"session_test.go:541", "it registers a health check of a node"},
	"TestAPI_SessionServiceChecks": {"session_test.go:623", "it registers a health check of a service"},
}

// nodePrefix is what Consul's test helper puts before TEST_NODE_ID to form the name of its node.
// Tests expect that name in their sessions.
const nodePrefix = "node-"

func TestConsulAPI(t *testing.T) {
	if !*upstream {
		long.LeaveTo(t, "make consul-test")
	}
	bin := t.TempDir()
	goCommand(t, "build", "-o", bin, "./consul")
	goCommand(t, "test", modfile, "-vet=off", "-c", "-o", filepath.Join(bin, "api.test"), upstreamPackage)
	source := goCommand(t, "list", modfile, "-f", "{{.Dir}}", upstreamPackage)

	names := selectTests(t, source)
	t.Logf("%d tests, of which %d are exceptions", len(names), len(exceptions))
	for name := range exceptions {
		if !slices.Contains(names, name) {
			t.Errorf("the exception %s is not among the selected tests", name)
		}
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			output, err := runUpstream(t, bin, source, name)
			// A test binary also exits with 0 if it skips the test, or does not contain it.
			passed := err == nil && strings.Contains(output, "--- PASS: "+name+" ") && !strings.Contains(output, "--- SKIP: ")
			switch e, excepted := exceptions[name]; {
			case !excepted && !passed:
				t.Errorf("the test did not pass (%v):\n%s", err, output)
			case excepted && passed:
				t.Error("the test passes: remove it from the exceptions, here and in docs/reference/compatibility.md")
			case excepted && !strings.Contains(output, " "+e.failsAt+":"):
				t.Errorf("the test should fail at %s, because %s, but its output is:\n%s", e.failsAt, e.reason, output)
			case excepted:
				t.Logf("the test fails as expected, because %s", e.reason)
			}
		})
	}
}

// runUpstream runs one upstream test against a follower of a new cluster, and returns its output.
func runUpstream(t *testing.T, bin, source, name string) (string, error) {
	voters := slices.Clone(harness.Voters)
	for i := range voters {
		voters[i].Name = nodePrefix + voters[i].Name
	}
	c := harness.StartCluster(t, voters)
	follower := c.Others(c.WaitLeader())[0]

	var output strings.Builder
	cmd := exec.Command(filepath.Join(bin, "api.test"), "-test.v", "-test.timeout=2m", "-test.run=^"+name+"$")
	cmd.Dir, cmd.Stdout, cmd.Stderr = source, &output, &output
	// Nothing is inherited, so neither a real consul nor the user's CONSUL_ variables take part.
	cmd.Env = []string{
		"PATH=" + bin,
		"TMPDIR=" + t.TempDir(),
		"TEST_NODE_ID=" + strings.TrimPrefix(follower.Name, nodePrefix),
		"CONSULAPI_NODE=" + follower.HTTP,
	}
	cmd.SysProcAttr = harness.DieWithParent()
	c.Must(harness.Spawn(cmd.Start))
	err := cmd.Wait()
	return output.String(), err
}

// selectTests returns the names of the tests of all topics. It fails if a topic has none.
func selectTests(t *testing.T, source string) (names []string) {
	t.Helper()
	for _, topic := range topics {
		before := len(names)
		files, err := filepath.Glob(filepath.Join(source, topic+"*_test.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			for _, decl := range parsed.Decls {
				if f, ok := decl.(*ast.FuncDecl); ok && f.Recv == nil && strings.HasPrefix(f.Name.Name, "Test") {
					names = append(names, f.Name.Name)
				}
			}
		}
		if len(names) == before {
			t.Fatalf("there are no tests in %s/%s*_test.go", source, topic)
		}
	}
	return names
}

// goCommand runs the go command, and returns its standard output.
func goCommand(t *testing.T, args ...string) string {
	t.Helper()
	var stderr strings.Builder
	cmd := exec.Command("go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out))
}
