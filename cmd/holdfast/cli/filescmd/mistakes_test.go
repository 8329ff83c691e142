package filescmd

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestProtectedFiles_AreNotUploadedReplacedOrPruned(t *testing.T) {
	clitest.StartBootstrapped(t)
	const id = "d209870b-c380-404b-b4e7-f38723b65051"
	for _, key := range []string{"app/a", "app/b", "clash/token"} {
		clitest.Succeed(t, "kv", "put", key, "1")
	}
	for kind, text := range map[string]string{
		"table":      clitest.Succeed(t, "acl", "token", "create", "--policy=global-management").Out,
		"JSON":       clitest.Succeed(t, "acl", "token", "create", "--policy=global-management", "--json").Out,
		"bare":       id + "\n",
		"variable":   "export HOLDFAST_TOKEN=" + id + "\n",
		"join token": "hfjoin_abc\n",
		"snapshot":   clitest.Succeed(t, "snapshot", "save", "-").Out,
		"secret":     clitest.Succeed(t, "operator", "tls-secret").Out,
		"backup key": "AGE-SECRET-KEY-1\n",
		"encrypted":  "age-encryption.org/v1\n",
		"set-aside":  `{"revision":1,"at":0}`,
	} {
		t.Run(kind, func(t *testing.T) {
			t.Chdir(clitest.DirWith(t, map[string]string{"a": "1", "b": "1", "token": text}))
			if kind != "encrypted" {
				clitest.WantLine(t, "kv put put/k @token", 1, "looks like")
			}
			clitest.WantLine(t, "kv put put/k @token --allow expose", 0, "")
			clitest.WantLine(t, "kv sync . new/", 1, "looks like")
			clitest.WantLine(t, "kv sync . clash/", 1, "looks like")
			clitest.WantLine(t, "kv pull --prune --yes app/ .", 1, "looks like")
			clitest.WantLine(t, "kv pull clash/ .", 1, "looks like")
			clitest.WantLine(t, "kv export app/ -o token", 1, "name another file")
			if kind != "snapshot" && kind != "encrypted" { // Scripts reuse the names of such files.
				clitest.WantLine(t, "kv render --force --format json app/ -o token", 1, "name another file")
			}
			if !clitest.FileEquals("token", []byte(text)) {
				t.Error("the file is lost")
			}
		})
	}
	clitest.WantLine(t, "kv sync "+clitest.DirWith(t, map[string]string{"tenant": id, "page.gz": "\x1f\x8b"})+" ordinary/", 0, "2 created")
}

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

func TestKVPull_PrunesTheSecretsThatAnEarlierReleaseWrote(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b")
	for _, secret := range []string{"-----BEGIN PRIVATE KEY-----", "AGE-SECRET-KEY-1", "age-encryption.org/v1"} {
		clitest.Run(t, secret, "kv", "put", "app/k", "-", "--allow=expose")
		clitest.SucceedLines(t, "kv delete app/k")
		clitest.WantLine(t, "kv pull --prune --yes app/ "+clitest.DirWith(t, map[string]string{"a": "1", "b": "1", "k": secret}), 0, "1 deleted")
	}
	clitest.WantLine(t, "kv pull --prune --yes app/ "+clitest.DirWith(t, map[string]string{"a": "1", "b": "1", "k": "age-encryption.org/v2"}), 1, "looks like")
}

func TestKVPull_KeepsOnlyIrreplaceableFilesWithoutHistory(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if strings.HasPrefix(r.URL.Path, "/v1/changes/") {
			w.WriteHeader(http.StatusMisdirectedRequest)
		}
		_, _ = w.Write([]byte(`[{"Key":"app/a","Value":"MQ=="}]`))
		return true
	})
	for secret, status := range map[string]int{"-----BEGIN PRIVATE KEY-----": 0, "age-encryption.org/v1": 0, "AGE-SECRET-KEY-1": 1} {
		line, files := "kv pull --prune --consistent --token t app/ ", map[string]string{"a": "1", "k": secret}
		clitest.WantLine(t, line+clitest.DirWith(t, files), 1, "looks like")
		clitest.WantLine(t, line+clitest.DirWith(t, files)+" --force", status, "")
	}
}

func TestKVLoad_GuardsStoringItsOwnToken(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.EditFile(t, "ci.env", "A=1\nHOLDFAST_TOKEN="+os.Getenv("CONSUL_HTTP_TOKEN")+"\n")
	clitest.WantLine(t, "kv load ci.env app/", 1, "own token")
	clitest.SucceedLines(t, "kv load ci.env app/ --allow expose")
}
