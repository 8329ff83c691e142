package kvcmd

import (
	"context"
	"errors"
	"io"
	"iter"
	"math"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/review"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/kvexport"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// importCheck examines the input of kv import before anything is written.
type importCheck struct {
	cmd    *cobra.Command
	c      *client.Client
	file   *os.File
	prefix string // is added to each key
	source *command.BulkSource
	waits  []client.WriteOption
}

func newImportCheck(cmd *cobra.Command, c *client.Client, file *os.File, prefix string, waits []client.WriteOption) importCheck {
	source := origin.OfExport(file).Source()
	source.Prefix = ""  // The records have their full names.
	source.Revision = 0 // An import is meant to roll its keys back, so later writes are no effect.
	return importCheck{cmd, c, file, prefix, source, waits}
}

func (k importCheck) contents() io.Reader { return io.NewSectionReader(k.file, 0, math.MaxInt64) }

// isEmpty reports whether the input has no records.
func (k importCheck) isEmpty() bool {
	for range kvexport.ParsePairs(k.contents()) {
		return false
	}
	return true
}

// plan validates the input and returns its effects. Like the import, it outlasts an outage that is shorter than timeout.
func (k importCheck) plan(timeout time.Duration) (plan command.Plan, err error) {
	ctx, change := k.cmd.Context(), command.BulkChange{Prefix: strings.TrimLeft(k.prefix, "/"), Source: k.source}
	err = follow.AwaitCluster(ctx, timeout, k.cmd.ErrOrStderr(), func() (err error) {
		plan, err = kvexport.PlanImport(ctx, k.c, k.contents(), change)
		return err
	})
	// A token or an edge that may only write cannot plan. The node then checks the keys while it writes them.
	if cliutil.IsUnreadable(err) && cliutil.ErrorCode(err) != cliutil.CodeUnreachable && !isDryRun(k.cmd) {
		plan.Unchecked = err.Error()
	} else if err != nil {
		return plan, err
	}
	if isDryRun(k.cmd) {
		return plan, k.try(&plan)
	}
	return plan, k.checkSchemas(ctx)
}

// try sends the import as a dry run, in batches that hold more than a node can try at once. Its effects are in plan already.
func (k importCheck) try(plan *command.Plan) (err error) {
	next, stop := iter.Pull2(kvexport.ParsePairs(k.contents()))
	defer stop()
	more := true
	rest := func(yield func(client.Pair, error) bool) {
		for more {
			p, malformed, ok := next()
			more = ok && malformed == nil
			if more && !yield(p, nil) {
				return
			}
		}
	}
	for more && err == nil {
		var found command.Plan
		found, err = review.Check(k.cmd, func(ctx context.Context) error {
			_, err := k.c.Import(ctx, rest, client.ImportOptions{Prefix: k.prefix, BatchBytes: cliutil.MaxInput, WaitFor: k.waits})
			return err
		})
		plan.Merge(command.Plan{Unchecked: found.Unchecked})
	}
	return err
}

// checkSchemas validates the values, so that the import does not stop halfway. It leaves the node's other errors to
// the import, which retries them or says how far it got.
func (k importCheck) checkSchemas(ctx context.Context) error {
	err := k.c.ValidateValues(ctx, k.prefix, func(yield func(string, []byte) bool) {
		for p, err := range kvexport.ParsePairs(k.contents()) {
			if err != nil || (!p.Ephemeral && !yield(p.Key, p.Value)) {
				return
			}
		}
	})
	if errors.Is(err, command.ErrSchemaViolation) {
		return problem.New("correct or remove that record", "%w", err)
	}
	return nil
}
