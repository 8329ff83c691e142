package deploy

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestComposeTarget_PrintsCommandsThatWork(t *testing.T) {
	if !*composeFlag {
		long.LeaveTo(t, "make compose-test")
	}
	d := harness.ComposedOf(t, "holdfast-mk", harness.ThreeSites, "../../docker-compose.yml")
	d.Env = append(d.Env, "COMPOSE_PROJECT_NAME="+d.Prefix)
	out := d.Must("make", "-C", "../..", "--assume-old", "image-context", "compose")
	run := func(label string) string {
		t.Helper()
		line := regexp.MustCompile(`(?m)^  ` + label + ` +(.+)$`).FindStringSubmatch(out)
		if line == nil {
			t.Fatalf("make compose has not said %q:\n%s", label, out)
		}
		return d.Must("sh", "-c", "cd ../.. && "+line[1])
	}
	staleness := regexp.MustCompile(`X-Holdfast-Staleness: (\d+)`)
	awaitRead := func(stale bool) {
		t.Helper()
		d.Wait(time.Minute, "east serves the key", func() bool {
			response := run("Read at east")
			ms := staleness.FindStringSubmatch(response)
			return strings.Contains(response, "hello") && ms != nil && stale == (len(ms[1]) > 3)
		})
	}
	run("Write at home")
	awaitRead(false)
	run("Cut east off")
	awaitRead(true)
	run("Heal the link")
	awaitRead(false)
	run("Stop")
	if left := d.Must("docker", "ps", "-aq", "--filter", "name="+d.Prefix); strings.TrimSpace(left) != "" {
		t.Errorf("these containers remain: %s", left)
	}
	d.Nodes = nil // they have no logs any more
}
