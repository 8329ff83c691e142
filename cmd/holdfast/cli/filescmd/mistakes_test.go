package filescmd

import (
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVPull_RotatesAndPrunesTheSecretsThatItWrote(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b")
	t.Chdir(t.TempDir())
	for _, change := range []string{"put app/k AGE-SECRET-KEY-1", "put app/k AGE-SECRET-KEY-2", "delete app/k"} {
		clitest.WantLine(t, "kv "+change, 0, "")
		clitest.WantLine(t, "kv pull --prune --yes app/ .", 0, "te k\n")
	}
}

func TestKVPull_PartialDirectoryDoesNotPruneHiddenKeys(t *testing.T) {
	clitest.StartBootstrapped(t)
	for _, key := range []string{"app/open/a", "app/open/b", "app/secret"} {
		clitest.Succeed(t, "kv", "put", key, "1")
	}
	token := " --token " + clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix=app/open/").SecretID
	t.Chdir(t.TempDir())
	clitest.WantLine(t, "kv pull app/ d"+token, 1, "--partial")
	clitest.WantLine(t, "kv pull --partial app/ d"+token, 0, "2 created")
	clitest.WantLine(t, "kv render --partial app/ -o f.json"+token, 0, "")
	clitest.NeedExtendedAttributes(t)
	clitest.WantLine(t, "kv sync --prune --yes d app/", 1, "mass-delete")
	clitest.WantLine(t, "kv load --prune --yes f.json app/", 1, "mass-delete")
	clitest.WantLine(t, "kv pull app/ d", 0, "1 created")
	clitest.EditFile(t, "d/secret", "")
	clitest.WantLine(t, "kv sync --prune --yes d app/", 0, "1 deleted")
}

func TestKVPull_DoesNotPruneTheFilesOfAnotherCluster(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	t.Chdir(t.TempDir())
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b", "app/c")
	clitest.WantLine(t, "kv pull app/ d", 0, "")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b")
	clitest.WantLine(t, "kv pull --prune --yes app/ d", 1, "was pulled from cluster")
	clitest.WantLine(t, "kv pull --prune --yes --force app/ d", 0, "1 deleted")
}

func TestKVPull_PrunesItsOwnFilesWithoutASecondConfirmation(t *testing.T) {
	t.Chdir(t.TempDir())
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b", "app/c")
	pulls := []string{"kv pull --prune --yes app/ plain", "kv pull --prune --yes --check true app/ checked"}
	clitest.SucceedLines(t, pulls...)
	for _, name := range []string{"c", "renamed"} {
		clitest.SucceedLines(t, "kv sync --prune --yes --allow mass-delete "+clitest.DirWith(t, map[string]string{name: "2"})+" app/")
		clitest.WantNoWarning(t, pulls...)
	}
	if clitest.ContentsOf("plain/c") != nil || clitest.ContentsOf("checked/c") != nil {
		t.Error("the file of a deleted key remains")
	}
	clitest.EditFile(t, "plain/local1", "x")
	clitest.EditFile(t, "plain/local2", "x")
	clitest.WantLine(t, pulls[0], 1, "mass-delete")
}

func TestKVSync_EmptiesItsOnlyFileButHoldsSeveral(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "one/a", "two/a", "two/b")
	clitest.WantLine(t, "kv sync "+clitest.DirWith(t, map[string]string{"a": "", "b": ""})+" two/", 1, "only empty values")
	line := "kv sync " + clitest.DirWith(t, map[string]string{"a": ""}) + " one/"
	clitest.WantNoWarning(t, line)
}

func TestKVLoad_GuardsStoringItsOwnToken(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.EditFile(t, "ci.env", "A=1\nHOLDFAST_TOKEN="+os.Getenv("CONSUL_HTTP_TOKEN")+"\n")
	clitest.WantLine(t, "kv load ci.env app/", 1, "own token")
	clitest.SucceedLines(t, "kv load ci.env app/ --allow expose")
}
