package filescmd

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/document"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// maxLayers limits the prefixes of kv render, each of which has its own blocking query and report.
const maxLayers = 16

// NewRenderCommand returns the command "holdfast kv render".
func NewRenderCommand() *cobra.Command {
	var (
		flags                        followFlags
		formatFlag, modeFlag, output string
	)
	cmd := &cobra.Command{
		Use:   "render PREFIX...",
		Short: "Print the keys under a prefix as YAML, JSON, .env or .properties",
		Long: `Print the keys under PREFIX as one document. Keys from holdfast kv load get their
original types back, and all other keys are strings. A file that --output names
is replaced atomically, and only if its contents differ.

Several prefixes are read at one revision, and a later one overrides an earlier
one. Maps are merged, and lists are replaced.

` + hooksHelp + "\n\n" + follow.Help + "\n\n" + newerFilesHelp,
		Example: `  holdfast kv render app/
  holdfast kv render --format env app/env/
  holdfast kv render defaults/ app/
  holdfast kv render --watch --output /etc/app/config.json app/`,
		Args: cliutil.Args(1, maxLayers),
		RunE: func(cmd *cobra.Command, args []string) error {
			prefixes, err := layerPrefixes(args)
			if err != nil {
				return err
			}

			fallback := document.YAML
			if flags.conn.JSON {
				fallback = document.JSON
			}
			format, err := formatOf(cmd, formatFlag, output, fallback)
			if err != nil {
				return err
			}

			if flags.conn.JSON && format != document.JSON {
				return problem.New("remove --json", "--json cannot be used with the format %s", format)
			}
			if flags.watch && output == "-" {
				return problem.New("name a file with --output", "--watch needs a file to keep current")
			}
			if flags.hooks.Any() && !isStorable(output) {
				return problem.New("name a regular file with --output", "--check, --reload and --health need a file to install")
			}
			mode, err := parseFileMode(modeFlag)
			if err != nil {
				return err
			}
			if mode != 0 && output == "-" {
				return problem.New("name a file with --output", "--mode does not apply to standard output")
			}

			return flags.run(cmd, prefixes, flags.renderTarget(cmd, format, prefixes, output, mode))
		},
	}

	flags.add(cmd, "file")
	cmd.Flags().StringVar(&formatFlag, "format", "",
		"format of the document: "+formatNames+" (default: from the name of --output, or else yaml)")
	cmd.Flags().StringVar(&modeFlag, "mode", "", "permissions of the file in octal (default: 0600 for a new file, and otherwise unchanged)")
	cmd.Flags().StringVarP(&output, "output", "o", "-", "`file` to write, or - for standard output")
	return cmd
}

// layerPrefixes returns the prefixes that the arguments of kv render stand for.
func layerPrefixes(args []string) (prefixes []string, _ error) {
	for i, arg := range args {
		if i > 0 && !strings.HasSuffix(arg, "/") { // It may be meant as the output, as in kv pull PREFIX DIR.
			return nil, problem.New("add a slash to a prefix, or name a file with --output", "the further prefix %q does not end with a slash", arg)
		}
		prefix, err := folderPrefix(arg)
		if err != nil {
			return nil, err
		}
		prefixes = append(prefixes, prefix)
	}
	return prefixes, nil
}

// isStorable reports whether output names a regular file or a new one, as opposed to a stream or a device.
func isStorable(output string) bool {
	if info, err := os.Stat(output); err == nil && !info.Mode().IsRegular() {
		return false
	}
	return output != "-" && output != "" && !strings.HasPrefix(output, "/dev/std") && !strings.HasPrefix(output, "/dev/fd/")
}

// renderTarget returns the target that writes keys as one document to output.
func (f *followFlags) renderTarget(cmd *cobra.Command, format document.Format, prefixes []string, output string, mode os.FileMode) followTarget {
	path, prefix := output, mergedPrefix(prefixes)
	if output == "-" {
		path = ""
	}

	var (
		keys    source.Snapshot
		records []command.Record
		current version
		render  func() ([]byte, error) // Each guard needs the text, and a watch repeats them.
	)
	offer := func(next source.Snapshot) version {
		if !next.Equal(keys) {
			records, current = mergeLayers(prefixes, next)
			render = sync.OnceValues(func() ([]byte, error) { return document.Render(format, records, prefix) })
		}
		keys = next
		return current
	}
	differs := func() bool {
		if output == "-" || (isEmptyFile(output) && !f.allowEmpty) {
			return false
		}
		text, err := render()
		return err == nil && !cliutil.FileHolds(output, text)
	}
	needsWrite := func(text []byte) bool {
		return output == "-" || !cliutil.FileHolds(output, text) || (mode != 0 && !hasMode(output, mode))
	}

	return followTarget{
		path:  path,
		offer: offer,
		populated: func() bool {
			_, err := os.Stat(path)
			return !errors.Is(err, fs.ErrNotExist) && !isEmptyFile(path)
		},
		plan: func() (filePlan, error) {
			text, err := render()
			name := filepath.Base(realPath(path))
			plan := filePlan{whole: true, wanted: []string{name}, wants: func(string) bool { return false }}
			plan.stage = func(staged string, _ bool) error { return os.WriteFile(staged, text, cmp.Or(mode, 0o600)) }
			if needsWrite(text) {
				plan.names = plan.wanted
			}
			return plan, err
		},
		restored: func(savedFiles) { origin.At(path).WriteAt(path) }, // The directory has a copy of the origin.
		write: func(_ client.Meta, wrote func(origin.Record)) error {
			text, err := render()
			wasProtected := origin.At(path).Mode.Enforces()
			if err == nil && needsWrite(text) {
				err = cliutil.WriteSharedOutput(cmd, output, mode, func(w io.Writer) error {
					_, err := w.Write(text)
					return err
				})
			}

			if err == nil {
				wrote(renderedOrigin(format, records, prefix))
				if mode == 0 && !wasProtected && origin.At(path).Mode.Enforces() {
					cliutil.WarnIfPublic(cmd, path)
				}
			}
			return err
		},
		changes: func() []fileChange {
			if !differs() {
				return nil
			}
			return []fileChange{{path: output}}
		},
		replaced: func() []replacedFile {
			if !differs() {
				return nil
			}
			return []replacedFile{replacedDocument(output)}
		},
	}
}

// renderedOrigin describes a rendered file. A flat format omits the keys that it renames,
// because loading it does not bring those keys back.
func renderedOrigin(format document.Format, records []command.Record, prefix string) origin.Record {
	o := origin.Record{Document: true}
	for _, r := range records {
		if name := r.Key[len(prefix):]; format.Reloaded(name) != name {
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
