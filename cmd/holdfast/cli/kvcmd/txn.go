package kvcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/keyfile"
	"github.com/holdfast-db/holdfast/internal/util/jsondec"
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

			file, err := cliutil.ReadInput(cmd, args[0], cliutil.MaxInput)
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
			ctx, err := reviewTxn(cmd, c, ops)
			if err != nil {
				return err
			}

			res, meta, err := c.Txn(ctx, ops, opts...)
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
	review.AddFlags(cmd)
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
	if err := jsondec.DecodeStrictly(text, &wire); err != nil {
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
			return nil, problem.New(cliutil.DidYouMean(w.KV.Verb, known, "", "the verbs are "+strings.Join(known, ", ")),
				"operation %d has the unknown verb %q", i, w.KV.Verb)
		}
		var value []byte
		if w.KV.Value != nil && json.Unmarshal(w.KV.Value, &value) != nil {
			return nil, problem.New("encode the value, for example with the base64 command", "operation %d has a Value that is not a base64 string", i)
		}

		ops[i] = client.TxnOp{
			Verb:    verb,
			Key:     w.KV.Key,
			Value:   value,
			Flags:   w.KV.Flags,
			Index:   w.KV.Index,
			Session: w.KV.Session,
			Min:     w.KV.Min,
			Max:     w.KV.Max,
		}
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
		if err := checkIgnoredCondition(i, ops[i]); err != nil {
			return nil, err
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

// reviewTxn confirms the effects of a transaction that writes.
func reviewTxn(cmd *cobra.Command, c *client.Client, ops []client.TxnOp) (context.Context, error) {
	if !slices.ContainsFunc(ops, func(op client.TxnOp) bool { return op.Verb.Writes() }) {
		return cmd.Context(), nil
	}
	plan, err := client.DryRun(cmd.Context(), func(ctx context.Context) error {
		_, _, err := c.Txn(ctx, ops)
		return err
	})
	// A conflict is not an error here, because the transaction itself lists its failed operations.
	if e, ok := errors.AsType[*client.Error](err); err != nil && (!ok || e.Status != http.StatusConflict) {
		return nil, err
	}
	return review.Confirm(cmd, plan, "")
}

// checkIgnoredCondition rejects an operation that only looks conditional. A node accepts it, because
// Consul does, and Consul's clients rely on that.
func checkIgnoredCondition(i int, op client.TxnOp) error {
	is := func(verbs ...command.Verb) bool { return slices.Contains(verbs, op.Verb) }
	switch {
	case is(command.VerbIncr, command.VerbRenew): // A node rejects these itself.
	case op.Index != 0 && !is(command.VerbCAS, command.VerbDeleteCAS, command.VerbCheckIndex, command.VerbCheckTree):
		return problem.New("use cas, delete-cas, check-index or check-tree, or remove the field", "operation %d (%v) ignores its Index", i, op.Verb)
	case op.Session != "" && !is(command.VerbCheckSession, command.VerbLock, command.VerbUnlock):
		return problem.New("use lock, unlock or check-session, or remove the field", "operation %d (%v) ignores its Session", i, op.Verb)
	}
	return nil
}
