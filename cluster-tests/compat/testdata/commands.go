package cli

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// An overlay adds this file to cmd/holdfast/cli, so that the binary prints the commands and flags that its help shows, and exits.
func init() {
	root := newRoot(nil)
	addBuiltins(root)
	root.InitDefaultVersionFlag()
	printCommandTree(root.Name(), root)
	os.Exit(0)
}

func printCommandTree(path string, cmd *cobra.Command) {
	if cmd.Hidden {
		return
	}
	fmt.Println("command", path)
	cmd.InitDefaultHelpFlag() // also adds the inherited flags
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Hidden && f.Name != "yes" && f.Name != "allow" { // the manual shows them, although they may have no effect
			return
		}
		kind := strings.TrimSuffix(f.Value.Type(), "64")
		if f.NoOptDefVal != "" {
			kind = "[" + kind + "]" // the value is optional
		}
		fmt.Printf("flag %s --%s %s\n", path, f.Name, kind)
		if f.Shorthand != "" {
			fmt.Printf("flag %s --%s -%s\n", path, f.Name, f.Shorthand)
		}
		if cliutil.IsSetting(cmd, f) {
			fmt.Println("env", path, cliutil.EnvName(f.Name))
		}
	})
	for _, sub := range cmd.Commands() {
		for _, name := range append([]string{sub.Name()}, sub.Aliases...) {
			printCommandTree(path+" "+name, sub)
		}
	}
}
