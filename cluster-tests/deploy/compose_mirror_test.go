package deploy

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestComposeMirror follows the instructions at the top of docker-compose.mirror.yml.
func TestComposeMirror(t *testing.T) {
	if !*composeFlag {
		long.LeaveTo(t, "make compose-test")
	}
	d := harness.ComposedOf(t, "holdfast-cm", []harness.Spec{{Name: "home"}, {Name: "east"}}, "../../docker-compose.mirror.yml")
	d.Up()
	home, east := d.Nodes[0], d.Nodes[1]
	answers := func(n *harness.Node, method, path, body, want string) {
		t.Helper()
		d.Wait(2*time.Minute, n.Name+" answers "+path+" with "+want, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			defer cancel()
			_, got, _, err := harness.Call(ctx, n, method, path, []byte(body))
			return err == nil && strings.Contains(string(got), want)
		})
	}
	answers(east, http.MethodGet, "/v1/jobs/to-home", "", `"following"`)
	answers(east, http.MethodGet, "/v1/jobs/from-home", "", `"following"`)
	answers(east, http.MethodPut, "/v1/kv/price", "forwarded", "true")
	answers(home, http.MethodGet, "/v1/kv/price?raw", "", "forwarded")
	answers(home, http.MethodPut, "/v1/kv/east/stock", "0", "read-only mirror")

	d.Must("docker", "network", "disconnect", d.Prefix+"-wan", d.Container(east))
	answers(east, http.MethodPut, "/v1/kv/east/stock", "while cut off", "true")
	answers(home, http.MethodPut, "/v1/kv/price", "meanwhile", "true")
	d.Must("docker", "network", "connect", d.Prefix+"-wan", d.Container(east))
	answers(home, http.MethodGet, "/v1/kv/east/stock?raw", "", "while cut off")
	answers(east, http.MethodGet, "/v1/kv/price?raw", "", "meanwhile")
}
