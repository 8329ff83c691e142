package fsm

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// The state machine rejects a command that its switch does not know. This test finds such a command
// before a user does.
func TestDispatch_HasACaseForEveryCommand(t *testing.T) {
	dispatch, err := os.ReadFile("apply.go")
	if err != nil {
		t.Fatal(err)
	}
	kindMethod := regexp.MustCompile(`(?m)^func \((?:\w+ )?\*?(\w+)\) Kind\(\)`)
	files, _ := filepath.Glob("../command/*.go")
	found := 0
	for _, name := range files {
		source, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range kindMethod.FindAllSubmatch(source, -1) {
			found++
			inLog := string(match[1]) != "DryRun"
			if inLog && !bytes.Contains(dispatch, fmt.Appendf(nil, "case *command.%s:", match[1])) {
				t.Errorf("the state machine has no case for command.%s", match[1])
			}
		}
	}
	if found == 0 {
		t.Error("found no commands in the source")
	}
}
