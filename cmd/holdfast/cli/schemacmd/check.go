package schemacmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// maxListed is the number of violations that a report lists. It counts all of them.
const maxListed = 1000

// report is the JSON output of schema set and schema check.
type report struct {
	Checked, Invalid int
	Violations       []command.Violation
	Partial          bool
	Index            uint64 `json:",omitempty"`
}

func newCheck() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check PREFIX",
		Short: "List the stored keys that violate their schemas",
		Long: `Validate the keys under PREFIX against all schemas that cover them; / stands for
the whole store. The command fails if a key is invalid, if no key has a schema,
or if the token may not read all keys.
To validate files, use holdfast kv sync --dry-run.`,
		Example: `  holdfast schema check config/`,
	}
	return withSchema(cmd, func(conn *cliutil.Conn, c *client.Client, s command.Schema) error {
		return runCheck(cmd, conn, c, s, "")
	})
}

// runCheck prints the result of a check, and fails unless all keys are known to be valid.
func runCheck(cmd *cobra.Command, conn *cliutil.Conn, c *client.Client, s command.Schema, heading string) error {
	r, err := check(cmd.Context(), c, s)
	if err == nil {
		err = r.print(cmd, conn, heading)
	}
	switch {
	case err != nil:
		return err
	case r.Invalid > 0:
		return problem.New("correct or delete the listed keys", "found %s", units.Plural(r.Invalid, "invalid key"))
	case r.Partial:
		return problem.New("use a narrower prefix, or another token", "the check is incomplete")
	case r.Checked == 0 && !cliutil.AllSet(cmd, "dry-run"):
		return problem.New("compare the prefix with holdfast schema list", "no stored key under that prefix is covered by a schema")
	case r.Checked == 0:
		cliutil.Warner(cmd)("no stored key under that prefix is covered by a schema")
	}
	return nil
}

// check collects all pages of client.Client.CheckSchema.
func check(ctx context.Context, c *client.Client, s command.Schema) (report, error) {
	r := report{Violations: []command.Violation{}}
	for after := ""; ; {
		page, _, err := c.CheckSchema(ctx, s, after)
		if err != nil {
			return r, err
		}
		r.add(page)
		if after = page.After; after == "" {
			return r, nil
		}
	}
}

func (r *report) add(page command.SchemaCheck) {
	r.Checked, r.Invalid, r.Partial = r.Checked+page.Checked, r.Invalid+len(page.Violations), r.Partial || page.Partial
	r.Violations = append(r.Violations, page.Violations...)[:min(r.Invalid, maxListed)]
}

func (r *report) print(cmd *cobra.Command, conn *cliutil.Conn, heading string) error {
	if !conn.JSON {
		for _, v := range r.Violations {
			fmt.Fprintln(cmd.OutOrStdout(), cliutil.Printable(v.Error()))
		}
	}
	if r.Invalid > maxListed {
		cliutil.Warnf(cmd, "only the first %d invalid keys are listed", maxListed)
	}
	if r.Partial {
		cliutil.Warner(cmd)("the token may not read all keys under the prefix, and hidden keys were not checked")
	}
	return conn.Line(cmd, r, "%s%s checked, %d invalid", heading, units.Plural(r.Checked, "key"), r.Invalid)
}
