package filescmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/guard"
	"github.com/holdfast-db/holdfast/internal/cli/origin"
	"github.com/holdfast-db/holdfast/internal/configfiles/document"
	"github.com/holdfast-db/holdfast/internal/configfiles/keysync"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// NewLoadCommand returns the command "holdfast kv load".
func NewLoadCommand() *cobra.Command {
	var (
		flags  planFlags
		format string
		number int
	)
	cmd := &cobra.Command{
		Use:   "load FILE PREFIX",
		Short: "Store a YAML, JSON or .env file as keys",
		Long: `Store each value in FILE as a key under PREFIX, exactly as it is typed. FILE is
"-" for standard input. Nested names are joined with slashes, and the flags of
each key record its type, so that holdfast kv render can restore the document.

Maps are merged with the existing keys, and lists are replaced. With --prune,
all keys that are not in FILE are deleted. The changes are applied as by
holdfast kv sync.`,
		Example: `  holdfast kv load --prune values.yaml app/
  holdfast kv load --dry-run --diff .env app/env/`,
		Args: cliutil.Args(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := folderPrefix(args[1])
			if err != nil {
				return err
			}
			name := args[0]
			if name == "-" {
				name = "standard input"
			}
			in, err := cliutil.OpenSource(cmd, args[0])
			if err != nil {
				return err
			}
			defer func() { _ = in.Close() }()
			source, err := readDocument(cmd, in, args[0], name, format, prefix, number)
			if err != nil {
				return err
			}
			source.options = func(stored []command.Record) keysync.Options {
				return keysync.Options{Conflicts: document.Superseded(source.records, stored, prefix), Delete: func(string) bool { return flags.prune }}
			}
			return flags.run(cmd, prefix, *source)
		},
	}
	flags.add(cmd, "file")
	cmd.Flags().StringVar(&format, "format", "", "format of FILE: yaml, json or env (default: from its name)")
	cmd.Flags().IntVar(&number, "document", 0, "`number` of the document to load from a YAML file that has several, counted from 1")
	return cmd
}

// readDocument returns the contents of in, which was opened from path. Messages refer to the file by name.
func readDocument(cmd *cobra.Command, in *cliutil.Source, path, name, formatFlag, prefix string, number int) (*planSource, error) {
	format, err := formatOf(formatFlag, path)
	if err != nil {
		return nil, err
	}
	if format == "" {
		return nil, problem.New("set --format to yaml, json or env", "cannot tell the format of %s from its name", name)
	}
	selects := cmd.Flags().Changed("document")
	if selects && format != document.YAML {
		return nil, problem.New("remove the flag", "--document only applies to YAML")
	}
	file, err := io.ReadAll(io.LimitReader(in, origin.MaxDocument+1))
	if err != nil {
		return nil, problem.File(name, err)
	}
	if len(file) > origin.MaxDocument {
		return nil, problem.New("split the file, or use holdfast kv import for bulk data", "%s is larger than %s", name, units.Bytes(origin.MaxDocument))
	}
	text, err := cliutil.WholeText(file)
	if err != nil {
		return nil, problem.New(cliutil.SaveAsUTF8, "%s: %w", name, err)
	}
	if kind := cliutil.StrayKind(path, text); kind != "" {
		if err := cliutil.Guard(cmd, "", name+" looks like "+kind, "check the file name, or use holdfast kv import for a key export"); err != nil {
			return nil, err
		}
	}
	partial := bytes.HasPrefix(text, []byte(origin.PartialComment)) || bytes.Contains(text, []byte("\n"+origin.PartialComment))
	origins := origin.OfDocument(origin.Of(in.File()), text)
	unfinished := format == document.YAML && origin.LacksEndComment(text)
	if selects {
		if text, err = document.SelectYAML(text, number); err != nil {
			return nil, err
		}
	}
	records, err := document.Parse(format, text, prefix)
	if p, ok := errors.AsType[*problem.Problem](err); ok {
		return nil, problem.New(p.Remedy, "%s: %s", name, p.Cause)
	}
	endsInside := func(old, next []byte) bool {
		return format != document.JSON && len(next) > 0 && len(next) < len(old) && bytes.HasPrefix(old, next) &&
			bytes.HasSuffix(text, next) && !bytes.HasSuffix(text, []byte("\n"))
	}
	return &planSource{name: name, file: in.File(), records: records, replaces: true, partial: partial, unfinished: unfinished, format: format, origins: origins, digest: origin.ContentDigest(file), endsInside: endsInside}, err
}

// formatOf returns the format that --format names, or else the one that path indicates, if any.
func formatOf(flag, path string) (document.Format, error) {
	switch format := document.Format(flag); format {
	case "":
		return document.FormatOf(path), nil
	case document.YAML, document.JSON, document.Env:
		return format, nil
	}
	return "", problem.New("use yaml, json or env", "unknown --format %q", flag)
}

// checkVariableNames guards loading a .env file. That copies a key such as secret/pw to secret_pw, which other
// ACL rules and site policies may cover. The keys of the target stand in for those of an unknown origin.
func (o *planOrigin) checkVariableNames(cmd *cobra.Command, c *client.Client) error {
	if len(o.changes) == 0 || cliutil.AllSet(cmd, "allow-wider") {
		return nil
	}
	prefix := o.target
	if o.Cluster == o.cluster {
		prefix = o.Prefix
	}
	var keys []string
	if err := guard.Read(cmd, fmt.Sprintf("the names of the keys under %q", prefix), func(ctx context.Context) (err error) {
		keys, _, err = c.Keys(ctx, prefix, "", client.Consistent())
		return err
	}, "allow-wider"); err != nil {
		return err
	}
	renamed := o.renamedKeys(prefix, keys)
	for _, start := range slices.Sorted(maps.Keys(renamed)) {
		r := guard.Renaming{From: prefix + start, To: o.target + document.VariableName(start)}
		r.List = func(context.Context) ([]string, error) { return renamed[start], nil }
		if err := guard.CheckDenyRules(cmd, c, r.From, r.To, r.List, true); err != nil {
			return err
		}
		if err := r.CheckReplication(cmd, c); err != nil {
			return err
		}
	}
	return nil
}

// renamedKeys returns the keys under prefix that the plan writes under the different name of their variable.
// It groups them by the start of their name, up to the last character that differs.
func (o *planOrigin) renamedKeys(prefix string, keys []string) map[string][]string {
	written := map[string]bool{}
	for _, change := range o.changes {
		written[change.Key] = change.Action != keysync.Delete
	}
	isKept := func(r rune) bool { return document.VariableName("_"+string(r)) == "_"+string(r) }
	renamed := map[string][]string{}
	for _, key := range keys {
		name := strings.TrimPrefix(key, prefix)
		if variable := document.VariableName(name); variable != name && written[o.target+variable] {
			start := name[:max(len(strings.TrimRightFunc(name, isKept)), 1)] // a leading digit is renamed too
			renamed[start] = append(renamed[start], key)
		}
	}
	return renamed
}
