package condition

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestOutbox_RenewsAReportOnlyOnAChange(t *testing.T) {
	var o Outbox
	now, self := time.Now(), Node("e1", "east")
	report := func(list ...command.Condition) *command.NodeHealth {
		now = now.Add(settleTime)
		return o.Report(command.NodeHealth{Conditions: list}, now)
	}
	if report() != report(NotReady.At(self, "for 1s"), LocksPaused.At(Cluster, "paused")) {
		t.Error("a brief symptom or a condition of the cluster is reported")
	}
	first := report(NotReady.At(self, "for 6s"))
	if c := first.Conditions[0]; !NotReady.Is(c) || c.Summary != "" || c.Remedy != "" {
		t.Errorf("the report has %+v", c)
	}
	if report(NotReady.At(self, "for 11s")) != first {
		t.Error("a lasting condition is reported again")
	}
	if len(report().Conditions) > 0 {
		t.Error("the end of the condition is not reported")
	}
}

func TestAccept_LimitsWhatANodeMayClaim(t *testing.T) {
	now, from, other := time.Now(), Node("e1", "east"), Node("n1", "home")
	for _, c := range []struct {
		sent     command.Condition
		isMember bool
		want     *Kind
		subject  Subject
	}{
		{DiskFull.At(other, ""), true, DiskFull, from},
		{NoQuorum.At(Cluster, ""), true, NodeProblem, from},
		{command.Condition{Code: "newer"}, true, NodeProblem, from},
		{ForeignNode.At(other, ""), true, ForeignNode, other},
		{ForeignNode.At(other, ""), false, NodeProblem, from},
		{ForeignNode.At(Node(Cluster.Name, "home"), ""), true, NodeProblem, from},
	} {
		c.sent.Severity, c.sent.Remedy, c.sent.Since, c.sent.Cause = command.SeverityNote, "other", now.Add(time.Hour), strings.Repeat("a\n", 1000)
		all := Accept(&command.NodeHealth{Conditions: slices.Repeat([]command.Condition{c.sent}, 100)}, from, c.isMember, now).Conditions
		got := all[0]
		if len(all) > maxReported || got != c.want.At(c.subject, "%s", got.Cause) || len(got.Cause) > 2*maxReportedCause || strings.Contains(got.Cause, "\n") {
			t.Errorf("%s gives %d times %+v", c.sent.Code, len(all), got)
		}
	}
}
