package kvcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/consistency"
	"github.com/holdfast-db/holdfast/internal/cli/display"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/keyfile"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// txnReport is the JSON output of txn.
type txnReport struct {
	OK      bool
	Results []display.Entry
	Errors  []client.TxnError
}

// NewTxnCommand returns the command "holdfast txn".
func NewTxnCommand() *cobra.Command {
	var (
		conn  cliutil.Conn
		waits consistency.WaitFlags
	)
	cmd := &cobra.Command{
		Use:   "txn FILE",
		Short: "Run several operations as one atomic transaction",
		Long: `Run a transaction: either all operations are applied, or none. FILE, or "-" for
standard input, contains a JSON array of operations in Consul's transaction
format, with base64 values:

  [{"KV": {"Verb": "cas", "Key": "a", "Index": 12, "Value": "bmV3"}},
   {"KV": {"Verb": "get", "Key": "b"}}]

An operation that writes a value may have a "TTL", such as "60s". The verb renew
restarts a TTL, and incr adds "Delta" to a counter, within "Min" and "Max". The
results show no value for a key that was written, except by incr.

Exit status: 0 if the transaction was committed, 1 if it was rejected, 2 if the
cluster is unavailable, the outcome is unknown, or the transaction was committed
but --journaled or --await was not satisfied.`,
		Example: `  holdfast txn operations.json`,
		Args:    cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			opts, err := waits.Options(cmd)
			if err != nil {
				return err
			}
			file, err := cliutil.ReadInput(cmd, args[0])
			if err != nil {
				return err
			}
			ops, err := parseTxn(file)
			if err != nil {
				return keyfile.WrongFile(err, args[0], file)
			}
			c, err := conn.Open()
			if err != nil {
				return err
			}
			if err := checkTxn(cmd, c, ops); err != nil {
				return err
			}
			res, meta, err := c.Txn(cmd.Context(), ops, opts...)
			if err == nil && res.OK {
				err = waits.CheckWrite(meta)
			}
			if err != nil {
				return err
			}
			consistency.WarnIfFiltered(cmd.ErrOrStderr(), meta)
			return reportTxn(cmd, conn, ops, res, meta)
		},
	}
	conn.Add(cmd)
	conn.AddReason(cmd)
	waits.Add(cmd)
	cmd.Flags().Bool("force", false, "confirm deleting a key that a session holds, giving a TTL to a permanent key, or removing the TTL or the flags of a key")
	cmd.Flags().Bool("allow-empty", false, "accept a set or cas with an empty or missing Value although it erases the stored one")
	cmd.Flags().Bool("all", false, "confirm a delete-tree with an empty Key, which deletes every key, or with a Key such as app that matches both app/ and apple/")
	return cmd
}

// parseTxn parses operations in the JSON form of the HTTP API.
func parseTxn(file []byte) ([]client.TxnOp, error) {
	var wire []struct {
		KV *struct {
			Verb, Key, Session string
			Value              json.RawMessage
			Flags, Index       uint64
			TTL                string
			Delta, Min, Max    *int64
		}
	}
	text, err := cliutil.WholeText(file)
	if err != nil {
		return nil, problem.New(cliutil.SaveAsUTF8, "cannot read the operations: %w", err)
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := cliutil.PlainJSONError(cliutil.DecodeOnly(d, &wire)); err != nil {
		return nil, problem.New("see holdfast txn --help for the format", "cannot read the operations: %w", err)
	}
	ops := make([]client.TxnOp, len(wire))
	for i, w := range wire {
		if w.KV == nil {
			return nil, problem.New("see holdfast txn --help for the format", "operation %d has no KV field", i)
		}
		verb, ok := command.VerbNamed(w.KV.Verb)
		if !ok {
			known := command.VerbNames()
			return nil, problem.New(cliutil.DidYouMean(w.KV.Verb, known, "", "the verbs are "+strings.Join(known, ", ")), "operation %d has the unknown verb %q", i, w.KV.Verb)
		}
		var value []byte
		if w.KV.Value != nil && json.Unmarshal(w.KV.Value, &value) != nil {
			return nil, problem.New("encode the value, for example with the base64 command", "operation %d has a Value that is not a base64 string", i)
		}
		ops[i] = client.TxnOp{Verb: verb, Key: w.KV.Key, Value: value, Flags: w.KV.Flags, Index: w.KV.Index, Session: w.KV.Session, Min: w.KV.Min, Max: w.KV.Max}
		if w.KV.Delta != nil {
			ops[i].Delta = *w.KV.Delta
		} else if verb == command.VerbIncr {
			ops[i].Delta = 1
		}
		if w.KV.TTL != "" {
			if err := (*cliutil.TTLFlag)(&ops[i].TTL).Set(w.KV.TTL); err != nil {
				return nil, problem.New("use a duration such as 60s", "operation %d has an invalid TTL: %w", i, err)
			}
		}
	}
	return ops, nil
}

func reportTxn(cmd *cobra.Command, conn cliutil.Conn, ops []client.TxnOp, res client.TxnResult, meta client.Meta) error {
	w := cmd.OutOrStdout()
	var err error
	switch {
	case conn.JSON:
		err = cliutil.WriteJSON(w, txnReport{OK: res.OK, Results: display.EntriesOf(res.Records), Errors: res.Errors})
	case res.OK:
		if _, err = fmt.Fprintf(w, "%s committed at index %d\n", units.Plural(len(ops), "operation"), meta.Index); err == nil && len(res.Records) > 0 {
			rows := [][]string{{"KEY", "INDEX", "FLAGS", "VALUE"}}
			for _, r := range res.Records {
				rows = append(rows, []string{r.Key, fmt.Sprint(r.ModifyRevision), fmt.Sprint(r.Flags), display.Excerpt(r.Value)})
			}
			err = cliutil.Table(w, rows)
		}
	default:
		rows := [][]string{{"OPERATION", "VERB", "KEY", "PROBLEM"}}
		for _, e := range res.Errors {
			var verb, key string
			if e.OpIndex >= 0 && e.OpIndex < len(ops) {
				verb, key = ops[e.OpIndex].Verb.String(), ops[e.OpIndex].Key
			}
			rows = append(rows, []string{fmt.Sprint(e.OpIndex), verb, key, e.What})
		}
		err = cliutil.Table(w, rows)
	}
	if err == nil && !res.OK {
		err = problem.New("fix the errors listed above", "%s failed: %w", units.Plural(len(res.Errors), "operation"), cliutil.ErrTxn)
	}
	return err
}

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
