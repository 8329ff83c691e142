package clustertests

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"
)

// TestComposeMirror follows the instructions at the top of docker-compose.mirror.yml.
func TestComposeMirror(t *testing.T) {
	if !*composeFlag {
		t.Skip("run by make compose-test")
	}
	d := composedOf(t, "holdfast-cm", []spec{{name: "home"}, {name: "east"}}, "../docker-compose.mirror.yml")
	d.up()
	home, east := d.nodes[0], d.nodes[1]
	answers := func(n *node, method, path, body, want string) {
		t.Helper()
		d.wait(2*time.Minute, n.name+" answers "+path+" with "+want, func() bool {
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			defer cancel()
			_, got, _, err := call(ctx, n, method, path, []byte(body))
			return err == nil && strings.Contains(string(got), want)
		})
	}
	answers(east, http.MethodGet, "/v1/jobs/to-home", "", `"following"`)
	answers(east, http.MethodGet, "/v1/jobs/from-home", "", `"following"`)
	answers(east, http.MethodPut, "/v1/kv/price", "forwarded", "true")
	answers(home, http.MethodGet, "/v1/kv/price?raw", "", "forwarded")
	answers(home, http.MethodPut, "/v1/kv/east/stock", "0", "read-only mirror")

	d.must("docker", "network", "disconnect", d.prefix+"-wan", d.container(east))
	answers(east, http.MethodPut, "/v1/kv/east/stock", "while cut off", "true")
	answers(home, http.MethodPut, "/v1/kv/price", "meanwhile", "true")
	d.must("docker", "network", "connect", d.prefix+"-wan", d.container(east))
	answers(home, http.MethodGet, "/v1/kv/east/stock?raw", "", "while cut off")
	answers(east, http.MethodGet, "/v1/kv/price?raw", "", "meanwhile")
}
