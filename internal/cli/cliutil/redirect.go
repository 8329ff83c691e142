package cliutil

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// ProtectOutput prepares standard output for a secret. An empty file, as after a shell redirection, gets
// its atomicfile.RedirectedMode. A file with other contents, such as a log, keeps its mode.
func ProtectOutput(cmd *cobra.Command) { protectOutput(cmd, false) }

// ProtectValues is like ProtectOutput, for values that are read with a token. It changes only a new file, and only
// in strict mode, because existing scripts redirect values for a reader that runs as another user.
func ProtectValues(cmd *cobra.Command) {
	conn := Conn{flags: cmd.Flags()}
	conn.Token, _ = cmd.Flags().GetString("token")
	conn.AuthMethod, _ = cmd.Flags().GetString("auth-method")
	if Strict() && conn.Authenticates() {
		protectOutput(cmd, true)
	}
}

func protectOutput(cmd *cobra.Command, keepPublic bool) {
	f, ok := termsafe.Unwrap(cmd.OutOrStdout()).(*os.File)
	if !ok {
		return
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	mode := info.Mode().Perm()
	exposed := mode&0o044 != 0
	if info.Size() == 0 {
		if next := atomicfile.RedirectedMode(f, info, keepPublic); next == mode || f.Chmod(next) == nil {
			exposed = next&0o004 != 0
		}
	}
	if exposed {
		Warner(cmd)(fmt.Sprintf("other users may be able to read the output file, which has mode %04o; restrict it with chmod 600", mode))
	}
}
