package doctor_test

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func settingsFile(t *testing.T, format string, args ...any) string {
	file := filepath.Join(t.TempDir(), "holdfast.yaml")
	if err := os.WriteFile(file, fmt.Appendf(nil, format, args...), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func TestDoctor_ExplainsWhyANodeWouldNotStart(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	file := settingsFile(t, "{node: n1, site: home, data-dir: '%[1]s/not/yet', http: 'unix://%[1]s/s', raft: '%s', tls: auto, tls-secret-file: '%[1]s/secret'}", t.TempDir(), taken.Addr())
	r := clitest.Run(t, "", "doctor", "--agent-config", file)
	lines := strings.Split(r.Out, "\n")
	if r.Status != 1 || len(lines) < 5 || !strings.Contains(lines[1], "secret: no such file") || !strings.Contains(lines[4], taken.Addr().String()+" is in use") || strings.Contains(r.Out, "not/yet") {
		t.Errorf("%+v", r)
	}
	clitest.Run(t, "", "doctor", "--agent-config", file+".absent").WantError(t, ".absent")
}

func TestSupportBundle_ContainsNoSecretsOrValues(t *testing.T) {
	l := clitest.NewNode(t)
	l.Start()
	defer l.Stop()
	l.Request("PUT", "/v1/kv/private-key", "private-value")
	clitest.Succeed(t, "quota", "set", "private-", "--keys=1", "--http-addr", l.Config.HTTP)
	for settings, want := range map[string]string{
		"tls: auto, join-token: private-token, otlp-endpoint: 'http://u:private@localhost'": `"join-token": "(hidden)"`,
		"max-value: private-by-mistake": "would not start",
	} {
		file := settingsFile(t, "{node: n1, site: home, data-dir: ., http: '%s', raft: '%s', %s}", l.Config.HTTP, l.Config.Raft, settings)
		bundle := filepath.Join(t.TempDir(), "bundle.zip")
		clitest.Run(t, "", "support-bundle", bundle, "--agent-config", file, "--http-addr", l.Config.HTTP, "--token", "private-secret", "--timeout", "1m").WantOutput(t, "saved "+bundle+"\n")
		snapshotFile, err := zip.OpenReader(bundle)
		if err != nil {
			t.Fatal(err)
		}
		defer snapshotFile.Close()
		var all string
		for _, f := range snapshotFile.File {
			content, err := fs.ReadFile(snapshotFile, f.Name)
			if err != nil || strings.Contains(string(content), "private") {
				t.Errorf("%s: %v\n%s", f.Name, err, content)
			}
			all += string(content)
		}
		for _, want := range []string{want, "holdfast_store_keys 1", "examined 1 of 1 member"} {
			if !strings.Contains(all, want) {
				t.Errorf("the bundle lacks %s:\n%.3000s", want, all)
			}
		}
	}
}
