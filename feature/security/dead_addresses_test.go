package security_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

// A new node connects to get its certificate, and then to join. One by one, each dead host would cost it seconds.
func TestJoin_IsNotDelayedByDeadHosts(t *testing.T) {
	for _, role := range []command.Role{command.RoleLearner, command.RoleEdge} {
		t.Run(string(role), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				secret := pki.NewSecret()
				w.Configure = func(c *agent.Config) { c.TLS = agent.TLS{Mode: agent.TLSAuto, Secret: secret} }
				voter := w.StartHome(1)
				var dead []*agenttest.Host
				for i := range 20 {
					dead = append(dead, w.Add(fmt.Sprint("off", i), agenttest.Home, command.RoleVoter))
				}
				authorities, err := pki.ParseSecrets([]byte(secret))
				w.Must(err)
				token, err := authorities.NewToken(role, "east", time.Now().Add(time.Hour))
				w.Must(err)
				h := w.Add("e1", "east", role, append(dead, voter)...)
				h.Config.TLS = agent.TLS{Mode: agent.TLSAuto, JoinToken: token}
				w.Cut(dead, []*agenttest.Host{h})
				began := time.Now()
				agenttest.Launch(h)
				w.Within(3*time.Second, "e1 has joined", func() bool {
					_, _, err := h.KV().Sessions(w.Ctx, client.Consistent())
					return err == nil
				})
				t.Log(time.Since(began))
			})
		})
	}
}
