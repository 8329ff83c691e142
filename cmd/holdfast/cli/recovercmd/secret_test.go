package recovercmd

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRecover_RefusesARemovedSecret(t *testing.T) {
	long.Skip(t)
	d := deploy(t, "n1")
	file, old, next := d.path("n1/tls-secret"), string(d.read("tls-secret")), pki.NewSecret()+"\n"
	setSecret := func(text string) {
		d.must(os.WriteFile(file+".new", []byte(text), 0o600))
		d.must(os.Rename(file+".new", file))
	}
	setSecret(next)
	d.must(os.WriteFile(d.path("ca.pem"), []byte(clitest.Succeed(t, "operator", "ca", "--tls-secret-file", file).Out), 0o600))
	clitest.Eventually(t, "the rotation is finished", func() bool { return strings.Contains(clitest.Run(t, "", "doctor", "--json").Out, "rotation_finished") })
	d.await("kv put b 1 --journaled backup")
	clitest.Succeed(t, "snapshot", "save", d.path("rescue.snap"))
	d.stop["n1"]()
	d.unloadEnv()
	d.must(os.RemoveAll(d.path("n1/data")))

	rebuild := "recover --yes --config " + d.path("n1/holdfast.yaml")
	for _, flags := range []string{"", " --dry-run", " --from " + d.path("rescue.snap")} {
		for _, secret := range []string{old, next + old} {
			setSecret(secret)
			if got := clitest.Run(t, "", strings.Fields(rebuild+flags)...); got.Status != 1 || !strings.Contains(got.Err, file) {
				t.Fatalf("%s: status %d: %s", flags, got.Status, got.Err)
			}
		}
	}
	setSecret(next)
	clitest.Succeed(t, strings.Fields(rebuild+" --dry-run")...)
	setSecret(pki.NewSecret()) // the current secret is lost
	clitest.Succeed(t, strings.Fields(rebuild)...)
}
