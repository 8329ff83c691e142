package cli

import (
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newMan() *cobra.Command {
	return &cobra.Command{
		Use:     "man DIR",
		Short:   "Generate a man page for each command",
		Example: "  holdfast man /usr/local/share/man/man1",
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := os.MkdirAll(args[0], 0o755)
			if err == nil {
				helpAsMarkdown(cmd.Root())
				err = doc.GenManTree(cmd.Root(), &doc.GenManHeader{Source: "Holdfast " + cliutil.Version, Manual: "Holdfast Manual"}, args[0])
			}
			if err != nil {
				return problem.File(args[0], err)
			}
			return nil
		},
	}
}

var markdownEscapes = strings.NewReplacer(`\`, `\\`, "*", `\*`, "_", `\_`, "<", `\<`, "`", "\\`", "[", `\[`)

// helpAsMarkdown converts the plain-text help of cmd and its subcommands to Markdown, which cobra's
// man page generator expects. Paragraphs with indented lines keep their layout.
func helpAsMarkdown(cmd *cobra.Command) {
	cmd.DisableAutoGenTag = true
	paragraphs := strings.Split(cmd.Long, "\n\n")
	for i, p := range paragraphs {
		if indented := "\n" + p; strings.Contains(indented, "\n ") || strings.Contains(indented, "\n\t") {
			paragraphs[i] = "```\n" + p + "\n```"
		} else {
			paragraphs[i] = markdownEscapes.Replace(p)
		}
	}
	cmd.Long = strings.Join(paragraphs, "\n\n")
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		_, usage := pflag.UnquoteUsage(f)
		f.Usage = markdownEscapes.Replace(usage)
	})
	for _, sub := range cmd.Commands() {
		helpAsMarkdown(sub)
	}
}
