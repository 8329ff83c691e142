package filescmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/follow"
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

// NewRenderCommand returns the command "holdfast kv render".
func NewRenderCommand() *cobra.Command {
	var (
		flags                        followFlags
		formatFlag, modeFlag, output string
	)
	cmd := &cobra.Command{
		Use:   "render PREFIX",
		Short: "Print the keys under a prefix as YAML, JSON or .env",
		Long: `Print the keys under PREFIX as one document. Keys from holdfast kv load get their
original types back, and all other keys are strings. A file that --output names
is replaced atomically, and only if its contents differ.

` + follow.Help + "\n\n" + newerFilesHelp,
		Example: `  holdfast kv render app/
  holdfast kv render --format env app/env/
  holdfast kv render --watch --output /etc/app/config.json app/`,
		Args: cliutil.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := folderPrefix(args[0])
			if err != nil {
				return err
			}
			format, err := formatOf(formatFlag, output)
			switch {
			case err != nil:
				return err
			case flags.conn.JSON && cmp.Or(format, document.JSON) != document.JSON:
				return problem.New("remove --json", "--json cannot be used with the format %s", format)
			case flags.conn.JSON:
				format = document.JSON
			}
			if flags.watch && output == "-" {
				return problem.New("name a file with --output", "--watch needs a file to keep current")
			}
			mode, err := parseFileMode(modeFlag)
			if err != nil {
				return err
			}
			if mode != 0 && output == "-" {
				return problem.New("name a file with --output", "--mode does not apply to standard output")
			}
			return flags.run(cmd, prefix, flags.renderTarget(cmd, cmp.Or(format, document.YAML), prefix, output, mode))
		},
	}
	flags.add(cmd, "file")
	cmd.Flags().StringVar(&formatFlag, "format", "", "format of the document: yaml, json or env (default: from the name of --output, or else yaml)")
	cmd.Flags().StringVar(&modeFlag, "mode", "", "permissions of the file in octal (default: unchanged; a new file gets 0600 in strict mode, and otherwise follows the umask)")
	cmd.Flags().Bool("force", false, "confirm replacing a file that has local edits, or comes from another cluster, site or prefix")
	cmd.Flags().StringVarP(&output, "output", "o", "-", "`file` to write, or - for standard output")
	return cmd
}

// renderTarget returns the target that writes keys as one document to output.
func (f *followFlags) renderTarget(cmd *cobra.Command, format document.Format, prefix, output string, mode os.FileMode) followTarget {
	path := output
	if output == "-" {
		path = ""
	}
	differs := func(records []command.Record) bool {
		if output == "-" || isEmptyFile(output) && !f.allowEmpty {
			return false
		}
		text, err := document.Render(format, records, prefix)
		current, _ := origin.CutComments(origin.RegularContents(output))
		return err == nil && !cliutil.FileHolds(output, text) && !bytes.Equal(bytes.TrimPrefix(current, []byte(origin.PartialComment+"\n")), text)
	}
	return followTarget{
		path:  path,
		typed: format != document.Env,
		write: func(records []command.Record, meta client.Meta, wrote func(origin.Record)) error {
			text, err := document.Render(format, records, prefix)
			o := renderedOrigin(format, records, prefix)
			if format != document.JSON && cliutil.Strict() {
				text, o.Newest = f.source(origin.Record{Partial: meta.Filtered, Newest: origin.NewestRevision(records), Omitted: o.Omitted}).Commented(path, format, text)
			}
			wasProtected := origin.At(path).Mode.Enforces()
			if err == nil && (output == "-" || !cliutil.FileHolds(output, text) || mode != 0 && !hasMode(output, mode)) {
				err = cliutil.WriteSharedOutput(cmd, output, mode, func(w io.Writer) error {
					_, err := w.Write(text)
					return err
				})
			}
			if err == nil {
				o.Digest = origin.ContentDigest(text)
				wrote(o)
				if cliutil.Strict() && mode == 0 && !wasProtected && origin.At(path).Mode.Enforces() {
					cliutil.WarnIfPublic(cmd, path, "set --mode to 0600 if it holds secrets")
				}
			}
			return err
		},
		changes: func(records []command.Record) []fileChange {
			if !differs(records) {
				return nil
			}
			return []fileChange{{path: output}}
		},
		replaced: func(records []command.Record) []replacedFile {
			if !differs(records) {
				return nil
			}
			file, stored := replacedDocument(output), storedValues{client: f.client, prefix: prefix, current: records, format: format}
			file.unstored = func() (bool, bool) {
				if cliutil.CheckReplaceable(output) != nil || cliutil.IsSnapshot(cliutil.FileHead(output)) {
					return false, false // The write has its own check.
				}
				return stored.lackDocument(cmd.Context(), output)
			}
			return []replacedFile{file}
		},
	}
}

// renderedOrigin describes a rendered file. A .env file omits the keys whose variables have other names,
// because loading it does not bring those keys back.
func renderedOrigin(format document.Format, records []command.Record, prefix string) origin.Record {
	o := origin.Record{Keys: len(records)}
	for _, r := range records {
		if name := r.Key[len(prefix):]; format == document.Env && document.VariableName(name) != name {
			o.Omit(name)
		}
	}
	return o
}

// hasMode reports whether the file at path has the given permissions.
func hasMode(path string, mode os.FileMode) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().Perm() == mode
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
