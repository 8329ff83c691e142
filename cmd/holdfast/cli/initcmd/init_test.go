package initcmd

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/command"
)

func runInit(dir, args string) error {
	cmd := NewCommand()
	cmd.SetArgs(append(strings.Fields(args), "--out", dir))
	cmd.SetOut(io.Discard)
	cmd.SetErr(io.Discard)
	return cmd.Execute()
}

func mustInit(t *testing.T, args string) (dir string) {
	t.Helper()
	dir = filepath.Join(t.TempDir(), "Bob's $cluster")
	if err := runInit(dir, args); err != nil {
		t.Fatal(err)
	}
	return dir
}

func read(t *testing.T, path ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(path...))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestInit_WritesTheFileThatTheGuideShows(t *testing.T) {
	dir := mustInit(t, "--backup /mnt/backups/holdfast/prod --voter n1=10.0.0.1 --voter n2=10.0.0.2 --voter n3=10.0.0.3")
	text := regexp.MustCompile(`[0-9a-f]{64}`).ReplaceAllString(read(t, dir, "n1", configFile), "...")
	if !strings.Contains(read(t, "../../../../docs/start/run-a-cluster.md"), "```yaml\n"+text+"```") {
		t.Errorf("the guide does not show:\n%s", text)
	}
}

func TestInit_WritesFilesThatTheAgentAccepts(t *testing.T) {
	for _, c := range []struct{ name, args, client, data string }{
		{"null", "2001:db8::1", "[2001:db8::1]:8501", defaultDataDir},
		{"007", "[::1]:1:2", "[::1]:1", "/007/data"},
		{"a", "DB1.example.org --data-dir /srv/#", "db1.example.org:8501", "/srv/#"},
		{"a", "10.0.0.1 --voter b=10.0.0.1:1:2 --voter c=10.0.0.2", "10.0.0.1:8501", defaultDataDir + "/a"},
	} {
		dir := filepath.Join(mustInit(t, "--voter "+c.name+"="+c.args), c.name)
		got, _, err := agentcmd.ReadConfig(t.Context(), []string{"agent", "--config", filepath.Join(dir, configFile)})
		if err != nil || len(got.Warnings) > 0 || got.Node != c.name || got.AdvertiseHTTP != "https://"+c.client ||
			!strings.HasSuffix(got.DataDir, c.data) || got.TLS.SecretFile != filepath.Join(dir, secretFile) {
			t.Errorf("%v: got %+v, %v", c, got, err)
		}
	}
}

func TestInit_EnablesHTTP2OnlyOnRequest(t *testing.T) {
	for flag, want := range map[string]bool{"": false, "--http2": true} {
		file := filepath.Join(mustInit(t, "--voter a=10.0.0.1 "+flag), "a", configFile)
		got, _, err := agentcmd.ReadConfig(t.Context(), []string{"agent", "--config", file})
		if err != nil || got.HTTP2 != want {
			t.Errorf("with %q: HTTP2 is %v, error %v", flag, got.HTTP2, err)
		}
	}
}

func TestInit_RejectsBadInputWithoutWriting(t *testing.T) {
	for args, want := range map[string]string{
		"--voter a=x --voter b=y":                           "1, 3 or 5",
		"--voter a=x --voter A=y":                           "already a node",
		"--voter a=x --voter b=x":                           "both use",
		"--voter a=x --voter b=::1":                         "could not reach",
		"--voter a=0.0.0.0":                                 "specific",
		"--voter a=10.0.0.256":                              "invalid host",
		"--voter a=x:8300":                                  "does not describe",
		"--voter a=x:1:70000":                               "invalid ports",
		"--voter ../x=x":                                    "not a valid name",
		"--voter admin.env=x":                               "name of a file",
		"--voter a=x --data-dir ../d":                       "subdirectory",
		"--voter a=x --backup b":                            "absolute",
		"--voter a=x --backup /var/lib/holdfast/b":          "inside the data directory",
		"--voter a=x --backup /b --backup-recipient secret": "not an age public key",
		"add --edge a=x --learner b=y":                      "exactly one",
		"add --edge a=x --site s --prefix config":           "ends with a slash",
		"add --edge a=x --site s --prefix shops//":          "empty part",
		"add --learner a=x --site s":                        "cannot read the cluster secret",
	} {
		parent := t.TempDir()
		err := runInit(filepath.Join(parent, "cluster"), args)
		if left, _ := os.ReadDir(parent); err == nil || !strings.Contains(err.Error(), want) || len(left) > 0 {
			t.Errorf("%s: got %v and the files %v, want %q", args, err, left, want)
		}
	}
}

func TestInit_KeepsItsFilesPrivateAndNeverReplacesThem(t *testing.T) {
	dir := mustInit(t, "--voter a=x")
	secret := read(t, dir, secretFile)
	if runInit(dir, "--voter a=x") == nil || createDir(dir, []file{{secretFile, "new"}}) == nil || read(t, dir, secretFile) != secret {
		t.Error("a second run was accepted")
	}
	if left, _ := os.ReadDir(filepath.Dir(dir)); len(left) != 1 {
		t.Errorf("a failure has left files behind: %v", left)
	}
	if err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}); err != nil {
		t.Fatal(err)
	}
}

func TestAdminEnv_WorksInEachShell(t *testing.T) {
	dir := mustInit(t, "--voter a=::1")
	for _, shell := range []string{"sh", "bash", "zsh"} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}
			got, err := exec.Command(shell, "-c", `. "$1" && cat "$HOLDFAST_CA_FILE"`, shell, filepath.Join(dir, adminFile)).CombinedOutput()
			if err != nil || string(got) != read(t, dir, caFile) {
				t.Errorf("got %s, %v", got, err)
			}
		})
	}
}

func TestWithVoters_AddsOnlyMissingAddresses(t *testing.T) {
	voters := []node{{Host: "db1", PeerPort: "8300"}, {Host: "::1", PeerPort: "8300"}}
	const want = "node: s1\njoin: [db1:8300, \"[::1]:8300\", old-db1:8300]\nacl: true\n"
	for _, text := range []string{"node: s1\njoin: [old-db1:8300]\nacl: true\n", want} {
		if got := withVoters(text, voters); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAdminEnv_FollowsTheMembersAndKeepsEdits(t *testing.T) {
	at := func(name, host, site string, role command.Role) config {
		return config{node: node{name, host, defaultClientPort, defaultPeerPort}, Site: site, Role: role}
	}
	site := func(name string, role command.Role, members ...string) command.Site {
		s := command.Site{Name: name, Home: role.MayVote()}
		for _, m := range members {
			s.Servers = append(s.Servers, command.Server{Name: m, Address: m + ":8300", HTTP: "https://elsewhere", Role: role})
		}
		return s
	}
	text := func(hosts string) string {
		return "# mine\nexport HOLDFAST_HTTP_ADDR=\"https://" + strings.ReplaceAll(hosts, " ", ":8501,https://") + ":8501\" # too\nexport A=b\n"
	}
	const voter = command.RoleVoter
	home, east := site("home", voter, "a", "b", "c"), site("east", command.RoleLearner, "e")
	for name, c := range map[string]struct {
		sites         []command.Site
		added         config
		before, after string
	}{
		"learner":       {[]command.Site{home, east}, at("w", "w", "west", command.RoleLearner), "c b a", "c b a e w"},
		"edge":          {[]command.Site{home}, at("s", "s", "shop", command.RoleEdge), "a b c", "a b c"},
		"new address":   {[]command.Site{home, east}, at("a", "x", "home", voter), "proxy a b c e mine", "proxy b c x e mine"},
		"new name":      {[]command.Site{site("home", voter, "b", "c"), east}, at("x", "a", "home", voter), "a b c e", "b c a e"},
		"promoted site": {[]command.Site{site("east", voter, "e")}, at("x", "x", "east", voter), "a b c e", "e x"},
	} {
		dir := mustInit(t, "--voter a=a --voter b=b --voter c=c")
		cl := cluster{sites: c.sites, configs: append(readConfigs(dir), at("e", "e", "east", command.RoleLearner))}
		writeErr := replaceFiles(dir, file{adminFile, text(c.before)})
		_, err := cl.updateAdminFile(dir, c.added)
		if got := read(t, dir, adminFile); errors.Join(writeErr, err) != nil || got != text(c.after) {
			t.Errorf("%s: got %s, %v, %v", name, got, writeErr, err)
		}
	}
}

func TestFirstVoter_RemembersTheDataDirectory(t *testing.T) {
	for _, voter := range []string{"a=10.0.0.1", "007=::1", "a=db1"} {
		for _, want := range []string{"/srv/kv", "state"} {
			c := cluster{configs: readConfigs(mustInit(t, "--voter "+voter+" --data-dir "+want))}
			if got := c.firstVoter().dataDirFlag(); got != want {
				t.Errorf("%s: got %q, want %q", voter, got, want)
			}
		}
	}
}
