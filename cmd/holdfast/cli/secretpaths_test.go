package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

func TestFlags_DoNotRepeatASecretThatIsGivenAsAPath(t *testing.T) {
	t.Chdir(t.TempDir())
	secret := pki.NewSecret()
	clitest.EditFile(t, "agent.yaml", "{node: n1, site: home, home: true, bootstrap-expect: 1, data-dir: data, tls: auto, tls-secret-file: '"+secret+"'}")
	for _, line := range []string{"agent --config agent.yaml --validate", "operator ca --tls-secret-file=" + secret, "doctor --http-addr unix:///absent --agent-config agent.yaml"} {
		r := clitest.Run(t, "", strings.Fields(line)...)
		if text := r.Out + r.Err; r.Status == 0 || strings.Contains(text, secret) || (!strings.Contains(text, "instead of a path") && !strings.Contains(text, "would not start")) {
			t.Errorf("%s: %+v", line, r)
		}
	}
}
