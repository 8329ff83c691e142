package doctor

import (
	"strings"
	"testing"
	"time"
)

func TestBackups_AdvisesWaitingOnlyForTransientStates(t *testing.T) {
	const wait = "run doctor again in a minute; if this persists, "
	for _, c := range []struct {
		name, state     string
		checked         time.Time
		problem, remedy string
	}{
		{"backup", "behind", time.Now(), "the backup is behind", wait + "run holdfast backup status"},
		{"backup", "failing", time.Now(), "the backup is failing", "fix the problem that holdfast backup status shows"},
		{"offsite", "silent", time.Now(), "journal offsite is silent", wait + "run holdfast backup journals"},
		{"backup", "level", time.Time{}, "the backup's writer has not reported a check since it started or the leader changed", wait + "run holdfast backup status"},
	} {
		cluster := healthy()
		cluster.Backups.Journals, cluster.Backups.Checked = map[string]string{c.name: c.state}, c.checked
		found := Diagnose(Host{}, cluster)
		if len(found) != 1 || found[0].Severity != Warning || found[0].Problem != c.problem || found[0].Remedy != c.remedy {
			t.Errorf("got %+v, want the warning %q with the remedy %q", found, c.problem, c.remedy)
		}
	}
}

func TestDiagnose_MentionsTokenOnlyIfDenied(t *testing.T) {
	for _, denied := range []bool{false, true} {
		cluster := healthy()
		cluster.Backups = Backups{Unexamined: "an error", denied: denied}
		cluster.Jobs = Jobs{Unexamined: "an error", denied: denied}
		cluster.Nodes[2].Unexamined, cluster.Nodes[2].denied = "an error", denied
		found := Diagnose(Host{}, cluster)
		if len(found) != 3 {
			t.Errorf("got %+v, want findings for the node, the backups and the jobs", found)
		}
		for _, f := range found {
			if strings.Contains(f.Remedy, "token") != denied {
				t.Errorf("with denied = %v, got %+v", denied, f)
			}
		}
	}
}
