package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// checkTokenFiles reports a token file that seems to hold another secret, which the command would send to a server.
func checkTokenFiles(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !strings.HasSuffix(f.Name, "token-file") {
			return
		}
		paths := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			paths = list.GetSlice()
		}
		for _, path := range paths {
			if kind := cliutil.SecretKind(cliutil.FileHead(path)); kind != "" && err == nil {
				err = cliutil.Guard(cmd, "", fmt.Sprintf("--%s %s looks like %s", f.Name, path, kind), "name the file with the token, or unset "+cliutil.StrictVariable+" if this is one")
			}
		}
	})
	return err
}
