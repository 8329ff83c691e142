package sitescmd

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestStatus_NamesStalledMember(t *testing.T) {
	var sites []command.Site
	if err := json.Unmarshal([]byte(`[{"Servers": [{"Name": "n2"}, {"Name": "n3", "Lag": {"Stalled": 4}}]}]`), &sites); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	err := nodeReport{Stalled: stalledIn(sites)}.print(&out)
	if text := strings.Join(strings.Fields(out.String()), " "); err != nil || !strings.Contains(text, "Stalled n3;") {
		t.Errorf("%s, %v", text, err)
	}
}
