package operatorcmd

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestTLSSecret_MakesTheOutputFilePrivate(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Chmod(0o644); err != nil {
		t.Fatal(err)
	}
	if status := clitest.Execute(t.Context(), []string{"operator", "tls-secret"}, nil, f, io.Discard, nil); status != 0 {
		t.Fatalf("exit status %d", status)
	}
	if info, _ := f.Stat(); info.Mode().Perm() != 0o600 {
		t.Errorf("mode is %v", info.Mode())
	}
}

func TestOperatorTLS_ExplainsUndecided(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, _ *http.Request) bool {
		_, _ = io.WriteString(w, `{"Nodes":"undecided"}`)
		return true
	})
	clitest.Run(t, "", "operator", "tls").WantOutput(t, "TLS between nodes is undecided: the cluster starts to require it a few seconds after all members use it\n")
}

func TestOutput_IsPrivateIfItHoldsSecrets(t *testing.T) {
	_, root := clitest.StartBootstrapped(t)
	for _, args := range [][]string{{"acl", "token", "create", "--policy=global-management"}, {"acl", "token", "create", "--policy=global-management", "--json"}, {"snapshot", "save", "-"}, {"kv", "export", "--allow-empty"}} {
		f, err := os.Create(filepath.Join(t.TempDir(), "secret"))
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if err := f.Chmod(0o644); err != nil {
			t.Fatal(err)
		}
		status := clitest.Execute(t.Context(), append(args, "--token", root), nil, f, io.Discard, nil)
		if info, _ := f.Stat(); status != 0 || info.Mode().Perm() != 0o600 {
			t.Errorf("%q: exit status %d, mode %v", args, status, info.Mode())
		}
	}
}

func TestJoinToken_WarnsOfVoterRole(t *testing.T) {
	var secret strings.Builder
	clitest.Execute(t.Context(), []string{"operator", "tls-secret"}, nil, &secret, io.Discard, nil)
	t.Setenv("HOLDFAST_TLS_SECRET", secret.String())
	for role, want := range map[string]bool{"voter": true, "learner": false, "edge": false} {
		var stderr strings.Builder
		status := clitest.Execute(t.Context(), []string{"operator", "join-token", "--site", "east", "--role", role}, nil, io.Discard, &stderr, nil)
		if status != 0 || strings.Contains(stderr.String(), "unless east is the home site") != want {
			t.Errorf("%s: status %d: %s", role, status, &stderr)
		}
	}
}

func TestTLSSecret_NeverReplacesItsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "secret")
	clitest.Succeed(t, "operator", "tls-secret", path).WantOutput(t, "")
	ca := clitest.Succeed(t, "operator", "ca", "--tls-secret-file", path).Out
	first, _ := os.ReadFile(path)
	clitest.WantOnStderr(t, 1, "exists", "operator", "tls-secret", path)
	second, _ := os.ReadFile(path)
	if info, _ := os.Stat(path); ca == "" || string(first) != string(second) || info.Mode().Perm() != 0o600 {
		t.Errorf("the file has changed, or has the wrong mode %v", info.Mode())
	}
}

func TestOperatorTLS_RequiredFailsWithPlainVoter(t *testing.T) {
	clitest.StartBootstrapped(t)
	clitest.WantOnStderr(t, 1, "a voter runs without it", "operator", "tls", "required", "--allow=lock-out")
}
