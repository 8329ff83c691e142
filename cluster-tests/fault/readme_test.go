package fault

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// README.md must have a row with the name and description of every fault.
func TestREADME_ListsEveryFault(t *testing.T) {
	page, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	wantRow := func(name, what string) {
		if row := fmt.Sprintf("| `%s` | %s |", name, what); !strings.Contains(string(page), row) {
			t.Errorf("README.md lacks\n%s", row)
		}
	}
	for _, f := range slices.Concat(slices.DeleteFunc(All(), IsGrey), farLearners) {
		wantRow(f.Name, f.What)
	}
	// The matrix of grey faults is listed by its axes.
	for _, role := range greyRoles {
		wantRow(role.name, role.what)
	}
	for _, failure := range greyFailures() {
		wantRow(failure.name, failure.what)
	}
}
