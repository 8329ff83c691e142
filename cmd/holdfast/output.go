package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/holdfast-db/holdfast/internal/util/termsafe"
)

// writeJSON prints v for programs, on several lines for those who read along.
func writeJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// table prints rows in columns for people. The first row is the heading.
func table(w io.Writer, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			if cells[i] = printable(cell); cell == "" {
				cells[i] = "-"
			}
		}
		if _, err := fmt.Fprintln(t, strings.TrimRight(strings.Join(cells, "\t"), "\t")); err != nil {
			return err
		}
	}
	return t.Flush()
}

// printable keeps a cell on its line and control characters off the terminal.
func printable(s string) string {
	return strings.Map(func(r rune) rune {
		if termsafe.IsControl(r) {
			return '?'
		}
		return r
	}, s)
}

// dataOutput returns standard output for keys, values and files, which must reach a pipe or a file byte for byte. On a
// terminal they are escaped like all other output.
func dataOutput(cmd *cobra.Command) io.Writer {
	w := cmd.OutOrStdout()
	if isTerminal(w) {
		return w
	}
	return termsafe.Unwrap(w)
}

// drawStatusLine replaces the current line of the terminal w with text.
func drawStatusLine(w io.Writer, text string) {
	_, _ = fmt.Fprintf(termsafe.Unwrap(w), "\r%s\x1b[K", printable(text))
}

// isTerminal reports whether a person sees what is written to w.
func isTerminal(w io.Writer) bool {
	f, ok := termsafe.Unwrap(w).(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
