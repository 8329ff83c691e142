// Package schemacmd implements holdfast schema.
package schemacmd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewCommand returns the command "holdfast schema".
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "schema", Short: "Reject invalid values and key names under a prefix"}
	return cliutil.Group(cmd, newSet(), newList(), newShow(), newCheck(), newUnset())
}

// wholeStore is how the commands write the empty prefix.
const wholeStore = "/"

// withSchema is like cliutil.WithClient for a command that names a schema by PREFIX and, if it has that flag, --match.
func withSchema(cmd *cobra.Command, run func(*cliutil.Conn, *client.Client, command.Schema) error) *cobra.Command {
	cmd.Args = cliutil.Args(1, 1)
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, args []string) error {
		s := command.Schema{Prefix: args[0]}
		s.Match, _ = cmd.Flags().GetString("match")
		switch {
		case s.Prefix == "":
			return problem.New("name a prefix, or use / for the whole store", "PREFIX is empty")
		case s.Match == "" && cmd.Flags().Changed("match"):
			return problem.New("give a glob such as '*.json', or remove the flag", "--match is empty")
		case s.Prefix == wholeStore:
			s.Prefix = ""
		}
		return run(conn, c, s)
	})
}

func addMatch(cmd *cobra.Command) {
	cmd.Flags().String("match", "", "`glob` for the last segment of the keys that the schema covers, such as '*.json'")
}

// find returns the schema in all with the prefix and glob of s, or else s itself.
func find(all []command.Schema, s command.Schema) command.Schema {
	if i := slices.IndexFunc(all, func(other command.Schema) bool { return other.SettingName() == s.SettingName() }); i >= 0 {
		return all[i]
	}
	return s
}

// nameOf describes the keys that s covers.
func nameOf(s command.Schema) string {
	if s.Match == "" {
		return cmp.Or(s.Prefix, wholeStore)
	}
	return fmt.Sprintf("%s (%s)", cmp.Or(s.Prefix, wholeStore), s.Match)
}

func newList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the schemas",
		Long: `List the schemas. A token without operator:read sees only the schemas whose keys
it may all read.`,
		Example: `  holdfast schema list`,
		Args:    cliutil.Args(0, 0),
	}
	return cliutil.WithClient(cmd, func(conn *cliutil.Conn, c *client.Client, _ []string) error {
		all, _, err := c.Schemas(cmd.Context())
		if err != nil {
			return err
		}
		if len(all) == 0 {
			return conn.Line(cmd, all, "no schemas, or none that this token may see")
		}
		rows := [][]string{{"PREFIX", "MATCH", "FORMAT", "JSON SCHEMA", "KEY PATTERN"}}
		for _, s := range all {
			size := "-"
			if len(s.JSONSchema) > 0 {
				size = units.Bytes(uint64(len(s.JSONSchema)))
			}
			rows = append(rows, []string{cmp.Or(s.Prefix, wholeStore), cmp.Or(s.Match, "-"), cmp.Or(s.Format, "-"), size, cmp.Or(s.KeyPattern, "-")})
		}
		return conn.Table(cmd, all, rows)
	})
}

func newShow() *cobra.Command {
	cmd := &cobra.Command{Use: "show PREFIX", Short: "Print a schema as JSON", Example: `  holdfast schema show config/`}
	addMatch(cmd)
	return withSchema(cmd, func(_ *cliutil.Conn, c *client.Client, s command.Schema) error {
		all, _, err := c.Schemas(cmd.Context())
		if err != nil {
			return err
		}
		if s = find(all, s); s.ModifyIndex == 0 {
			return problem.New("list the schemas with holdfast schema list", "%s has no schema of its own that this token may see", nameOf(s))
		}
		out := json.NewEncoder(cmd.OutOrStdout())
		out.SetIndent("", "  ")
		return out.Encode(s)
	})
}

func newUnset() *cobra.Command {
	cmd := &cobra.Command{Use: "unset PREFIX", Short: "Remove a schema, and keep its keys", Example: `  holdfast schema unset config/`}
	addMatch(cmd)
	return withSchema(cmd, func(conn *cliutil.Conn, c *client.Client, s command.Schema) error {
		meta, err := c.DeleteSchema(cmd.Context(), s.Prefix, s.Match)
		if err != nil {
			return err
		}
		return conn.Line(cmd, display.WriteReport{OK: true, Index: meta.Index}, "removed the schema of %s at index %d", nameOf(s), meta.Index)
	})
}
