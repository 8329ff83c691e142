package initcmd

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
)

// shellPath returns a path as the user would type it.
func shellPath(elements ...string) string { return cliutil.ShellQuote(filepath.Join(elements...)) }

// printStart explains how to start the nodes. local is set if the whole cluster runs on this machine.
func printStart(w io.Writer, dir string, local bool, nodes ...node) {
	if local {
		fmt.Fprintln(w, "\nStart each new node:")
		for _, n := range nodes {
			fmt.Fprintf(w, "  holdfast agent --config %s &\n", shellPath(dir, n.Name, configFile))
		}
		return
	}
	fmt.Fprintln(w, "\nCopy each new directory to its host:")
	for _, n := range nodes {
		fmt.Fprintf(w, "  %s to %s\n", shellPath(dir, n.Name), n.Host)
	}
	fmt.Fprintf(w, `Start the node there, as in:
  holdfast agent --config %[1]s/holdfast.yaml
or, with the deb or rpm package:
  sudo install -o holdfast -g holdfast -m 600 %[1]s/* /etc/holdfast/
  sudo systemctl enable --now holdfast
`, nodes[0].Name)
}

// printBackupNeeds explains what the hosts need for the backup, which may be nil.
func printBackupNeeds(w io.Writer, b *command.BackupSettings) {
	switch {
	case b == nil:
		fmt.Fprintln(w, "\nThe cluster has no backup. Once it runs, add one with holdfast backup set.")
		return
	case strings.Contains(b.To, "://"):
		fmt.Fprintln(w, "\nFor the backup, each voter and learner needs S3 credentials, which these files\n"+
			"do not contain. The packaged service reads AWS_ACCESS_KEY_ID and\nAWS_SECRET_ACCESS_KEY from /etc/holdfast/holdfast.env.")
	default:
		fmt.Fprintf(w, "\nFor the backup, %s must be the same storage on all\n"+
			"voters and learners. The packaged service needs the parent of the mount point\nin ReadWritePaths=.\n"+
			"Holdfast creates only the last directory of the path. Keep it two levels below\n"+
			"the mount point, and create its parent on the volume: the backup then fails\n"+
			"instead of using the local disk if the volume is not mounted.\n", b.To)
	}
	if len(b.Recipients) == 0 {
		fmt.Fprintln(w, "The backup is not encrypted, because there is no --backup-recipient.")
	} else {
		fmt.Fprintln(w, "The backup cannot be restored without a recipient's secret key.")
	}
}

// printVerification explains how to check a new cluster, and what to keep.
func printVerification(w io.Writer, dir string) {
	fmt.Fprintf(w, `
About 15 seconds after the last voter has started, verify the cluster:
  . %s
  holdfast doctor

Keep a private copy of admin.env and tls-secret outside the cluster. Each gives
full access, and no backup contains them.
`, shellPath(dir, adminFile))
}

// printHostNeeds explains what the host of a new node needs.
func printHostNeeds(w io.Writer, n node, role command.Role) {
	if role != command.RoleEdge {
		fmt.Fprintln(w, "If the cluster has a backup, give the node the same access to it as the voters.")
	}
	if !n.ListensEverywhere() && !isLoopback(n.Host) {
		fmt.Fprintf(w, "The host must keep the address %s. If DHCP can change it, use a host name.\n", n.Host)
	}
}
