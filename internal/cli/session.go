package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/consistency"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

func newSession() *cobra.Command {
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
				fmt.Fprintf(cmd.ErrOrStderr(), "warning: this node is an edge, which lists only the sessions of site %s\n", meta.Site)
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

The session's client may be cut off and still running. On a terminal and in
strict mode, its locks and semaphores therefore stay unavailable for the
session's TTL plus its lock-delay. Otherwise the command only warns. If you
know that the client has stopped, use --force. At a voter or learner, --force
also ends the waits that an earlier destroy or the deletion of a key has started.`,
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
			s, _, absent := c.Session(cmd.Context(), args[0], client.Consistent())
			existed := !errors.Is(absent, command.ErrSessionNotFound)
			var meta client.Meta
			switch ttl, _ := time.ParseDuration(s.TTL); {
			case force || !existed:
				meta, err = c.DestroySessionWith(cmd.Context(), args[0], opts...)
			case absent == nil && ttl == 0:
				meta, err = destroyGuarded(cmd, c, args[0], "the session has no TTL", opts)
			case !cliutil.MustConfirm(cmd, false): // a script may be the session's own client, and lock again at once
				meta, err = destroyGuarded(cmd, c, args[0], "a script waits for the session's TTL only in strict mode", opts)
			default:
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
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: cannot find all locks that wait for the session: %v; %s\n", unlisted, remedy)
	case len(freed) == 0 && !destroyed:
		fmt.Fprintln(cmd.ErrOrStderr(), "note: no lock was freed; if one still waits for the session, use a voter or learner, and a token that may write its key")
	}
	slices.Sort(freed)
	return freed, nil
}

// revokeSession destroys a session, and gives its client time to stop if the cluster supports that.
func revokeSession(cmd *cobra.Command, c *client.Client, id string, opts []client.WriteOption) (client.Meta, error) {
	meta, err := c.RevokeSession(cmd.Context(), id, opts...)
	if errors.Is(err, command.ErrCommandLevel) {
		return destroyGuarded(cmd, c, id, "waiting for the session's TTL needs protocol version 8", opts)
	}
	if err == nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "note: any locks of the session stay unavailable for its TTL plus its lock-delay, so that its client can stop; once it has, repeat the command with --force")
	}
	return meta, err
}

// destroyGuarded destroys a session whose client cannot be waited for, for the given reason.
func destroyGuarded(cmd *cobra.Command, c *client.Client, id, reason string, opts []client.WriteOption) (client.Meta, error) {
	if err := cliutil.Guard(cmd, "force", reason+", so its locks can get a second holder while its client is still running", "let the client end its session"); err != nil {
		return client.Meta{}, err
	}
	return c.DestroySessionWith(cmd.Context(), id, opts...)
}
