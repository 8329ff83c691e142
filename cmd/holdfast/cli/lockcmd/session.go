package lockcmd

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// NewSessionCommand returns the command "holdfast session".
func NewSessionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "session",
		Short: "Create, list, renew and destroy sessions",
	}
	return cliutil.Group(cmd, newSessionCreate(), newSessionList(), newSessionRenew(), newSessionDestroy())
}

func newSessionList() *cobra.Command {
	var (
		conn  cliutil.Conn
		reads consistency.ReadFlags
	)
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List all sessions",
		Example: `  holdfast session list`,
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, opts, err := reads.Open(cmd, &conn)
			if err != nil {
				return err
			}
			sessions, meta, err := c.Sessions(cmd.Context(), opts...)
			if err != nil {
				return err
			}
			reads.Report(cmd.ErrOrStderr(), meta)
			if meta.Edge {
				cmd.PrintErrf("warning: this node is an edge, which lists only the sessions of site %s\n", meta.Site)
			}
			return display.WideTable(cmd, &conn, sessions, sessionRows(sessions), 0)
		},
	}
	conn.Add(cmd)
	reads.Add(cmd)
	return cmd
}

func sessionRows(sessions []client.Session) [][]string {
	rows := [][]string{{"ID", "NAME", "NODE", "TTL", "BEHAVIOR", "LOCK DELAY", "REVISION"}}
	for _, s := range sessions {
		ttl, delay := cmp.Or(s.TTL, "none"), "0s"
		if s.LockDelay != nil {
			delay = s.LockDelay.String()
		}
		rows = append(rows, []string{s.ID, display.Excerpt([]byte(s.Name)), s.Node, ttl, string(s.Behavior), delay, fmt.Sprint(s.CreateIndex)})
	}
	if slices.ContainsFunc(sessions, func(s client.Session) bool { return s.Owner != "" }) {
		rows[0] = append(rows[0], "OWNER")
		for i, s := range sessions {
			rows[1+i] = append(rows[1+i], s.Owner)
		}
	}
	return rows
}

// destroyReport is the JSON output of session destroy.
type destroyReport struct {
	display.WriteReport
	Existed bool
}

func newSessionDestroy() *cobra.Command {
	var (
		conn  cliutil.Conn
		waits consistency.WaitFlags
		force bool
	)
	cmd := &cobra.Command{
		Use:   "destroy ID",
		Short: "Destroy a session and release its locks",
		Long: `Destroy a session. The keys that it holds are released, or deleted if the
session's behaviour is "delete". Destroying a session that does not exist is not
an error.

Its locks are free after its lock-delay, as in Consul. The locks of "holdfast
lock", the Go client and /v1/lock also wait for the session's TTL, because their
holder may be cut off and still running. If you know that it has stopped, use
--force. At a voter or learner, --force also ends the waits that an earlier
destroy or the deletion of a key has started.`,
		Example: `  holdfast session destroy adf4238a-882b-9ddc-4a9d-5b6758e4159e`,
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return problem.New("find the ID with holdfast session list", "the session ID is empty")
			}
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}

			c, err := conn.Open()
			if err != nil {
				return err
			}

			// Look the session up first, because destroying a missing session gets the same
			// response.
			_, _, absent := c.Session(cmd.Context(), args[0], client.Consistent())
			existed := !errors.Is(absent, command.ErrSessionNotFound)

			var meta client.Meta
			if force || !existed {
				meta, err = c.DestroySessionWith(cmd.Context(), args[0], opts...)
			} else {
				meta, err = revokeSession(cmd, c, args[0], opts)
			}
			if err == nil {
				err = waits.CheckWrite(meta)
			}
			if err != nil {
				return err
			}

			report := destroyReport{display.WriteReport{OK: true, Index: meta.Index}, existed}
			if force {
				if freed, err := freeRetainedLocks(cmd, c, args[0], existed); err != nil {
					return err
				} else if len(freed) > 0 {
					return conn.Line(cmd, report, "session %s has ended, and these locks no longer wait for it: %q", args[0], freed)
				}
			}
			if !existed {
				return conn.Line(cmd, report, "there was no session %s; list the sessions with holdfast session list", args[0])
			}
			return conn.Line(cmd, report, "destroyed session %s at index %d", args[0], meta.Index)
		},
	}

	conn.Add(cmd)
	waits.Add(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "free the locks after only the lock-delay, because the session's client has stopped")
	return cmd
}

// freeRetainedLocks ends the waits for a session that has ended, and returns their keys. A repeated destroy must
// not do that by itself, because a client may send one before its work has stopped. If the command has just
// destroyed the session, an incomplete list of locks is only a warning.
func freeRetainedLocks(cmd *cobra.Command, c *client.Client, id string, destroyed bool) (freed []string, _ error) {
	retained, _, unlisted := c.RetainedLocks(cmd.Context(), "", client.Consistent())
	for key, session := range retained {
		if session != id {
			continue
		}
		if _, _, err := c.Put(cmd.Context(), key, nil, client.Release(id)); err != nil {
			return nil, fmt.Errorf("the session has ended, but the lock on %q may still wait for it: %w", key, err)
		}
		freed = append(freed, key)
	}
	remedy := "end a wait with PUT /v1/kv/KEY?release=" + id
	switch {
	case unlisted != nil && !destroyed:
		return nil, problem.New(remedy, "cannot find all locks that wait for the session: %w", unlisted)
	case unlisted != nil:
		cmd.PrintErrf("warning: cannot find all locks that wait for the session: %v; %s\n", unlisted, remedy)
	case len(freed) == 0 && !destroyed:
		cmd.PrintErrln("note: no lock was freed; if one still waits for the session, use a voter or learner, and a token that may write its key")
	}
	slices.Sort(freed)
	return freed, nil
}

// revokeSession destroys a session, and gives the holder of a queued lock time to stop.
func revokeSession(cmd *cobra.Command, c *client.Client, id string, opts []client.WriteOption) (client.Meta, error) {
	meta, err := c.RevokeSession(cmd.Context(), id, append(opts, client.OnlyQueued())...)
	if err != nil {
		return meta, err
	}
	retained, _, _ := c.RetainedLocks(cmd.Context(), "") // only for the note
	if slices.Contains(slices.Collect(maps.Values(retained)), id) {
		cmd.PrintErrln("note: the session's locks stay unavailable for its TTL plus its lock-delay, so that its client can stop; once it has, repeat the command with --force")
	}
	return meta, nil
}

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
			if consistency.Failed(err) {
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
