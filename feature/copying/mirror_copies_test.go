package copying_test

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestSend_RejectsAMoveIntoAMirror(t *testing.T) {
	long.Skip(t)
	b := clitest.StartMirrorPair(t, "p/a q/a")
	clitest.Succeed(t, "copy", "mirror", "p/", "--from", os.Getenv("HOLDFAST_HTTP_ADDR"), "--http-addr", b)
	clitest.Succeed(t, "copy", "mirror", "q/", "--to", "consul://"+b, "--id", "q")
	clitest.Succeed(t, "copy", "jobs", "pause", "q")
	for _, move := range []string{"p/ --to consul://", "q/ --to consul://", "q/ --to http://"} {
		clitest.WantLine(t, "copy send --mode move --yes "+move+b, 1, "mirror")
	}
	clitest.WantLine(t, "copy send --mode move --yes q/ --to consul://"+b+"/archive/ --allow withdraw", 0, "1 moved")
}

func TestRepair_ChecksWhatAMirrorCovers(t *testing.T) {
	long.Skip(t)
	b := clitest.StartMirrorPair(t, "n/a n/b n/secret/a k/sub/a k/sub/b k/c p/a p/b c/a c/b")
	for _, line := range []string{
		"copy send n/ --to here/n2/", "copy send k/ --to here/k2/", "copy mirror n/ --except n/secret/ --to http://" + b, "copy mirror k/sub/ --to http://" + b,
		"copy mirror p/ --id p --to http://" + b, "copy mirror c/ --id c --to consul://" + b, "copy jobs end p --force --yes", "copy jobs pause c",
		"kv put p/new 1", "kv put p2/old 1", "copy send p/ --to here/p2/", "kv delete c/b --http-addr " + b, "kv delete p/a", "kv put p/a newer",
	} {
		clitest.Succeed(t, strings.Fields(line)...)
	}
	for _, prefix := range []string{"n/", "k/", "p/"} {
		clitest.WantLine(t, "copy compare http://"+b+" here --repair a-to-b --yes --prefix "+prefix, 1, "mirror")
	}
	send := "copy send --yes --http-addr " + b + " --to http://" + strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")
	clitest.WantLine(t, send+"/n2/ n/ --mode repair", 1, "mirror")
	clitest.WantLine(t, send+"/k2/ k/ --mode repair", 1, "mirror")
	clitest.WantLine(t, send+" p/ --mode overwrite", 1, "mirror")
	clitest.WantNoWarning(t, send+"/p2/ p/ --mode repair", send+" n/ --mode repair --except n/secret/", send+" p/ --mode repair --allow overwrite,mass-delete", "kv export p/ --http-addr "+b)
	clitest.WantLine(t, "kv export n/ --http-addr "+b, 0, `"partial":true`)
	clitest.WantLine(t, "kv pull k/ dir --http-addr "+b, 0, "partial")
}

func TestRead_ChecksWhatAMirrorCovers(t *testing.T) {
	b := clitest.StartMirrorPair(t, "n/a n/b n/secret/a")
	clitest.Succeed(t, "copy", "mirror", "n/", "--except", "n/secret/", "--to", "http://"+b)
	t.Setenv("HOLDFAST_HTTP_ADDR", b)
	t.Chdir(clitest.DirWith(t, map[string]string{"d/a": "", "d/b": "", "d/secret/a": "1", "e/a": "", "e/b": "", "e/old": "", "full.yaml": "secret:\n  a: 1\n"}))
	clitest.WantLine(t, "kv pull n/ d --prune --yes --partial", 1, "may never have received")
	clitest.WantLine(t, "kv pull n/ d --prune --yes --force", 0, "1 deleted")
	clitest.WantLine(t, "kv render n/ -o full.yaml", 1, "overwrite")
	clitest.Succeed(t, "kv", "put", "n/secret/own", "1")
	for _, line := range []string{"kv list n/", "kv get --recurse n/", "kv tree n/", "snapshot save s", "kv render n/ -o new.yaml", "kv pull n/ e --prune --yes"} {
		clitest.WantLine(t, line, 0, "is partial")
	}
	clitest.Succeed(t, "kv", "delete", "n/secret/own")
	clitest.WantLine(t, "kv pull n/ e --prune --yes", 0, "1 deleted")
	clitest.WantLine(t, "kv render n/ -o new.yaml", 0, "is partial")
	clitest.WantNoWarning(t, "kv list n/a")
}

func TestRead_GuardsAnUnfinishedMirror(t *testing.T) {
	clitest.StartInDirWithKeys(t, "n/a")
	link, err := remotecopy.NewLink(command.Endpoint{Addresses: []string{"http://" + strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")}}, remotecopy.Network{})
	if err != nil {
		t.Fatal(err)
	}
	defer link.Close()
	scope := command.Scope{Prefix: "n/"}
	if _, err := link.Call(t.Context(), &remotecopy.Request{Scope: scope, Own: &command.Mirror{ID: "m", Scope: scope}}); err != nil {
		t.Fatal(err)
	}
	clitest.WantLine(t, "kv pull n/ d", 1, "has not copied")
	clitest.WantLine(t, "kv render n/ -o f.yaml", 1, "has not copied")
	clitest.WantLine(t, "kv pull n/ d --partial", 0, "1 created")
	clitest.WantLine(t, "copy mirrors release m --yes", 0, "may be missing")
}

func TestMirror_PassesOnThatItsSourceLacksKeys(t *testing.T) {
	clitest.StartInDirWithKeys(t, "b/small")
	clitest.Succeed(t, "kv", "put", "b/large", strings.Repeat("x", 2000))
	source, target := os.Getenv("HOLDFAST_HTTP_ADDR"), clitest.NewNode(t)
	target.Config.MaxValue = 1024
	clitest.StartNodeWithKeys(t, target)
	clitest.SucceedLines(t, "copy mirror b/ --id ab --detach --from "+source)
	incomplete := func(want int) {
		clitest.Eventually(t, "the mirrors are incomplete", func() bool { return strings.Count(clitest.SucceedLines(t, "copy mirrors"), "incomplete") == want })
	}
	incomplete(1)
	clitest.WantLine(t, "kv cp --recurse b/ copy/", 1, "has not copied")
	clitest.WantLine(t, "copy send b/ --to here/sent/", 1, "may be partial")
	clitest.WantNoWarning(t, "copy mirror b/ --to here/c/ --id bc --detach")
	incomplete(2)
	clitest.WantLine(t, "copy jobs end ab --yes", 0, "may be missing")
}
