package cliutil

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-db/holdfast/internal/util/phrase"
	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// WriteJSON prints v as indented JSON.
func WriteJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// Report prints v as JSON if asJSON is set, and otherwise calls text to print it.
func Report(cmd *cobra.Command, asJSON bool, v any, text func(io.Writer) error) error {
	if asJSON {
		return WriteJSON(cmd.OutOrStdout(), v)
	}
	return text(cmd.OutOrStdout())
}

// Table prints rows in aligned columns. An empty cell is shown as "-".
func Table(w io.Writer, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = Printable(cell)
			if cell == "" {
				cells[i] = "-"
			}
		}
		if _, err := fmt.Fprintln(t, strings.TrimRight(strings.Join(cells, "\t"), "\t")); err != nil {
			return err
		}
	}
	return t.Flush()
}

// DataOutput returns standard output for keys, values and files, which must reach a pipe or a file
// byte for byte. On a terminal they are escaped like all other output.
func DataOutput(cmd *cobra.Command) io.Writer {
	w := cmd.OutOrStdout()
	if IsTerminal(w) {
		return w
	}
	return termsafe.Unwrap(w)
}

// DrawStatusLine replaces the current line of the terminal w with text.
func DrawStatusLine(w io.Writer, text string) {
	_, _ = fmt.Fprintf(termsafe.Unwrap(w), "\r%s\x1b[K", Printable(text))
}

// IsTerminal reports whether w writes to a terminal.
func IsTerminal(w io.Writer) bool {
	f, ok := termsafe.Unwrap(w).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// Buffered calls write with a buffered w, and then flushes the buffer. The flush reports the first
// write error, so write need not check each one.
func Buffered(w io.Writer, write func(io.Writer) error) error {
	b := bufio.NewWriterSize(w, 64<<10)
	return cmp.Or(write(b), b.Flush())
}

// PrintWarnings prints the warnings of a node about a record that it has stored.
func PrintWarnings(cmd *cobra.Command, warnings []string) {
	for _, w := range warnings {
		cmd.PrintErrln("warning:", Plain(w))
	}
}

// NodesShown is the number of nodes that a warning about the ACL mode names.
const NodesShown = 20

// SitesShown is the number of edge sites above which tables summarize them.
const SitesShown = 20

// NamesShown is the number of names in a note. The JSON output has them all.
const NamesShown = 5

// StepsShown is the maximum number of changes, and of conflicts, that are listed before the
// confirmation prompt.
const StepsShown = 100

// These functions are shared with the libraries that write messages.
var (
	Some            = phrase.Some
	Printable       = phrase.Printable
	QuotePrefix     = phrase.QuotePrefix
	ShellQuote      = phrase.ShellQuote
	SpecialToShells = phrase.SpecialToShells
)
