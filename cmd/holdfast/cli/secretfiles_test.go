package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

func TestSecretFile_IsNotQuotedInAnError(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.WantLine(t, "kv put app/a 1", 0, "")
	secret := pki.NewSecret()
	for _, text := range []string{secret, secret + "\r\n# old\r\n" + pki.NewSecret() + "\r\n", "AGE-SECRET-KEY-1" + secret + "\n"} {
		t.Chdir(clitest.DirWith(t, map[string]string{"file": text}))
		for line, want := range map[string]string{
			"acl policy put p file":                   "was not sent",
			"copy send app/ --to here/b/ --keys file": "may be a secret",
		} {
			if r := clitest.WantLine(t, line, 1, want); strings.Contains(fmt.Sprint(r), secret) {
				t.Errorf("%s printed the secret", line)
			}
		}
	}
}
