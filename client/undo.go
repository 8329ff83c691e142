package client

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// RevisionAt finds the revision at which the cluster stood at a time; command.ErrCompacted when history begins later.
func (c *Client) RevisionAt(ctx context.Context, t time.Time, opts ...ReadOption) (found command.Found, err error) {
	r := read(opts).request("/v1/revision")
	r.query.Set("at", t.UTC().Format(time.RFC3339Nano))
	_, err = c.ask(ctx, r, &found)
	return found, err
}

// UndoOptions say what a folder goes back to. Exactly one of the first four is set.
type UndoOptions struct {
	// Time and Revision name a moment, and Change one revision that is undone alone. The cluster reads them from history, or
	// else from its backup.
	Time             time.Time
	Revision, Change uint64
	// Archive holds the past.
	Archive io.ReadSeeker

	// DryRun only finds the difference.
	DryRun bool
	// Index is that of an earlier run's plan: nothing is done that it did not show, and nothing twice. 0 is now.
	Index uint64
	// Force also overwrites what others have written since.
	Force bool
	// Plan and Step, unless nil, are told of the plan, and then of each key that differs once it is dealt with.
	Plan func(command.UndoPlan)
	Step func(command.UndoStep) error
}

// Undo takes the keys under a prefix back. Up to 1024 keys and 512 KiB that is one transaction. After an error a part may be
// done: call it again with the plan's Index for the rest.
func (c *Client) Undo(ctx context.Context, prefix string, o UndoOptions) (plan command.UndoPlan, sum command.UndoSummary, err error) {
	if strings.HasPrefix(prefix, "/") {
		return plan, sum, leadingSlash("prefix", prefix)
	}
	err = c.long(ctx, o.request(prefix), func(s server, res *http.Response) error {
		for lines := json.NewDecoder(res.Body); ; {
			var line struct {
				command.UndoStep
				Plan    *command.UndoPlan
				Summary *command.UndoSummary
				Errors  json.RawMessage
			}
			switch err := lines.Decode(&line); {
			case err != nil && o.DryRun:
				return cutOff(s, "difference", err)
			case err != nil:
				return lostAnswer(s, err)
			case line.Summary != nil:
				sum = *line.Summary
				c.seen.note(sum.Index)
				return bulkError(s, line.Errors)
			case line.Plan != nil:
				if plan = *line.Plan; o.Plan != nil {
					o.Plan(plan)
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

func (o *UndoOptions) request(prefix string) request {
	r := request{method: http.MethodGet, path: "/v1/undo/" + prefix}
	if o.Archive != nil {
		r.method, r.path, r.stream, r.kind = http.MethodPost, "/v1/restore/"+prefix, o.Archive, "application/x-gzip"
	}
	if !o.DryRun {
		r.method, r.write = http.MethodPut, true
	}
	for name, n := range map[string]uint64{"rev": o.Revision, "change": o.Change, "index": o.Index} {
		if n > 0 {
			r.query.Set(name, strconv.FormatUint(n, 10))
		}
	}
	if !o.Time.IsZero() {
		r.query.Set("at", o.Time.UTC().Format(time.RFC3339Nano))
	}
	if o.Force {
		r.query.Set("force", "")
	}
	return r
}
