package remotecopy

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// openTerminal returns the two ends of a pseudo-terminal.
func openTerminal(c *harness.Cluster) (keyboard, terminal *os.File) {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		c.T.Skip("no pseudo-terminal:", err)
	}
	c.T.Cleanup(func() { keyboard.Close() })
	c.Must(unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	c.Must(err)
	terminal, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	c.Must(err)
	c.T.Cleanup(func() { terminal.Close() })
	return keyboard, terminal
}

// runWithTerminal runs a command with a terminal as its standard input and types one line. It
// checks that the command succeeds or fails as expected and that its output contains all parts.
func runWithTerminal(c *harness.Cluster, typed string, succeeds bool, line string, parts ...string) {
	c.T.Helper()
	keyboard, terminal := openTerminal(c)
	_, err := keyboard.WriteString(typed + "\n")
	c.Must(err)

	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Bin, append(strings.Fields(line), "--http-addr", c.Nodes[0].HTTP)...)
	cmd.Stdin = terminal
	out, err := cmd.CombinedOutput()
	for _, part := range parts {
		if (err == nil) != succeeds || !strings.Contains(string(out), part) {
			c.T.Fatalf("holdfast %s: %v, want success %v and %q\n%s", line, err, succeeds, part, out)
		}
	}
}

func TestTransferCommands_ConfirmAndLogDestructiveChanges(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	for _, put := range []string{"a/new 1", "a/both 1", "b/both 2", "b/own 2"} {
		c.ExpectStatus(0, "kv put "+put)
	}
	export := c.FileWith("export", c.ExpectStatus(0, "kv export a/"))
	repair := []string{"b/new  would be created", "b/both  would be overwritten", "b/own  would be deleted at the target", "[y/N]", "nothing was changed"}
	for _, line := range []string{
		"copy send a/ --to here/b/ --mode repair -q",
		"copy send a/ --to here/b/ --mode repair --file " + export,
		"copy mirror a/ --to here/b/ --replace",
		"copy compare here/a/ here/b/ --repair a-to-b",
		"migrate from " + export + " --from-prefix a/ --prefix b --mode repair",
		"migrate to here/b/ a/ --replace",
	} {
		runWithTerminal(c, "n", false, line, repair...)
	}
	runWithTerminal(c, "n", false, "copy send a/ --to here/b/ --mode move", "a/new  would be deleted at the source", "conflict  a/both")
	c.ExpectStatus(0, "copy send a/ --to here/b/ --mode repair --dry-run", repair[:3]...)
	c.ExpectStatus(1, "copy compare here/a/ here/b/", "3 different")
	c.ExpectStatus(0, "copy jobs --json", "[]")

	runWithTerminal(c, "y", true, "copy send a/ --to here/b/ --mode overwrite", "2 sent")
	runWithTerminal(c, "", true, "copy send a/ --to here/c/", "2 sent")
	runWithTerminal(c, "n", true, "copy send a/ --to here/c/ --mode move --yes", "2 moved")
	c.AwaitLog(c.Nodes[0], "mode=move")
	c.ExpectStatus(0, "copy compare here/c/ here/b/ --repair a-to-b", "1 deleted") // without a terminal
	c.AwaitLog(c.Nodes[0], "prefix=b/ deleted=1")

	c.ExpectStatus(0, "copy mirror c/ --to here/d/ --id m")
	runWithTerminal(c, "n", false, "copy jobs end m", "here/d/", "nothing was changed")
	id := strings.Fields(strings.Split(c.ExpectStatus(0, "copy mirrors"), "\n")[1])[0]
	runWithTerminal(c, "n", false, "copy mirrors release "+id, `"d/"`, "nothing was changed")
	c.ExpectStatus(1, "kv put d/k 1")
	runWithTerminal(c, "y", true, "copy jobs end m", "deleted job m")
	c.AwaitLog(c.Nodes[0], "mirror released")
}

// confirmAfter runs a command at a terminal. It confirms one prompt after calling each function, declines any
// further one, and returns the rest of standard error.
func confirmAfter(c *harness.Cluster, line string, meanwhile ...func()) string {
	keyboard, terminal := openTerminal(c)
	ctx, cancel := context.WithTimeout(c.T.Context(), time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.Bin, append(strings.Fields(line), "--http-addr", c.Nodes[0].HTTP)...)
	cmd.Stdin = terminal
	pipe, err := cmd.StderrPipe()
	c.Must(cmp.Or(err, cmd.Start()))
	messages := bufio.NewReader(pipe)
	for _, change := range meanwhile {
		_, err = messages.ReadString(']')
		c.Must(err)
		change()
		_, err = keyboard.WriteString("y\n")
		c.Must(err)
	}
	_, err = keyboard.WriteString("n\n")
	c.Must(err)
	rest, _ := io.ReadAll(messages)
	_ = cmd.Wait() // the caller checks the effects
	c.Must(ctx.Err())
	return string(rest)
}

func TestPrompts_DoNotConfirmChangesThatWereMadeWhileTheyWaited(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	for _, line := range []string{"kv put a/1 1", "kv put a/2 1", "kv put a/3 1", "kv put a/4 1", "copy send a/ --to here/b/", "kv delete a/4"} {
		c.ExpectStatus(0, line)
	}
	confirmAfter(c, "copy send a/ --to here/b/ --mode repair", func() { c.ExpectStatus(0, "kv put b/late 1") })
	c.ExpectStatus(0, "kv get b/late")
	c.ExpectStatus(0, "kv put a/1 2")
	confirmAfter(c, "copy send a/ --to here/b/ --mode repair", func() { c.ExpectStatus(0, "kv delete a/1") })
	c.ExpectStatus(0, "kv get b/1")
}
