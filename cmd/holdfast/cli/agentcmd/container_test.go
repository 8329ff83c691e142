package agentcmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestReadConfig_UsesDefaultDataDirOnlyWithoutASetting(t *testing.T) {
	image, own := t.TempDir(), t.TempDir()
	t.Setenv("HOLDFAST_DEFAULT_DATA_DIR", image)
	file := filepath.Join(t.TempDir(), "holdfast.yaml")
	if err := os.WriteFile(file, []byte("data-dir: "+own), 0o600); err != nil {
		t.Fatal(err)
	}
	dataDir := func(args ...string) (string, error) {
		cfg, _, err := ReadConfig(t.Context(), append([]string{"agent", "--node=n1", "--site=home", "--home", "--bootstrap-expect=1"}, args...))
		return cfg.DataDir, err
	}
	want := func(dir string, args ...string) {
		t.Helper()
		if got, err := dataDir(args...); got != dir || err != nil {
			t.Errorf("%v: got %q, %v; want %q", args, got, err, dir)
		}
	}
	create := func(dir string) {
		d, err := datadir.Open(dir, datadir.NewIdentity("n1", "home"), nil)
		if err != nil {
			t.Fatal(err)
		}
		d.Close()
	}
	want(image)
	want(own, "--config", file)

	// An older image ignored the file's data-dir, and left the node's data in the default directory.
	create(image)
	want(image, "--config", file)
	want(own, "--config", file, "--data-dir", own)
	want(own, "--data-dir", own)
	create(own)
	want(own, "--config", file)
}

func TestReadConfig_ChoosesAddressesInContainer(t *testing.T) {
	const (
		plain  = "http: 127.0.0.1:1\nraft: 127.0.0.1:2\n"
		secure = "require-tls: true\nhttp: ''\nhttps: 127.0.0.1:1\n"
	)
	for _, tc := range []struct {
		name, file string
		args       []string
		env        map[string]string
		http, raft string
	}{
		{name: "no settings", file: "{}", http: "0.0.0.0:8500", raft: "0.0.0.0:8300"},
		{name: "file", file: plain, http: "127.0.0.1:1", raft: "127.0.0.1:2"},
		{name: "flag", file: plain, args: []string{"--raft=:3"}, http: "127.0.0.1:1", raft: ":3"},
		{name: "variables", file: plain, env: map[string]string{"HOLDFAST_HTTP": "", "HOLDFAST_RAFT": ":3"}, http: "127.0.0.1:1", raft: ":3"},
		{name: "require-tls", file: secure + "raft: 127.0.0.1:2", raft: "127.0.0.1:2"},
		{name: "require-tls without raft", file: secure, raft: "0.0.0.0:8300"},
		{name: "require-tls and flag", file: secure + "raft: 127.0.0.1:2", args: []string{"--http="}, raft: "127.0.0.1:2"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Setenv("HOLDFAST_CONTAINER", "1")
			t.Setenv("HOLDFAST_TLS_SECRET", "the secret of a composed cluster")
			for name, value := range tc.env {
				t.Setenv(name, value)
			}
			file := filepath.Join(t.TempDir(), "holdfast.yaml")
			if err := os.WriteFile(file, []byte(tc.file), 0o600); err != nil {
				t.Fatal(err)
			}
			cfg, _, err := ReadConfig(t.Context(), append([]string{
				"agent", "--node=n1", "--site=home", "--home", "--bootstrap-expect=1", "--tls=auto", "--advertise-raft=127.0.0.1:8300",
				"--data-dir", t.TempDir(), "--config", file,
			}, tc.args...))
			if err != nil || cfg.HTTP != tc.http || cfg.Raft != tc.raft {
				t.Errorf("got %q, %q, %v; want %q, %q", cfg.HTTP, cfg.Raft, err, tc.http, tc.raft)
			}
		})
	}
}
