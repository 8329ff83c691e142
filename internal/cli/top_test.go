package cli

import (
	"archive/zip"
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

func TestTop_NamesOwnersAndHourlyQuotas(t *testing.T) {
	startStrictWithACLs(t)
	team := " --token " + tokenFrom(t, "acl", "token", "create", "--root", "a/", "--write-prefix", "a/", "--sessions", "--description", "web").SecretID
	succeedLines(t, "session create"+team)
	wantLine(t, "top", 0, "a/ web (")
	wantLine(t, "session list", 0, "a/ web (")
	wantLine(t, "top"+team, 1, "operator:read")
	wantLine(t, "quota set a/ --bytes-per-hour 100B", 0, "PER HOUR")
	succeedLines(t, "kv put k "+strings.Repeat("v", 90)+team)
	wantLine(t, "kv put k "+strings.Repeat("w", 90)+team, 1, "an hour old")
	if r := cli(t, "", "doctor"); !strings.Contains(r.out, "hourly-quota:a/ is 93% used") {
		t.Errorf("got %+v", r)
	}
	succeedLines(t, "support-bundle bundle.zip")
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
