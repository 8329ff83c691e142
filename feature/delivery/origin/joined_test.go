package origin_test

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestOrigin_CoversEachPartOfConcatenatedExports(t *testing.T) {
	clitest.StartInDirWithKeys(t, "x/1 y/c/1")
	open := " --http-addr=" + os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartInDirWithACLs(t, "y/a/1", "y/a/2", "y/b/1", "y/c/1")
	export := func(args string) string { return clitest.SucceedLines(t, "kv export --format ndjson "+args) }
	clitest.SucceedLines(t, "kv put y/c/1 other"+open)
	a, b, c := export("y/a/"), export("y/b/"), export("y/c/")
	const repair = "copy compare f here --prefix y/ --repair a-to-b --yes"
	for name, tc := range map[string]struct{ file, line, want string }{
		"compare":   {a + c, repair, "y/b/1"},
		"send":      {c + a, "copy send y/ --file f --to here --mode repair --yes", "y/b/1"},
		"partial":   {export("y/b/") + strings.Replace(c, `"y/c/","root":"/"}`, `"y/","root":"/"},"partial":true`, 1), repair, "partial"},
		"truncated": {strings.SplitAfter(a, "\n")[0] + b + c, repair, "truncated"},
		"clusters":  {a + export("y/c/"+open), "kv import f --allow overwrite", "mismatch"},
		"import":    {export("x/"+open) + a, "kv import f" + open, "expose"},
	} {
		t.Run(name, func(t *testing.T) {
			clitest.EditFile(t, "f", tc.file)
			clitest.WantLine(t, tc.line, 1, tc.want)
		})
	}
	clitest.EditFile(t, "f", a+b+c)
	clitest.WantNoWarning(t, "kv put y/b/2 1")
	clitest.WantLine(t, repair, 0, "1 deleted")
}

func TestOrigin_IsRecordedForJSONListings(t *testing.T) {
	clitest.StartInDirWithKeys(t, "k")
	open := " --http-addr=" + os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartInDirWithACLs(t, "app/a", "app/c")
	for _, line := range []string{"kv get app/a", "kv get --recurse app/", "kv list --long app/"} {
		t.Chdir(t.TempDir())
		clitest.RedirectLine(t, line+" --json", "f")
		clitest.WantLine(t, "kv import f"+open, 1, "expose")
		clitest.WantNoWarning(t, "kv import f")
	}
	clitest.WantNoWarning(t, "kv put app/b 1")
	clitest.WantLine(t, "copy compare f here --prefix app/ --repair a-to-b --yes", 1, "")
	clitest.SucceedLines(t, "kv get app/b")
}
