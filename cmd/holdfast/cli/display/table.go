// Package display formats tables, times and keys for people, and defines the JSON forms that several
// commands print.
package display

import (
	"bytes"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

// columnGap is the number of spaces that cliutil.Table puts between columns.
const columnGap = 2

// WideTable is like conn.Table for a table that may be wider than the terminal. The first row holds
// the headings, and the column with index key identifies a row.
func WideTable(cmd *cobra.Command, conn *cliutil.Conn, v any, rows [][]string, key int) error {
	if conn.JSON {
		return conn.Table(cmd, v, rows)
	}
	return FitTable(cmd.OutOrStdout(), rows, key, TerminalWidth(cmd.OutOrStdout()))
}

// FitTable prints a table within width columns, or without a limit if width is 0. A table that is
// too wide loses its empty columns, and is split into several tables that each repeat the key
// column. A cell that is still too wide continues on the next line.
func FitTable(w io.Writer, rows [][]string, key, width int) error {
	widths, total := make([]int, len(rows[0])), -columnGap
	for c := range widths {
		for _, row := range rows {
			widths[c] = max(widths[c], utf8.RuneCountInString(cliutil.Printable(row[c])))
		}
		total += widths[c] + columnGap
	}
	if width <= 0 || total <= width {
		return cliutil.Table(w, rows)
	}

	parts, used := [][]int{{key}}, widths[key]
	for c := range widths {
		empty := len(rows) > 1 && !slices.ContainsFunc(rows[1:], func(row []string) bool { return row[c] != "" })
		if c == key || empty {
			continue
		}
		if len(parts[len(parts)-1]) > 1 && used+columnGap+widths[c] > width {
			parts, used = append(parts, []int{key}), widths[key]
		}
		parts[len(parts)-1] = append(parts[len(parts)-1], c)
		used += columnGap + widths[c]
	}
	slices.Sort(parts[0]) // the first table keeps the key column in its usual place

	var out bytes.Buffer
	indent := strings.Repeat(" ", min(widths[key]+columnGap, width/2))
	for i, columns := range parts {
		if i > 0 {
			out.WriteByte('\n')
		}
		part := make([][]string, len(rows))
		for r, row := range rows {
			for _, c := range columns {
				part[r] = append(part[r], row[c])
			}
		}
		var table strings.Builder
		_ = cliutil.Table(&table, part) // a strings.Builder cannot fail
		for line := range strings.Lines(table.String()) {
			writeRow(&out, strings.TrimSuffix(line, "\n"), indent, width)
		}
	}
	_, err := out.WriteTo(w)
	return err
}

// writeRow writes a row of a table in lines of at most width characters. It keeps the spacing
// between the columns, and breaks a word that is too long for a line.
func writeRow(out *bytes.Buffer, row, indent string, width int) {
	for line := range strings.Lines(Wrap(strings.Split(row, " "), "", indent, "", width)) {
		rest := []rune(strings.TrimRight(line, " \n"))
		for len(rest) > width {
			out.WriteString(string(rest[:width]) + "\n")
			rest = append([]rune(indent), rest[width:]...)
		}
		out.WriteString(string(rest) + "\n")
	}
}
