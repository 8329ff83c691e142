package deploy

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestComposeInit runs voters, a learner and an edge from unchanged directories of holdfast init, with
// the image's own user and health check.
func TestComposeInit(t *testing.T) {
	if !*composeFlag {
		long.LeaveTo(t, "make compose-test")
	}
	specs := []harness.Spec{{Name: "n1"}, {Name: "n2"}, {Name: "n3"}, {Name: "e1"}, {Name: "s1"}}
	d := harness.ComposedOf(t, "holdfast-ci", specs, "testdata/compose-init.yml")
	voters, remote := d.Nodes[:3], d.Nodes[3:]
	d.Compose("up", "--no-start")

	dir := t.TempDir()
	out := filepath.Join(dir, "cluster")
	cli := []string{
		"docker", "run", "--rm", "--network", d.Prefix + "_default", "--user", fmt.Sprint(os.Getuid()), "-v", dir + ":" + dir,
		"-e", "HOLDFAST_TOKEN", "-e", "HOLDFAST_CA_FILE", os.Getenv("HOLDFAST_IMAGE"),
	}
	holdfast := func(args ...string) string {
		t.Helper()
		return d.Must(slices.Concat(cli, args)...)
	}
	start := func(nodes ...*harness.Node) {
		t.Helper()
		for _, n := range nodes {
			// tar gives the files to the image's user, for which chown would need root.
			d.Must("sh", "-c", `tar -c --owner=65532 --group=65532 -C "$0" --transform "s,^$1,.," "$1" | docker cp - "$2:/etc/holdfast"`, out, n.Name, d.Container(n))
			d.Must("docker", "start", d.Container(n))
		}
	}

	holdfast("init", "--out", out, "--voter", "n1=n1", "--voter", "n2=n2:9501:9300", "--voter", "n3=n3")
	start(voters[0])
	d.Wait(time.Minute, "a voter without a quorum runs, and is not ready", func() bool {
		text, err := d.Run("docker", "exec", d.Container(voters[0]), "/bin/holdfast", "status", "--ready", "--json")
		exit, failed := errors.AsType[*exec.ExitError](err)
		return failed && exit.ExitCode() == 1 && strings.Contains(text, command.ErrNotReady.Code)
	})
	start(voters[1:]...)
	d.WaitHealthy(voters...)

	holdfast("init", "add", "--out", out, "--learner", "e1=e1", "--site", "east")
	holdfast("init", "add", "--out", out, "--edge", "s1=s1", "--site", "shop", "--prefix", "config/")
	start(remote...)
	d.WaitHealthy(remote...)

	cli = append([]string{"sh", "-c", `. "$0/admin.env" && exec "$@"`, out}, cli...)
	holdfast("kv", "put", "--http-addr", "https://n1:8501", "config/greeting", "hello")

	// Only the named volumes outlive the containers.
	d.Compose("down")
	d.Up()
	for _, address := range []string{"https://n2:9501", "https://e1:8501"} {
		d.Wait(time.Minute, address+" has the key", func() bool {
			value, err := d.Run(slices.Concat(cli, []string{"kv", "get", "--http-addr", address, "config/greeting"})...)
			return err == nil && value == "hello"
		})
	}
}
