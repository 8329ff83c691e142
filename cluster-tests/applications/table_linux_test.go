package applications

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// table holds the results, with a row for each route and client, and a column for each fault.
type table struct {
	name          string // of its file, and of its place in the manual
	rows, columns []string
	cells         map[[2]string]string
}

func (t *table) set(row, column, cell string) {
	if !slices.Contains(t.rows, row) {
		t.rows = append(t.rows, row)
	}
	if !slices.Contains(t.columns, column) {
		t.columns = append(t.columns, column)
	}
	t.cells[[2]string{row, column}] = cell
}

func (t *table) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "| Route | Client | %s |\n|---|---|%s\n", strings.Join(t.columns, " | "), strings.Repeat("---|", len(t.columns)))
	for _, row := range t.rows {
		fmt.Fprintf(&text, "| %s |", row)
		for _, column := range t.columns {
			fmt.Fprintf(&text, " %s |", t.cells[[2]string{row, column}])
		}
		text.WriteString("\n")
	}
	return text.String()
}

// save writes the table to a file, and to the manual if that was asked for. It should have the given number of columns.
func (t *table) save(columns int) error {
	if err := os.WriteFile(filepath.Join(*outFlag, t.name+".md"), []byte(t.String()), 0o644); err != nil || *docsFlag == "" {
		return err
	}
	if len(t.columns) < columns {
		return fmt.Errorf("the manual needs all %s, but only %v were measured", t.name, t.columns)
	}
	return t.document(*docsFlag)
}

// document replaces the table in the manual.
func (t *table) document(docs string) error {
	begin, end := "<!-- make failover-test DOCS=docs writes the "+t.name+" from here -->\n", "<!-- to here -->\n"
	page := filepath.Join(docs, "contributing", "benchmarks.md")
	text, err := os.ReadFile(page)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(text), begin)
	_, after, found := strings.Cut(rest, end)
	if !found {
		return fmt.Errorf("%s lacks the lines %q and %q", page, begin, end)
	}
	return os.WriteFile(page, []byte(before+begin+"\n"+t.String()+"\n"+end+after), 0o644)
}
