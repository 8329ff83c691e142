package jobscmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestTransferCommands_RejectFlagsThatDoNotApply(t *testing.T) {
	for args, want := range map[string]string{
		"copy send a/ --to here/b --to-token x":                             "--to-token",
		"copy send a/ --to http://a.invalid:1 --to-tls-server-name x":       "--to-tls-server-name",
		"copy send a/ --to here/b --to-token x --to-token-file f":           "--to-token-file",
		"copy mirror a/ --to here/b --from-token x":                         "--from-token",
		"copy mirror a/ --from here/b --to-token x":                         "--to-token",
		"copy mirror a/ --to here/b --owner-ca-file f":                      "--forward",
		"copy mirror a/ --to here/b --owner a.invalid:1/other/":             "--owner",
		"copy mirror a/ --to here/b --owner here":                           "--owner",
		"migrate from backup.snap --from-token x":                           "--from-token",
		"migrate from here/a/ --from-prefix b/":                             "--from-prefix",
		"migrate from here/a/ --once --replace":                             "--replace",
		"copy compare here/a/ here/b/ --prefix c/":                          "--prefix",
		"copy compare here here/b/ --reason why":                            "--reason",
		"copy compare here here/b/ --dry-run":                               "--dry-run",
		"copy compare here b.snap --b-token x":                              "--b-token",
		"copy compare a.snap b.snap --rate 1MiB":                            "--rate",
		"copy compare a.snap b.snap --stale":                                "--stale",
		"copy compare here etcd://a.invalid:1 --b-tls-server-name a.server": "--b-tls-server-name",
	} {
		t.Run(args, func(t *testing.T) { clitest.WithoutNode(t, strings.Fields(args)...).WantError(t, want) })
	}
}

func TestTransferCommands_AcceptFlagsThatMeanTheDefault(t *testing.T) {
	for _, line := range []string{
		"copy send a/ --to here/b --first-rev 0 --last-rev 0",
		"migrate from here/a/ --prefix b/ --from-prefix= --once",
	} {
		t.Run(line, func(t *testing.T) {
			node := newJobStub(t, nil)
			if r := clitest.Run(t, "", strings.Fields(line)...); r.Status != 0 || len(node.Take()) == 0 {
				t.Errorf("%+v", r)
			}
		})
	}
}

func TestRenamedPrefix_KeepsTheSlashOfAFolder(t *testing.T) {
	for _, c := range [][3]string{{"shop/", "store", "store/"}, {"", "store", "store/"}, {"shop/", "", ""}, {"shop-", "store-", "store-"}} {
		if got := renamedPrefix(c[0], c[1]); got != c[2] {
			t.Errorf("%q renamed to %q is %q, want %q", c[0], c[1], got, c[2])
		}
	}
}
