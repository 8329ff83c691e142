package origin_test

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
)

func TestLogin_KeepsATokenThatNoLoginCreated(t *testing.T) {
	const saved = "b0d59cc1-723a-4dd4-a555-23441b51a197\n"
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPost {
			fmt.Fprint(w, `{"SecretID":"2df8d480-d929-4b93-a3c9-23441b51a197","AuthMethod":"m","ExpirationTime":"2030-01-01T00:00:00Z"}`)
		} else {
			fmt.Fprint(w, `{"AccessorID":"a"}`)
		}
	}))
	defer node.Close()
	for _, text := range []string{saved, "# production\n" + saved} {
		t.Chdir(clitest.DirWith(t, map[string]string{"jwt": "jwt", "f": text}))
		clitest.WantParts(t, clitest.Run(t, "", "login", "--http-addr", node.URL, "--method=m", "--bearer-token-file=jwt", "--token-sink-file=f"), 1, "not from a login")
		if !clitest.FileEquals("f", []byte(text)) {
			t.Error("the token is lost")
		}
	}
}

func TestKVExport_KeepsANewerFile(t *testing.T) {
	clitest.StartBootstrapped(t)
	t.Chdir(t.TempDir())
	for value, kept := range map[string]string{"1": "!kept", "2": "kept the previous file"} { // Equal contents lose nothing.
		clitest.Succeed(t, "kv", "put", "a/k", "1")
		clitest.Succeed(t, "kv", "export", "a/", "-o", "f")
		o := origin.At("f")
		if o.Revision == 0 {
			t.Skip("this test runs only on a file system with extended attributes")
		}
		o.Revision += 100
		o.WriteAt("f")
		clitest.Succeed(t, "kv", "put", "a/k", value)
		clitest.WantParts(t, clitest.Run(t, "", "kv", "export", "a/", "-o", "f"), 0, kept)
	}
}

func TestRestore_KeepsANewerSnapshotFile(t *testing.T) {
	clitest.StartBootstrapped(t)
	t.Chdir(t.TempDir())
	for _, name := range []string{"old", "new"} {
		clitest.Succeed(t, "kv", "put", "k", name)
		clitest.Succeed(t, "snapshot", "save", name)
	}
	clitest.WantParts(t, clitest.Run(t, "", "restore", "--from=old", "-o", "new"), 0, "kept the previous file as new.previous-")
	clitest.Succeed(t, "snapshot", "save", "old")
}

func TestKVPull_ObjectsToReplacingASymbolicLink(t *testing.T) {
	clitest.StartBootstrapped(t)
	t.Chdir(t.TempDir())
	clitest.Succeed(t, "kv", "put", "a/k", "1")
	if err := cmp.Or(os.Mkdir("d", 0o700), os.Symlink("real", "d/k")); err != nil {
		t.Fatal(err)
	}
	clitest.WantParts(t, clitest.Run(t, "", "kv", "pull", "a/", "d"), 1, "symbolic link")
	clitest.Succeed(t, "kv", "pull", "a/", "d", "--force")
}

func TestRestore_GuardsDeletingAllOfAPrefix(t *testing.T) {
	clitest.StartInDirWithACLs(t, "app/a")
	clitest.SucceedLines(t, "snapshot save s")
	for i := range 20 {
		clitest.SucceedLines(t, fmt.Sprintf("kv put app/%d 1", i))
	}
	clitest.SucceedLines(t, "restore --from s --prefix app/ --dry-run", "kv delete app/a")
	clitest.WantLine(t, "restore --from s --prefix app/ --yes", 1, "mass-delete")
	clitest.SucceedLines(t, "restore --from s --prefix app/ --yes --all")
}
