package origin_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// fileCommands are the columns of originMatrix. The prefix @ has the keys a, b, c and sub/a in two clusters.
var fileCommands = [...]string{
	"kv pull @ d", "kv pull --prune --yes @ d", "kv render @ -o f.yaml",
	"kv sync d @", "kv sync --prune --yes d @", "kv load f.yaml @", "kv load --prune --yes f.yaml @",
}

// originMatrix has a row for each state of the files, with the steps that lead to it. A cell is the kind of effect
// that the command must accept, or "-" if it needs no flag.
var originMatrix = []struct{ state, steps, cells string }{
	{"current", "fetch @", "- - - - - - -"},
	{"edited", "fetch @; edit 2", "- - - - - - -"},
	{"edited and stored", "fetch @; edit 2; store; kv put @/b 2", "- - - overwrite overwrite overwrite overwrite"},
	{"outdated", "fetch @; kv put @/a 2", "- - - overwrite overwrite overwrite overwrite"},
	{"key added", "fetch @; kv put @/new 1", "- - - - overwrite - overwrite"},
	{"key deleted", "fetch @; kv delete @/a", "- - - overwrite overwrite overwrite overwrite"},
	{"key deleted, fetched again", "fetch @; kv delete @/a; fetch @", "- - - overwrite overwrite - -"},
	{"rolled back", "fetch @; edit bad; store; kv put @/a 1", "- - - overwrite overwrite overwrite overwrite"},
	{"rolled back and corrected", "fetch @; edit bad; store; kv put @/a 1; edit good", "- - - - - - -"},
	{"other prefix", "kv cp --recurse @/ @x/; kv put @x/a 2; fetch @x", "- - - - - - -"},
	{"other prefix, stored before", "kv cp --recurse @/ @x/; fetch @x; store; kv put @x/a 2; fetch @x", "- - - - - - -"},
	{"left by other prefix", "kv put @x/only 1; kv pull @x d; fetch @", "- - - - - - -"},
	{"shared with other prefix", "fetch @; kv put @x/only 1; kv pull @x d; kv put @/a 2", "- - - - - overwrite overwrite"},
	{"nested other prefix", "fetch @; kv put @x/a 1; kv pull @x d/x", "- - - - - - -"},
	{"nested same prefix", "fetch @; kv pull @/sub d/sub; kv put @/sub/a 2", "- - - overwrite overwrite overwrite overwrite"},
	{"other cluster", "fetch @ OTHER; kv put @/a 2", "mismatch mismatch mismatch mismatch mismatch mismatch mismatch"},
	{"other cluster, copied", "fetch @ OTHER; copy; kv put @/a 2", "- - - - - - -"},
	{"copied", "fetch @; copy; kv put @/a 2", "- - - - - - -"},
}

// prepareFiles runs the steps of a row of originMatrix for a command, in a new working directory.
func prepareFiles(t *testing.T, steps, command, prefix, other string) {
	t.Chdir(t.TempDir())
	const document = "a: %q\nb: \"1\"\nc: \"1\"\nsub: {a: \"1\"}\n"
	clitest.EditFile(t, "seed.yaml", fmt.Sprintf(document, "1"))
	steps = strings.NewReplacer("@", prefix, "OTHER", "--http-addr "+other).Replace("kv load seed.yaml @; kv load seed.yaml @ OTHER; " + steps)
	for step := range strings.SplitSeq(steps, "; ") {
		switch verb, rest, _ := strings.Cut(step, " "); {
		case verb == "fetch":
			clitest.SucceedLines(t, "kv pull "+rest+" d", "kv render -o f.yaml "+rest)
		case verb == "edit":
			clitest.SaveByRename(t, "d/a", rest)
			clitest.SaveByRename(t, "f.yaml", regexp.MustCompile(`(?m)^a: .*`).ReplaceAllString(string(clitest.ContentsOf("f.yaml")), fmt.Sprintf("a: %q", rest)))
		case verb == "store" && strings.Contains(command, "f.yaml"):
			clitest.SucceedLines(t, "kv load f.yaml "+prefix)
		case verb == "store":
			clitest.SucceedLines(t, "kv sync d "+prefix)
		case verb == "copy":
			dir := t.TempDir()
			if err := os.CopyFS(dir, os.DirFS(".")); err != nil {
				t.Fatal(err)
			}
			t.Chdir(dir)
		default:
			clitest.SucceedLines(t, step)
		}
	}
}

func TestOrigin_GuardsEachCommandInEachState(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	clitest.StartInDirWithKeys(t, "k")
	other := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartInDirWithKeys(t, "k")
	for i, row := range originMatrix {
		for j, command := range fileCommands {
			flag, prefix := strings.Fields(row.cells)[j], fmt.Sprintf("p%d-%d", i, j)
			t.Run(row.state+"/"+command, func(t *testing.T) {
				prepareFiles(t, row.steps, command, prefix, other)
				line := strings.ReplaceAll(command, "@", prefix)
				if flag != "-" {
					if !strings.HasPrefix(line, "kv render") { // It has no dry run.
						clitest.WantLine(t, line+" --dry-run", 1, "--allow "+flag)
					}
					clitest.WantLine(t, line, 1, "--allow "+flag)
					line += " --allow " + flag
				}
				clitest.SucceedLines(t, line)
			})
			if flag == "-" || j > 2 {
				continue
			}
			t.Run(row.state+"/"+command+" --watch", func(t *testing.T) {
				prefix += "w"
				prepareFiles(t, row.steps, command, prefix, other)
				clitest.StartProcess(t, strings.Fields(strings.ReplaceAll(command, "@", prefix)+" --watch")...).Await("warning")
				clitest.SucceedLines(t, "kv put "+prefix+"/c followed")
				clitest.Eventually(t, "the watch writes", func() bool {
					return strings.Contains(string(cliutil.FileHead("d/c"))+string(cliutil.FileHead("f.yaml")), "followed")
				})
			})
		}
	}
}

func TestOrigin_ProtectsSecretsInDocumentsAndPublicFiles(t *testing.T) {
	long.Skip(t)
	clitest.StartInDirWithKeys(t, "k")
	open := "--http-addr=" + os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartInDirWithACLs(t, "app/A")
	for _, file := range []string{"f.yaml", "f.env"} {
		clitest.SucceedLines(t, "kv render app/ -o "+file)
		clitest.WantLine(t, "kv load "+file+" app/ "+open, 1, "expose")
		clitest.WantLine(t, "kv load "+file+" app/", 0, "no changes")
	}
	clitest.RedirectLine(t, "kv list app/", "A")
	clitest.SucceedLines(t, "kv put app/A secret")
	clitest.WantLine(t, "kv pull app/ . --force", 0, "all users")
	clitest.WantNoWarning(t, "kv put app/A rotated", "kv pull app/ .")
}

func TestKVFiles_ReportLeftoversButNotSessions(t *testing.T) {
	clitest.StartInDirWithKeys(t, "app/a")
	clitest.AcquireKeyAt(t, os.Getenv("HOLDFAST_HTTP_ADDR"), clitest.SucceedLines(t, "session create --behavior delete"), "app/held", "1")
	clitest.WantNoWarning(t, "kv render app/", "kv pull app/ d")
	clitest.SucceedLines(t, "kv delete app/a", "kv put app/n 1")
	clitest.WantLine(t, "kv pull app/ d", 0, "--prune would delete: a")
}
