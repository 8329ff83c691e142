package kvcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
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
		lost guard.LostAttributes
		held []string
	)
	flags := []string{"force"}
	if slices.ContainsFunc(ops, func(op client.TxnOp) bool {
		return (op.Verb == command.VerbSet || op.Verb == command.VerbCAS) && len(op.Value) == 0
	}) {
		flags = append(flags, "allow-empty")
	}
	stored := map[string]command.Record{}
	read := func(ctx context.Context) error { return readWrittenKeys(ctx, c, ops, stored) }
	if err := guard.Read(cmd, "the keys that the transaction changes", read, flags...); err != nil {
		return err
	}
	for _, op := range ops {
		switch old := stored[op.Key]; {
		case op.Verb == command.VerbDeleteTree:
			inTree, err := heldKeys(cmd, c, op.Key)
			if err != nil {
				return err
			}
			held = append(held, inTree...)
		case op.Verb.Deletes() && old.Session != "":
			held = append(held, op.Key)
		case op.Verb == command.VerbSet, op.Verb == command.VerbCAS && op.Index >= old.ModifyRevision:
			if err := checkErasure(cmd, old, op.Value); err != nil {
				return err
			}
			lost.Add(&old, command.Content{Flags: op.Flags, TTL: op.TTL})
		case op.Verb.Writes() && op.Verb != command.VerbCAS:
			lost.AddTTL(&old, op.TTL)
		}
	}
	// A transaction that names the session of a key comes from its holder.
	held = slices.DeleteFunc(held, func(key string) bool {
		holder := stored[key].Session // empty if the key was not read
		return slices.ContainsFunc(ops, func(op client.TxnOp) bool {
			return op.Key == key && checksSession(op.Verb) && (holder == "" || holder == op.Session)
		})
	})
	if err := guardHeldKeys(cmd, "", held...); err != nil {
		return err
	}
	return lost.Check(cmd, "force", "repeat their current TTL and Flags in the operations")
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
	return guard.CheckMissingSlash(cmd, c, prefix, "all")
}

// readWrittenKeys adds the records of the single keys that ops write to stored, except for the unreadable ones.
func readWrittenKeys(ctx context.Context, c *client.Client, ops []client.TxnOp, stored map[string]command.Record) error {
	var reads []client.TxnOp
	for _, op := range ops {
		if op.Verb.Writes() && !op.Verb.IsTree() {
			reads = append(reads, client.TxnOp{Verb: command.VerbGetOrEmpty, Key: op.Key})
		}
	}
	if len(reads) == 0 {
		return nil
	}
	// A remote site serves a transaction that only reads from its replica, so a consistent read makes it catch up first.
	if _, _, err := c.Get(ctx, reads[0].Key, client.Consistent()); err != nil && !guard.IsUnreadable(err) {
		return err
	}
	res, _, err := c.Txn(ctx, reads)
	if err != nil && !guard.IsUnreadable(err) {
		return err
	}
	for i, op := range reads {
		if err == nil && len(res.Records) == len(reads) {
			stored[op.Key] = res.Records[i]
			continue
		}
		// One unreadable key, or the total size of the values, fails the whole transaction.
		record, _, err := c.Get(ctx, op.Key, client.Consistent())
		if err != nil && !guard.IsUnreadable(err) {
			return err
		}
		stored[op.Key] = record
	}
	return nil
}
