package sitescmd

import (
	"archive/zip"
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestTop_NamesOwnersAndHourlyQuotas(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	team := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--root", "a/", "--write-prefix", "a/", "--sessions", "--description", "web").SecretID
	clitest.SucceedLines(t, "session create"+team)
	clitest.WantLine(t, "top", 0, "a/ web (")
	clitest.WantLine(t, "session list", 0, "a/ web (")
	clitest.WantLine(t, "top"+team, 1, "operator:read")
	clitest.WantLine(t, "quota set a/ --bytes-per-hour 100B", 0, "PER HOUR")
	clitest.SucceedLines(t, "kv put k "+strings.Repeat("v", 90)+team)
	clitest.WantLine(t, "kv put k "+strings.Repeat("w", 90)+team, 1, "an hour old")
	if r := clitest.Run(t, "", "doctor"); !strings.Contains(r.Out, "hourly_quota_nearly_full") {
		t.Errorf("got %+v", r)
	}
	clitest.SucceedLines(t, "support-bundle bundle.zip")
	bundle, err := zip.OpenReader("bundle.zip")
	if err != nil {
		t.Fatal(err)
	}
	defer bundle.Close()
	for _, f := range bundle.File {
		if text, err := fs.ReadFile(bundle, f.Name); err != nil || regexp.MustCompile(`[":]a/`).Match(text) {
			t.Errorf("%s names the team; error %v", f.Name, err)
		}
	}
}
