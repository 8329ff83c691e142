package operatorcmd

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newSafeguards() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "safeguards [enforce|warn]",
		Short: "Show or set whether the cluster enforces safeguards",
		Long: `Show or set how the HTTP API treats a request with harmful effects, such as
exposing keys. With "enforce", the default, it refuses the request unless the
parameter allow accepts them. With "warn", it only reports them. The CLI always
refuses them, and plain writes and Consul's clients are not affected.`,
		Example:   `  holdfast operator safeguards`,
		Args:      cliutil.Args(0, 1),
		ValidArgs: []string{"enforce", "warn"},
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) (err error) {
		var setting command.Safeguards
		switch {
		case len(args) == 0:
			setting, _, err = c.Safeguards(cmd.Context())
		case slices.Contains(cmd.ValidArgs, args[0]):
			setting.Enforced = args[0] == "enforce"
			_, err = c.SetSafeguards(cmd.Context(), setting)
		default:
			err = problem.New("use enforce or warn", "invalid setting %q", args[0])
		}
		if err != nil {
			return err
		}
		if setting.Enforced {
			return conn.Line(cmd, setting, "safeguards are enforced")
		}
		return conn.Line(cmd, setting, "safeguards only warn")
	})
}
