package client

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// RevisionAt returns the revision that was current at time t. It returns [ErrCompacted] if
// t is before the start of the retained history.
func (c *Client) RevisionAt(ctx context.Context, t time.Time, opts ...ReadOption) (command.Found, error) {
	r := read(opts).request("/v1/revision")
	r.query.Set("at", t.UTC().Format(time.RFC3339Nano))
	return withoutMeta(call[command.Found](ctx, c, r))
}

// InBackup makes [Client.RevisionAt] also search the cluster's backup, and makes [Client.History]
// list the changes in the backup instead of those in history. Meta.Oldest is then the oldest revision
// after which the backup has no gap. Both return [ErrNoPointInTime] if the backup does not cover
// the request. An edge rejects the option.
func InBackup() ReadOption {
	return func(o *readOptions) { o.query.Set("in", command.SourceBackup) }
}

// ListInBackup returns the records that the cluster's backup has under prefix as of a revision. The token
// must be able to read the whole prefix. It fails as described for [InBackup].
func (c *Client) ListInBackup(ctx context.Context, prefix string, revision uint64) ([]command.Record, Meta, error) {
	if strings.HasPrefix(prefix, "/") {
		return nil, Meta{}, leadingSlashError("prefix", prefix)
	}
	o := read([]ReadOption{Stale(), InBackup()})
	o.query.Set("recurse", "")
	changes, a, err := c.changes(ctx, "/v1/history/"+prefix, Span{To: revision}, o)
	records := make([]command.Record, len(changes))
	for i, ch := range changes {
		records[i] = ch.Record
	}
	return records, a.meta, err
}

// UndoOptions configures [Client.Undo]. Set one of Time, Revision, Change and Archive, or select
// changes by range or author.
type UndoOptions struct {
	// Time or Revision is the point in time to roll back to. Change is a single revision to revert.
	// The cluster reads the old values from its history or, if they have been compacted, from its
	// backup.
	Time             time.Time
	Revision, Change uint64
	// Archive is a snapshot file that holds the state to roll back to.
	Archive io.ReadSeeker

	// FirstRevision and LastRevision select an inclusive range of revisions. Since and Until select
	// the changes made after Since and up to Until. A range without an end extends to the current
	// revision.
	FirstRevision, LastRevision uint64
	Since, Until                time.Time
	// Author selects the changes of one author: a token's description or accessor ID, a client's IP
	// address, or "reason:" followed by a reason. It can be combined with a range, Time, Revision
	// or Change. On its own, it selects from the whole history.
	//
	// A selection that matches no change fails with ErrKeyNotFound.
	Author string
	// Changes supplies the changes to select from, in place of the cluster's history. Each line is
	// one command.UndoChange in JSON. The changes of a key must be ordered oldest first, and begin
	// with the key's state before the range. Changes requires FirstRevision and LastRevision.
	Changes io.ReadSeeker

	// WaitFor holds Journaled and Await options. Unless they are satisfied, Undo
	// returns the summary with [ErrAwaitTimeout].
	WaitFor []WriteOption

	// DryRun reports the differences without changing anything.
	DryRun bool
	// Index, if not zero, repeats the plan of an earlier call, such as a dry run. Set it to the
	// Index field of that plan. Undo then makes only the changes in the plan, and skips those that
	// were already made. Zero makes a new plan at the current revision.
	Index uint64
	// Force also overwrites later changes by other clients, which are otherwise reported as
	// conflicts and left alone.
	Force bool
	// Plan, if not nil, is called first, with the plan. Step, if not nil, is then called for each
	// key that differs, after the key has been processed. If Step returns an error, Undo returns
	// that error.
	Plan func(command.UndoPlan)
	Step func(command.UndoStep) error
	// MaxSteps, if not zero, lets the server omit steps, which makes a large undo much faster. Step
	// is then called for at least the first MaxSteps changes, the first MaxSteps conflicts, and all
	// keys that have changed since the plan.
	MaxSteps uint64
	// Progress, if not nil, is called regularly while the server omits steps. It does so if MaxSteps
	// is set or Step is nil.
	Progress func(command.UndoProgress)
}

// Undo rolls back the keys under prefix, and returns the plan and a summary of the changes. It
// blocks until it has finished, and has no timeout as long as the server responds to health checks.
//
// An undo within the limits of a deploy is a single transaction. A larger one may be partly
// applied when an error occurs. To finish it, call Undo again with o.Index set to the Index of the
// returned plan.
func (c *Client) Undo(ctx context.Context, prefix string, o UndoOptions) (plan command.UndoPlan, sum command.UndoSummary, err error) {
	if strings.HasPrefix(prefix, "/") {
		return plan, sum, leadingSlashError("prefix", prefix)
	}
	r, err := o.request(prefix)
	if err != nil {
		return plan, sum, err
	}

	err = c.doLong(ctx, r, func(s server, res *http.Response) error {
		for lines := json.NewDecoder(res.Body); ; {
			var line struct {
				command.UndoStep
				Plan     *command.UndoPlan
				Progress *command.UndoProgress
				Summary  *command.UndoSummary
				Errors   json.RawMessage
			}

			switch err := lines.Decode(&line); {
			case err != nil && o.DryRun:
				return cutOffError(s, "list of differences", err)
			case err != nil:
				return outcomeUnknownError(s, err)
			case line.Summary != nil:
				sum = *line.Summary
				c.seen.note(sum.Index)
				return bulkError(s, line.Errors)
			case line.Plan != nil:
				plan = *line.Plan
				if o.Plan != nil {
					o.Plan(plan)
				}
			case line.Progress != nil:
				if o.Progress != nil {
					o.Progress(*line.Progress)
				}
			case o.Step != nil:
				if err := o.Step(line.UndoStep); err != nil {
					return err
				}
			}
		}
	})
	return plan, sum, err
}

func (o *UndoOptions) selects() bool {
	byRevision := o.FirstRevision > 0 || o.LastRevision > 0
	byTime := !o.Since.IsZero() || !o.Until.IsZero()
	return o.Author != "" || byRevision || byTime
}

// asRange converts the Time, Revision or Change option to the equivalent range of changes. A
// request that selects changes must not include the query parameters "at", "rev" or "change", or a
// snapshot file.
func (o UndoOptions) asRange() (UndoOptions, error) {
	starts := 0
	for _, given := range []bool{!o.Time.IsZero(), o.Revision > 0, o.Change > 0, o.FirstRevision > 0, !o.Since.IsZero()} {
		if given {
			starts++
		}
	}
	switch {
	case o.Archive != nil:
		return o, errors.New("changes cannot be selected from a snapshot file")
	case starts > 1, o.Change > 0 && (o.LastRevision > 0 || !o.Until.IsZero()):
		return o, errors.New("the range of changes is specified in more than one way")
	case !o.Time.IsZero():
		o.Since = o.Time
	case o.Revision > 0:
		o.FirstRevision = o.Revision + 1
	case o.Change > 0:
		o.FirstRevision, o.LastRevision = o.Change, o.Change
	}
	o.Time, o.Revision, o.Change = time.Time{}, 0, 0
	return o, nil
}

func (o UndoOptions) request(prefix string) (r request, err error) {
	if o.selects() || o.Changes != nil {
		if o, err = o.asRange(); err != nil {
			return r, err
		}
	}
	waits, err := onlyWaits(o.WaitFor)
	if err != nil {
		return r, err
	}
	r = request{method: http.MethodGet, path: "/v1/undo/" + prefix, query: waits.query}
	switch {
	case o.Archive != nil:
		r.method, r.path, r.stream, r.contentType = http.MethodPost, "/v1/restore/"+prefix, o.Archive, "application/x-gzip"
	case o.Changes != nil:
		r.method, r.path, r.stream, r.contentType = http.MethodPost, "/v1/restore/"+prefix, o.Changes, "application/x-ndjson"
	}
	if !o.DryRun {
		r.method, r.write = http.MethodPut, true
	}
	for name, n := range map[string]uint64{"rev": o.Revision, "change": o.Change, "index": o.Index, "first_rev": o.FirstRevision, "last_rev": o.LastRevision} {
		r.query.SetNonZero(name, n)
	}
	for name, t := range map[string]time.Time{"at": o.Time, "since": o.Since, "until": o.Until} {
		if !t.IsZero() {
			r.query.Set(name, t.UTC().Format(time.RFC3339Nano))
		}
	}
	r.query.SetNonEmpty("author", o.Author)
	if o.MaxSteps > 0 || o.Step == nil {
		r.query.Set("max_steps", strconv.FormatUint(o.MaxSteps, 10))
	}
	if o.Force {
		r.query.Set("force", "")
	}
	return r, nil
}
