package harness

import (
	"fmt"
	"os"
	"testing"
)

const natsConfig = `server_name: %[1]q
listen: %[1]q
jetstream { store_dir: %q, sync_interval: always }
cluster { name: bench, listen: %q, routes: ["nats://%s", "nats://%s"] }
`

// StartNATS starts three NATS servers that sync every write, and returns their client addresses and
// process IDs. Each server is named after its address. They are not a System, because NATS has no HTTP
// API for keys.
func StartNATS(t *testing.T, binary string) (addresses []string, pids []int) {
	p := newPeers(t, binary)
	routes := []string{FreePort(t), FreePort(t), FreePort(t)}
	for i, client := range p.clients {
		file := p.data(i) + ".conf"
		if err := os.WriteFile(file, fmt.Appendf(nil, natsConfig, client, p.data(i), routes[i], routes[(i+1)%3], routes[(i+2)%3]), 0o644); err != nil {
			t.Fatal(err)
		}
		p.args[i] = []string{"--config", file}
	}
	p.run()
	return p.Addresses(), p.PIDs()
}
