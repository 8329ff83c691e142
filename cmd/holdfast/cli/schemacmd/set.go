package schemacmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// none is the value of a flag that removes its rule. An empty value usually comes from an unset variable.
const none = "none"

func newSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set PREFIX",
		Short: "Create or change the schema of a prefix",
		Long: `Reject writes under PREFIX that break the given rules; / stands for the whole
store, and {site} for the name of any site. A rule that you do not give stays as
it is, and the value "none" removes it.

A prefix can have one schema for each --match, and a key must satisfy all schemas
that cover it. Existing keys stay, and the command lists the invalid ones. With
--dry-run, it fails if there are any.

With --format document, the JSON Schema describes all keys under PREFIX together.
Every write or delete there must leave a valid document, or none.`,
		Example: `  holdfast schema set config/ --format json --json-schema config.schema.json
  holdfast schema set 'shops/{site}/app/' --match '*.yaml' --format yaml`,
	}

	addMatch(cmd)
	cmd.Flags().String("format", "", "format of the values: json, yaml, toml or int; or document, for all keys together")
	cmd.Flags().String("json-schema", "", "`file` with a JSON Schema that the values must satisfy, or - for standard input")
	cmd.Flags().String("key-pattern", "", "regular expression that must match the whole rest of each key after PREFIX")
	dryRun := cmd.Flags().Bool("dry-run", false, "check the existing keys without setting the schema")

	return withSchema(cmd, func(conn *cliutil.Conn, c *client.Client, s command.Schema) error {
		all, _, err := c.Schemas(cmd.Context(), client.Consistent())
		if err != nil {
			return err
		}
		s = find(all, s)
		if err := applyFlags(cmd, &s.SchemaRules); err != nil {
			return err
		}

		warnAboutScope(cmd, s, all)
		warnAboutMirrors(cmd, c, s)
		if *dryRun {
			return runCheck(cmd, conn, c, s, "dry run: ")
		}

		meta, err := c.SetSchema(client.WithModifyIndex(cmd.Context(), s.ModifyIndex), s)
		if err != nil {
			return err
		}

		// The check comes second, so that it sees every write that the schema was too late for.
		r, err := check(cmd.Context(), c, s)
		if err != nil {
			return problem.New("run holdfast schema check", "the schema is set, but the existing keys could not be checked: %w", err)
		}
		r.Index = meta.Index
		if r.Invalid > 0 {
			cliutil.Warner(cmd)("the invalid keys stay until you correct or delete them")
		}
		return r.print(cmd, conn, fmt.Sprintf("set the schema of %s at index %d: ", nameOf(s), meta.Index))
	})
}

// applyFlags changes the rules whose flags were given.
func applyFlags(cmd *cobra.Command, rules *command.SchemaRules) (err error) {
	var file string
	given := false
	for name, field := range map[string]*string{"format": &rules.Format, "key-pattern": &rules.KeyPattern, "json-schema": &file} {
		switch value, _ := cmd.Flags().GetString(name); {
		case !cmd.Flags().Changed(name):
		case value == "":
			return problem.New("give a value, or none to remove the rule", "--%s is empty", name)
		case value == none:
			*field, given = "", true
		default:
			*field, given = value, true
		}
	}
	if cmd.Flags().Changed("json-schema") {
		if rules.JSONSchema, err = readJSONSchema(cmd, file); err != nil {
			return err
		}
	}
	switch {
	case rules.Format == "" && rules.JSONSchema != nil:
		return problem.New("add --format json, yaml, toml, int or document", "a JSON Schema needs the format of the values")
	case !given || (rules.Format == "" && rules.KeyPattern == ""):
		return problem.New("give --format or --key-pattern, or remove the schema with holdfast schema unset", "no rule was given")
	}
	return nil
}

// readJSONSchema returns the contents of a file as UTF-8, or nil if path is empty.
func readJSONSchema(cmd *cobra.Command, path string) ([]byte, error) {
	if path == "" {
		return nil, nil
	}
	text, err := cliutil.ReadInput(cmd, path, cliutil.MaxInput)
	if err != nil {
		return nil, err
	}
	var document any
	if text, err = cliutil.WholeText(text); err == nil {
		document, err = valueschema.ParseJSONSchema(text) // the node would not know the lines of the file
	}
	if err != nil {
		return nil, problem.New("correct the file, which must be plain JSON", "%s: %w", path, err)
	}
	if err := valueschema.CheckIsSchema(document); err != nil {
		return nil, problem.New("check the file; from the output of holdfast schema show, use only the field JSONSchema", "%s: %w", path, err)
	}
	places, _ := valueschema.Unenforced(text) // the node reports a schema that does not compile
	for _, reason := range slices.Sorted(maps.Keys(places)) {
		cliutil.Warnf(cmd, "the JSON Schema is not enforced at %s: %s", cliutil.Some(places[reason], cliutil.NamesShown), reason)
	}
	return text, nil
}

// warnAboutScope warns if s may cover other keys than intended, or shares them with a schema of the same prefix.
func warnAboutScope(cmd *cobra.Command, s command.Schema, all []command.Schema) {
	warn := cliutil.Warner(cmd)
	if warning, _ := siterules.CheckPlaceholders(s.Prefix); warning != "" {
		warn(warning)
	}
	if s.Prefix != "" && !strings.HasSuffix(s.Prefix, "/") {
		warn(fmt.Sprintf("%q does not end with a slash, so the schema also covers keys such as %q", s.Prefix, s.Prefix+"2/key"))
	}
	for _, other := range all {
		if s.ModifyIndex == 0 && other.Prefix == s.Prefix && (other.Match == "" || s.Match == "") {
			warn(fmt.Sprintf("the existing schema of %s is not replaced, because its --match differs; a key that both schemas cover must satisfy both",
				nameOf(other)))
		}
	}
}

// warnAboutMirrors warns of each mirror that may write keys that s covers.
func warnAboutMirrors(cmd *cobra.Command, c *client.Client, s command.Schema) {
	mirrors, err := c.Mirrors(cmd.Context())
	if err != nil {
		cliutil.Warner(cmd)("could not check for mirrors, whose keys are not validated: " + err.Error())
	}
	fixed, _, _ := strings.Cut(s.Prefix, command.SitePlaceholder)
	for _, m := range mirrors {
		if m.Overlaps(command.Scope{Prefix: fixed}) {
			cliutil.Warnf(cmd, "the keys that the mirror %s writes under %q are not validated; set the schema at its source", m.ID, m.Prefix)
		}
	}
}
