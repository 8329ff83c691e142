package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// checkTxn applies the guards of kv put and kv delete to the operations of a transaction.
func checkTxn(cmd *cobra.Command, c *client.Client, ops []client.TxnOp) error {
	for i, op := range ops {
		err := checkIgnoredCondition(cmd, i, op)
		if err == nil && op.Verb == command.VerbDeleteTree {
			err = checkTreeDelete(cmd, c, i, op.Key)
		}
		if err != nil {
			return err
		}
	}
	var (
		lost lostAttributes
		held []string
	)
	stored := readWrittenKeys(cmd.Context(), c, ops)
	for _, op := range ops {
		switch old := stored[op.Key]; {
		case op.Verb == command.VerbDeleteTree:
			held = append(held, heldKeys(cmd, c, op.Key)...)
		case op.Verb.Deletes() && old.Session != "":
			held = append(held, op.Key)
		case op.Verb == command.VerbSet, op.Verb == command.VerbCAS && op.Index >= old.ModifyRevision:
			lost.add(&old, command.Content{Flags: op.Flags, TTL: op.TTL})
		}
	}
	// A transaction that names the session of a key comes from its holder.
	held = slices.DeleteFunc(held, func(key string) bool {
		return slices.ContainsFunc(ops, func(op client.TxnOp) bool { return op.Key == key && checksSession(op.Verb) })
	})
	if err := guardHeldKeys(cmd, "", held...); err != nil {
		return err
	}
	return lost.guard(cmd, "repeat TTL and Flags in their operations")
}

func checksSession(v command.Verb) bool {
	return v == command.VerbCheckSession || v == command.VerbLock || v == command.VerbUnlock
}

// checkIgnoredCondition objects to an operation that only looks conditional. A node accepts it, because
// Consul does, and Consul's clients rely on that.
func checkIgnoredCondition(cmd *cobra.Command, i int, op client.TxnOp) error {
	checksIndex := slices.Contains([]command.Verb{command.VerbCAS, command.VerbDeleteCAS, command.VerbCheckIndex, command.VerbCheckTree}, op.Verb)
	switch {
	case op.Verb == command.VerbIncr, op.Verb == command.VerbRenew: // A node rejects these itself.
	case op.Index != 0 && !checksIndex:
		return cliutil.Guard(cmd, "", fmt.Sprintf("operation %d (%v) ignores its Index", i, op.Verb), "use cas, delete-cas, check-index or check-tree, or remove the field")
	case op.Session != "" && !checksSession(op.Verb):
		return cliutil.Guard(cmd, "", fmt.Sprintf("operation %d (%v) ignores its Session", i, op.Verb), "use lock, unlock or check-session, or remove the field")
	}
	return nil
}

// checkTreeDelete requires --all if a delete-tree selects every key, or other keys through a missing slash.
func checkTreeDelete(cmd *cobra.Command, c *client.Client, i int, prefix string) error {
	if prefix == "" {
		return cliutil.Guard(cmd, "all", fmt.Sprintf("operation %d is a delete-tree with an empty Key, which deletes every key", i), "set its Key to a prefix")
	}
	return checkMissingSlash(cmd, c, prefix, "all")
}

// readWrittenKeys returns the records of the single keys that ops write. If they cannot be read, the
// transaction itself reports the cause.
func readWrittenKeys(ctx context.Context, c *client.Client, ops []client.TxnOp) map[string]command.Record {
	var reads []client.TxnOp
	for _, op := range ops {
		if op.Verb.Writes() && !op.Verb.IsTree() {
			reads = append(reads, client.TxnOp{Verb: command.VerbGetOrEmpty, Key: op.Key})
		}
	}
	if len(reads) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	res, _, err := c.Txn(ctx, reads)
	if err != nil || len(res.Records) != len(reads) {
		return nil
	}
	stored := map[string]command.Record{}
	for i, op := range reads {
		stored[op.Key] = res.Records[i]
	}
	return stored
}
