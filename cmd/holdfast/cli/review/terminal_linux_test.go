package review_test

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

// runOnTerminal runs a command line with the typed input, and returns its messages.
func runOnTerminal(t *testing.T, line, typed string) string {
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer user.Close()
	n, err := unix.IoctlGetUint32(int(user.Fd()), unix.TIOCGPTN)
	if err != nil || unix.IoctlSetPointerInt(int(user.Fd()), unix.TIOCSPTLCK, 0) != nil {
		t.Fatal("cannot unlock the terminal", err)
	}
	terminal, err := os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = user.WriteString(typed)
	clitest.Execute(t.Context(), strings.Fields(line), terminal, io.Discard, terminal, nil)
	_ = terminal.Close()
	shown, _ := io.ReadAll(user)
	return string(shown)
}

func TestConfirm_AsksOnceOnATerminal(t *testing.T) {
	for typed, want := range map[string]int32{"y\ny\n": 1, "n\ny\n": 0} {
		deletes := servePlan(t, &command.Plan{Effects: twoEffects})
		shown := runOnTerminal(t, "kv delete --recurse app", typed)
		if deletes.Load() != want || strings.Count(shown, "[y/N]") != 1 || strings.Count(shown, "effect: ") != 2 {
			t.Errorf("%d deletes after %q", deletes.Load(), shown)
		}
	}
}
