package deploy

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

var composeFlag = flag.Bool("compose", false, "run the tests of the Compose files (make compose-test)")

// TestCompose starts docker-compose.yml with the image named by HOLDFAST_IMAGE, disconnects the
// east site from the WAN, and reconnects it.
func TestCompose(t *testing.T) {
	if !*composeFlag {
		long.LeaveTo(t, "make compose-test")
	}
	d := harness.NewComposed(t)
	d.Up()
	t.Log("all five containers are healthy")

	n1, e1, w1 := d.Nodes[0], d.Nodes[3], d.Nodes[4]
	write := func(through *harness.Node, key, value string) uint64 {
		t.Helper()
		w := harness.Put(through, key, value, "")
		if !w.OK || w.Err != nil {
			t.Fatalf("write through %s: %+v", through, w)
		}
		return w.Revision
	}
	demand := func(n *harness.Node, key, query, value string) {
		t.Helper()
		a, err := harness.Read(n, key, query)
		if err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != value {
			t.Errorf("read of %s?%s at %s: %+v, %v; want %q", key, query, n, a, err, value)
		}
	}
	for i, n := range d.Nodes { // write through each node, read at every node
		revision := write(n, "from/"+n.Name, fmt.Sprint(i))
		for _, o := range d.Nodes {
			demand(o, "from/"+n.Name, fmt.Sprintf("min_index=%d", revision), fmt.Sprint(i))
		}
	}

	d.Must("docker", "network", "disconnect", d.Prefix+"-wan", d.Container(e1))
	d.Wait(30*time.Second, "e1 says that it is cut off", func() bool { s, ok := e1.Status(); return ok && s.Status == "cut-off" })
	t.Log("the east is off the WAN")
	for i := range 50 {
		write(n1, fmt.Sprintf("during/%02d", i), "home")
	}
	write(w1, "during/west", "west")
	demand(e1, "from/e1", "", "3")
	demand(w1, "during/49", "consistent", "home")
	if a, err := harness.Read(e1, "during/00", ""); err != nil || a.Status != http.StatusNotFound || !a.StalenessKnown || a.Staleness <= 0 {
		t.Errorf("e1, cut off, says of a key written since: %+v, %v; want 404 with its staleness", a, err)
	}
	// A write that e1 forwards over an old connection, before it notices that the connection is
	// dead, has an unknown outcome. Later writes are rejected outright.
	d.Wait(30*time.Second, "a write at e1 is refused with 500 No cluster leader", func() bool {
		w := harness.Put(e1, "during/east", "east", "")
		if w.OK {
			t.Fatalf("a write at e1 while it is cut off: %+v", w)
		}
		return w.Status == http.StatusInternalServerError && strings.Contains(w.Text, "No cluster leader")
	})
	if health := d.Must("docker", "inspect", "-f", "{{.State.Health.Status}}", d.Container(e1)); health != "healthy" {
		t.Errorf("e1 serves, cut off, and is called %s", health)
	}

	d.Must("docker", "network", "connect", d.Prefix+"-wan", d.Container(e1))
	s := d.WaitInSync(60 * time.Second)
	demand(e1, "during/west", "", "west")
	t.Logf("the east is back: all at revision %d, lineage %s", s.Applied, s.Lineage)
}

// The image must be compiled with the Go release that go.mod names. The prebuilt stage must come
// before the compiler's stage, so that building it does not pull the Go image.
func TestDockerfile_UsesGoVersionOfGoMod(t *testing.T) {
	dockerfile, err := os.ReadFile("../../Dockerfile")
	if err != nil {
		t.Fatal(err)
	}
	gomod, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	wanted := regexp.MustCompile(`(?m)^go (\d+\.\d+)\S*$`).FindSubmatch(gomod)
	given := regexp.MustCompile(`(?m)^ARG GO_VERSION=(\S+)$`).FindSubmatch(dockerfile)
	if wanted == nil || given == nil || string(wanted[1]) != string(given[1]) {
		t.Errorf("go.mod asks for %q, Dockerfile compiles with %q", wanted, given)
	}
	text := string(dockerfile)
	if prebuilt, compiler := strings.Index(text, "AS prebuilt"), strings.Index(text, "FROM golang"); prebuilt < 0 || compiler < prebuilt {
		t.Error("stage prebuilt must stand before the compiler's")
	}
}
