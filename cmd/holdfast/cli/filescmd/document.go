package filescmd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/text/encoding/charmap"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/feature/delivery/upload"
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
		Short: "Store a YAML, JSON, .env or .properties file as keys",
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
			return flags.run(cmd, *source)
		},
	}
	flags.add(cmd, "file")
	cmd.Flags().StringVar(&format, "format", "", "format of FILE: "+formatNames+" (default: from its name)")
	cmd.Flags().String("dialect", "",
		"dialect of a .env file: expand (references and continued lines) or literal (default: refuse a file whose meaning depends on it)")
	cmd.Flags().IntVar(&number, "document", 0, "`number` of the document to load from a YAML or .properties file that has several, counted from 1")
	return cmd
}

// readDocument returns the contents of in, which was opened from path. Messages refer to the file by name.
func readDocument(cmd *cobra.Command, in *cliutil.Source, path, name, formatFlag, prefix string, number int) (*upload.Source, error) {
	format, err := formatOf(cmd, formatFlag, path, "")
	if err != nil {
		return nil, err
	}
	if format == "" {
		return nil, problem.New("set --format if it is one of them", "the name of %s shows none of the formats that can be read: %s", name, formatNames)
	}
	file, err := io.ReadAll(io.LimitReader(in, origin.MaxDocument+1))
	if err != nil {
		return nil, problem.File(name, err)
	}
	if len(file) > origin.MaxDocument {
		return nil, problem.New("split the file, or use holdfast kv import for bulk data", "%s is larger than %s", name, units.Bytes(origin.MaxDocument))
	}
	text, err := cliutil.WholeText(file)
	if err != nil && format == document.Properties && isLatin1(file) {
		text, err = charmap.ISO8859_1.NewDecoder().Bytes(file)
	}
	if err != nil {
		return nil, problem.New(cliutil.SaveAsUTF8, "%s: %w", name, err)
	}
	source := &upload.Source{Name: name, Prefix: prefix, Format: format}
	source.ReadOrigin(in.File())
	if cmd.Flags().Changed("document") {
		if text, err = document.Select(format, text, number); err != nil {
			return nil, err
		}
	}
	dialect, err := dialectOf(cmd, format)
	if err != nil {
		return nil, err
	}
	source.Records, err = document.Parse(dialect, text, prefix, func(warning string) { cliutil.Warner(cmd)(name + ": " + warning) })
	if p, ok := errors.AsType[*problem.Problem](err); ok {
		return nil, problem.New(p.Remedy, "%s: %s", name, p.Cause)
	}
	return source, err
}

// dialectOf returns the dialect of format that --dialect chooses.
func dialectOf(cmd *cobra.Command, format document.Format) (document.Format, error) {
	switch dialect := document.Format(cmd.Flag("dialect").Value.String()); {
	case dialect == "":
		return format, nil
	case format != document.Env:
		return "", problem.New("remove the flag", "--dialect only applies to .env files")
	case dialect != document.EnvExpand && dialect != document.EnvLiteral:
		return "", problem.New("use expand or literal", "unknown --dialect %q", dialect)
	default:
		return dialect, nil
	}
}

// isLatin1 reports whether file can be text in ISO 8859-1, which has no byte order mark, no NUL and no characters from 0x80 to 0x9f.
func isLatin1(file []byte) bool {
	return !bytes.HasPrefix(file, []byte("\ufeff")) && !slices.ContainsFunc(file, func(b byte) bool { return b == 0 || (0x80 <= b && b <= 0x9f) })
}

const formatNames = "yaml, json, env or properties"

// formatOf returns the format that --format names, or else the one that path indicates, or else fallback.
// If path indicates another one, it warns of the flag, and rejects the fallback.
func formatOf(cmd *cobra.Command, flag, path string, fallback document.Format) (document.Format, error) {
	named := document.FormatOf(path)
	format := cmp.Or(document.Format(flag), named, fallback)
	if !slices.Contains([]document.Format{"", document.YAML, document.JSON, document.Env, document.Properties}, format) {
		return "", problem.New("use "+formatNames, "unknown --format %q", flag)
	}
	if ext := strings.ToLower(filepath.Ext(path)); slices.Contains([]string{".toml", ".ini", ".xml", ".hcl"}, ext) {
		named = document.Format(ext[1:])
	}
	if format != "" && named != "" && named != format {
		if flag == "" {
			return "", problem.New("set --format to "+formatNames, "the name of %s indicates %s, which is not supported", path, named)
		}
		cliutil.Warner(cmd)(fmt.Sprintf("using the format %s for %s, although its name indicates %s; check --format", format, path, named))
	}
	return format, nil
}
