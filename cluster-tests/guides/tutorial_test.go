package guides

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

func TestTutorial(t *testing.T) {
	t.Parallel()
	followPage(t, "../../docs/start/tutorial.md", "", map[string]string{}, "bash", "curl")
}

// requireTools skips the test unless the programs are installed. CI's cluster stage installs them, and fails on such a skip.
func requireTools(t *testing.T, tools ...string) {
	t.Helper()
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			t.Skipf("this test runs only where %s is installed: %v", tool, err)
		}
	}
}

// followPage runs prelude and then the commands of a page in one bash shell, as a reader does. Every command
// must succeed, and every block must print the output that the page shows for it. free holds
// the replacements that the caller has chosen for the page's addresses.
func followPage(t *testing.T, path, prelude string, free map[string]string, tools ...string) {
	requireTools(t, tools...)
	steps := readTutorial(t, path)

	// Replace each address on the page with a free one.
	localize := func(text string) string {
		return tutorialAddress.ReplaceAllStringFunc(text, func(addr string) string {
			if free[addr] == "" {
				free[addr] = harness.FreePort(t)
			}
			return free[addr]
		})
	}
	home, outputs := t.TempDir(), t.TempDir()
	outputFile := func(s tutorialStep) string { return filepath.Join(outputs, fmt.Sprint(s.line)) }
	var script strings.Builder
	for _, s := range steps {
		fmt.Fprintf(&script, "exec > %q 2>&1\n%s", outputFile(s), localize(s.commands))
	}

	err := runTutorialScript(t, home, prelude+script.String())

	var last tutorialStep
	var lastOutput string
	for _, s := range steps {
		printed, readErr := os.ReadFile(outputFile(s))
		if readErr != nil {
			break // the script failed before this step
		}
		last, lastOutput = s, optionalLine.ReplaceAllString(string(printed), "")
		if !matchesShownOutput(localize(s.output), lastOutput) {
			t.Errorf("%s:%d: the commands\n%sprinted\n%sbut the page shows\n%s", path, s.line, s.commands, lastOutput, s.output)
		}
	}
	if err != nil {
		logs, _ := filepath.Glob(filepath.Join(home, "*", "*.log"))
		deeper, _ := filepath.Glob(filepath.Join(home, "*", "*", "*.log"))
		for _, log := range append(logs, deeper...) {
			t.Logf("end of %s:\n%s", strings.TrimPrefix(log, home), harness.LastLines(log, 8))
		}
		t.Fatalf("%s:%d: a command failed (%v) in\n%sOutput:\n%s", path, last.line, err, last.commands, lastOutput)
	}

	// The tutorial's last step must have stopped all nodes and deleted all files.
	for shown, addr := range free {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			t.Errorf("the tutorial leaves a node running at %s", shown)
		}
	}
	if left, _ := filepath.Glob(filepath.Join(home, "*")); len(left) > 0 {
		t.Errorf("the tutorial leaves files behind: %v", left)
	}
}

// tutorialStep is an "sh" block of the tutorial, with the "text" block that follows it. A step
// without a "text" block must print nothing.
type tutorialStep struct {
	line             int
	commands, output string
}

var (
	fencedBlock     = regexp.MustCompile("(?ms)^```(\\w*)\n(.*?)^```$")
	tutorialAddress = regexp.MustCompile(`127\.0\.0\.1:\d+`)
	// optionalLine matches the lines that depend on timing: bash's report that a background process was
	// killed, the warning at a site that has been cut off for a while, the progress of a rollout, and the warning
	// of a bootstrap in the second after a restart, before most voters have recorded their ACL flags.
	optionalLine = regexp.MustCompile(`(?m)^(.*: line \d+: +\d+ Killed|warning: the keys may be out of date|warning: the cluster's ACL mode is allow|[\d:]{8}  wave \d+ is ).*\n`)
)

// readTutorial returns the steps of the tutorial. It fails the test if the page has a code block
// that would go unchecked.
func readTutorial(t *testing.T, path string) (steps []tutorialStep) {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	page := string(content)
	blocks := fencedBlock.FindAllStringSubmatchIndex(page, -1)
	if fences := strings.Count(page, "```"); fences == 0 || fences != 2*len(blocks) {
		t.Fatalf("%s has %d code fences, but %d blocks that start at the left margin", path, fences, len(blocks))
	}
	for _, m := range blocks {
		line := 1 + strings.Count(page[:m[0]], "\n")
		switch language, body := page[m[2]:m[3]], page[m[4]:m[5]]; {
		case language == "sh":
			steps = append(steps, tutorialStep{line: line, commands: body})
		case language == "text" && len(steps) > 0 && steps[len(steps)-1].output == "":
			steps[len(steps)-1].output = body
		default:
			t.Fatalf(`%s:%d: want an "sh" block, or one "text" block with the output of an "sh" block`, path, line)
		}
	}
	return steps
}

// runTutorialScript runs a bash script in dir, with the binary under test in its PATH, and stops at
// the first command that fails. Processes that the script leaves running are killed when the test
// ends.
func runTutorialScript(t *testing.T, dir, script string) error {
	t.Helper()
	bin, err := harness.Binary()
	if err == nil {
		bin, err = filepath.Abs(bin)
	}
	if err != nil {
		t.Fatal(err)
	}
	tools := t.TempDir()
	if err := os.Symlink(bin, filepath.Join(tools, "holdfast")); err != nil {
		t.Fatal(err)
	}

	// The nodes are children of the shell, so DieWithParent does not reach them. Instead, a watchdog
	// kills the shell's process group when a pipe closes, which also happens if the test is killed.
	const prelude = "set -eu -o pipefail\n( { read -r <&3 || kill -KILL 0; } & )\n"
	watchdog, alive, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer watchdog.Close()
	t.Cleanup(func() { alive.Close() })

	file := filepath.Join(tools, "tutorial.sh")
	if err := os.WriteFile(file, []byte(prelude+script), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", file)
	cmd.Dir = dir
	// The environment has none of the caller's Holdfast, Consul or proxy settings.
	cmd.Env = []string{"PATH=" + tools + string(os.PathListSeparator) + os.Getenv("PATH"), "HOME=" + tools}
	cmd.ExtraFiles = []*os.File{watchdog}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Run(); err != nil {
		// Stop the nodes now, so that they do not write to dir while it is being deleted.
		if cmd.Process != nil {
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
		return err
	}
	return nil
}

// varyingOutput matches the parts of the output that differ between runs.
var varyingOutput = regexp.MustCompile(strings.Join([]string{
	`\d{4}-\d\d-\d\d \d\d:\d\d:\d\d`, // times
	`\b(\d+m)?\d+(\.\d+)? ?m?s\b`,    // durations
	`at (index|revision) \d+`,        // revisions, which also count changes of membership
	`Leader n\d \(\S+\)`,             // the winner of an election
	`n\d n\d-\w+ \S+ \w+ true \d+`,   // a voter's row in list-peers; the order is that of joining
}, "|"))

// matchesShownOutput reports whether got is the output that the page shows. It ignores the widths
// of columns and the parts that vary. In shown, "..." stands for any text within a line.
func matchesShownOutput(shown, got string) bool {
	normalize := func(text string) string {
		lines := strings.Split(strings.TrimSpace(text), "\n")
		for i, line := range lines {
			lines[i] = strings.Join(strings.Fields(line), " ")
		}
		return varyingOutput.ReplaceAllString(strings.Join(lines, "\n"), "<varies>")
	}
	pattern := strings.ReplaceAll(regexp.QuoteMeta(normalize(shown)), `\.\.\.`, ".*")
	return regexp.MustCompile("^" + pattern + "$").MatchString(normalize(got))
}
