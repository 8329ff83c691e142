package cli

import (
	"cmp"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/consistency"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// maxLockDelay is the longest lock delay. Like Consul, a node accepts a longer one and shortens it.
const maxLockDelay = time.Minute

// createReport is the JSON output of session create.
type createReport struct {
	display.WriteReport
	ID string
}

func newSessionCreate() *cobra.Command {
	var (
		conn       cliutil.Conn
		waits      consistency.WaitFlags
		session    client.Session
		ttl, delay time.Duration
		behavior   string
	)
	cmd := &cobra.Command{
		Use:   "create",
		Short: "Create a session",
		Long: `Create a session, and print its ID. A session with a TTL expires unless
"holdfast session renew" is run within that time. A session without one lasts,
and holds its locks, until it is destroyed.

To run a command under a lock, use "holdfast lock", which manages its own session.`,
		Example: `  holdfast session create --name deploy --ttl 30s`,
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			session.Behavior, session.LockDelay = client.Behavior(cmp.Or(behavior, string(command.BehaviorRelease))), new(client.Duration(delay))
			switch {
			case cmd.Flags().Changed("ttl") && ttl <= 0:
				return problem.New("use a duration such as 30s, or omit --ttl for a session that does not expire", "--ttl must be positive, not %v", ttl)
			case delay < 0 || delay > maxLockDelay:
				return problem.New("use a duration such as 15s", "--lock-delay must be between 0s and %v, not %v", maxLockDelay, delay)
			case session.Behavior != command.BehaviorRelease && session.Behavior != command.BehaviorDelete:
				return problem.New("use release or delete", "--behavior %q is unknown", behavior)
			case ttl > 0:
				session.TTL = ttl.String()
			}
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}
			c, err := conn.Open()
			if err != nil {
				return err
			}
			id, meta, err := c.CreateSession(cmd.Context(), session, opts...)
			if err != nil {
				return err
			}
			// The session exists even if the wait has failed, so the caller needs its ID.
			return cmp.Or(conn.Line(cmd, createReport{display.WriteReport{OK: true, Index: meta.Index}, id}, "%s", id), waits.CheckWrite(meta))
		},
	}
	conn.Add(cmd)
	waits.Add(cmd)
	fs := cmd.Flags()
	fs.StringVar(&session.Name, "name", "", "name of the session, which listings show")
	fs.StringVar(&session.Node, "node", "", "node `name` that ACL rules for the session match (default: the responding node)")
	fs.DurationVar(&ttl, "ttl", 0, "minimum time that the session lasts without a renewal (default: no expiry)")
	fs.DurationVar(&delay, "lock-delay", 15*time.Second, "time after the end of the session during which its locks cannot be acquired")
	fs.StringVar(&behavior, "behavior", string(command.BehaviorRelease), "action on the session's locked keys when it ends: release or delete")
	return cmd
}

func newSessionRenew() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "renew ID",
		Short:   "Restart the TTL of a session",
		Long:    `Restart the TTL of a session. The command fails if the session has expired or was destroyed.`,
		Example: `  holdfast session renew adf4238a-882b-9ddc-4a9d-5b6758e4159e`,
		Args:    cliutil.Args(1, 1),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		if args[0] == "" {
			return problem.New("find the ID with holdfast session list", "the session ID is empty")
		}
		s, _, err := c.RenewSession(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return conn.Line(cmd, s, "renewed session %s, whose TTL is %s", s.ID, cmp.Or(s.TTL, "unlimited"))
	})
}
