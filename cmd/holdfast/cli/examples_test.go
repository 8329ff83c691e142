package cli

import (
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestExamples_UseExistingCommandsAndFlags(t *testing.T) {
	invocation := regexp.MustCompile(`(?m)(?:^  |\| )holdfast (.*)`)
	root := newRoot(nil)
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, m := range invocation.FindAllStringSubmatch(strings.ReplaceAll(cmd.Example, "\\\n", ""), -1) {
			line, _, _ := strings.Cut(m[1], " -- ")
			line, _, _ = strings.Cut(line, " | ")
			words := strings.Fields(line)
			target, _, err := root.Find(words)
			if err != nil {
				t.Errorf("%s: %v", line, err)
				continue
			}
			for _, word := range words {
				name, isFlag := strings.CutPrefix(word, "--")
				if name, _, _ = strings.Cut(name, "="); isFlag && name != "help" && target.Flag(name) == nil {
					t.Errorf("%s: %s has no flag --%s", line, target.CommandPath(), name)
				}
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(root)
}
