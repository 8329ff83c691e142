package cli

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newSession() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "session",
		Short: "Create, list, renew and destroy sessions",
	}
	return group(cmd, newSessionCreate(), newSessionList(), newSessionRenew(), newSessionDestroy())
}

func newSessionList() *cobra.Command {
	var (
		conn  cliutil.Conn
		reads readFlags
	)
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List all sessions",
		Example: `  holdfast session list`,
		Args:    cliutil.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, opts, err := reads.open(cmd, &conn)
			if err != nil {
				return err
			}
			sessions, meta, err := c.Sessions(cmd.Context(), opts...)
			if err != nil {
				return err
			}
			reads.report(cmd.ErrOrStderr(), meta)
			if meta.Edge {
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: this node is an edge, which lists only the sessions of site %s\n", meta.Site)
			}
			return wideTable(cmd, &conn, sessions, sessionRows(sessions), 0)
		},
	}
	conn.Add(cmd)
	reads.add(cmd)
	return cmd
}

func sessionRows(sessions []client.Session) [][]string {
	rows := [][]string{{"ID", "NAME", "NODE", "TTL", "BEHAVIOR", "LOCK DELAY", "REVISION"}}
	for _, s := range sessions {
		ttl, delay := cmp.Or(s.TTL, "none"), "0s"
		if s.LockDelay != nil {
			delay = s.LockDelay.String()
		}
		rows = append(rows, []string{s.ID, excerpt([]byte(s.Name)), s.Node, ttl, string(s.Behavior), delay, fmt.Sprint(s.CreateIndex)})
	}
	return rows
}

// destroyReport is the JSON output of session destroy.
type destroyReport struct {
	writeReport
	Existed bool
}

func newSessionDestroy() *cobra.Command {
	var (
		conn  cliutil.Conn
		waits waitFlags
	)
	cmd := &cobra.Command{
		Use:   "destroy ID",
		Short: "Destroy a session and release its locks",
		Long: `Destroy a session. The keys that it holds are released, or deleted if the
session's behaviour is "delete", and cannot be locked again until its lock-delay
has passed. Destroying a session that does not exist is not an error.`,
		Example: `  holdfast session destroy adf4238a-882b-9ddc-4a9d-5b6758e4159e`,
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return problem.New("find the ID with holdfast session list", "the session ID is empty")
			}
			opts, err := waits.options(cmd)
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
			meta, err := c.DestroySessionWith(cmd.Context(), args[0], opts...)
			if err == nil {
				err = waits.checkWrite(meta)
			}
			if err != nil {
				return err
			}
			existed := !errors.Is(absent, command.ErrSessionNotFound)
			report := destroyReport{writeReport{OK: true, Index: meta.Index}, existed}
			if !existed {
				return conn.Line(cmd, report, "there was no session %s; list the sessions with holdfast session list", args[0])
			}
			return conn.Line(cmd, report, "destroyed session %s at index %d", args[0], meta.Index)
		},
	}
	conn.Add(cmd)
	waits.add(cmd)
	return cmd
}
