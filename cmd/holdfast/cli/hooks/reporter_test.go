package hooks

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
)

func TestReportName_NamesTheProgramAlikeOnEveryHost(t *testing.T) {
	long := strings.Repeat("x", 200)
	names, programs := map[string]bool{}, map[string]bool{}
	for _, subject := range []string{"kv pull /app", "kv pull /" + long + "1", "kv pull /" + long + "2"} {
		for _, host := range []string{"", "till 1", long + "1", long + "2"} {
			name := reportName(host, subject)
			program, _, _ := strings.Cut(name, command.InstanceSeparator)
			names[name], programs[program] = true, true
			if len(name) > sitereport.MaxName {
				t.Errorf("%q is too long", name)
			}
		}
	}
	if len(names) != 12 || len(programs) != 3 {
		t.Errorf("3 programs on 4 hosts have %d names, and count as %d programs", len(names), len(programs))
	}
}
