package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// lostAttributes collects the keys from which a command removes an attribute that its user has not mentioned.
type lostAttributes struct{ ttls, flags []string }

// add records the write of next over old.
func (l *lostAttributes) add(old *command.Record, next command.Content) {
	if old.TTL != 0 && next.TTL == 0 {
		l.ttls = append(l.ttls, old.Key)
	}
	if isClientFlags(old.Flags) && !isClientFlags(next.Flags) {
		l.flags = append(l.flags, old.Key)
	}
}

// isClientFlags reports whether flags are set, and are not just the type of a document's value.
func isClientFlags(flags uint64) bool {
	return flags != 0 && (flags < command.DocumentFlags || flags >= command.DocumentFlags+2*command.DocumentPlainName)
}

// guard requires --force if any attribute is lost.
func (l *lostAttributes) guard(cmd *cobra.Command, advice string) error {
	var losses []string
	if len(l.ttls) > 0 {
		losses = append(losses, "these keys lose their TTL, and will no longer expire: "+cliutil.Some(l.ttls, namesShown))
	}
	if len(l.flags) > 0 {
		losses = append(losses, "these keys lose the flags that another client has set: "+cliutil.Some(l.flags, namesShown))
	}
	if len(losses) == 0 {
		return nil
	}
	return cliutil.Guard(cmd, "force", strings.Join(losses, "; "), advice)
}

// checkPut objects if kv put erases the value of a key, as a failed command in a pipeline does, or drops
// one of its attributes. If the key cannot be read, the write reports the cause.
func checkPut(cmd *cobra.Command, c *client.Client, key string, next command.Content, cas uint64) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), adviceTimeout)
	defer cancel()
	old, _, err := c.Get(ctx, key, client.Stale())
	if err != nil || cmd.Flags().Changed("cas") && cas < old.ModifyRevision {
		return nil
	}
	if len(next.Value) == 0 && len(old.Value) > 0 {
		hazard := fmt.Sprintf("the new value is empty, so it erases the value of %q", key)
		if err := cliutil.Guard(cmd, "allow-empty", hazard, "check the command or file that produced it"); err != nil {
			return err
		}
	}
	if old.Session != "" { // The holder itself may be the writer.
		fmt.Fprintf(cmd.ErrOrStderr(), "note: a session holds %q, and keeps its lock when the value changes\n", key)
	}
	var lost lostAttributes
	if lost.add(&old, next); cmd.Flags().Changed("flags") {
		lost.flags = nil
	}
	return lost.guard(cmd, "repeat the key's --ttl and --flags")
}
