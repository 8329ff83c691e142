package cli

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestPrintPlan_WarnsThatRestrictionsMayBeLost(t *testing.T) {
	var out strings.Builder
	if err := printPlan(&out, &command.PromotionPlan{}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"lockouts", "revocations", "site policies", "Repeat"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the plan does not mention %q:\n%s", want, &out)
		}
	}
}
