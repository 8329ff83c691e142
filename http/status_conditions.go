package http

import (
	"context"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// ConditionSource lists the cluster's problems. The caller must not modify the lists.
type ConditionSource interface {
	Conditions(ctx context.Context) command.Conditions
	// PassiveConditions causes no traffic between sites.
	PassiveConditions(ctx context.Context) []command.Condition
}

// noConditions is the ConditionSource of a server whose Config has none.
type noConditions struct{}

func (noConditions) Conditions(context.Context) command.Conditions {
	return command.Conditions{Partial: true}
}

func (noConditions) PassiveConditions(context.Context) []command.Condition { return nil }

// getConditions serves GET /v1/conditions.
func (s *Server) getConditions(x *Exchange) error {
	list := s.cfg.Conditions.Conditions(x.Context())
	list.Conditions = x.visibleConditions(list.Conditions)
	st := s.status.Status()
	x.statusHeaders(&st)
	return x.ReplyValue(&list)
}

// visibleConditions returns all conditions, without the subjects and causes that other routes deny to the client.
func (x *Exchange) visibleConditions(all []command.Condition) []command.Condition {
	if x.guard == nil {
		return OrNone(all)
	}
	who, everything := x.guard.Identity(), x.SeesEverything()
	operator, agent := who.May(acl.Read, acl.Operator, ""), who.May(acl.Read, acl.Agent, x.s.status.Status().Name)
	visible := make([]command.Condition, len(all))
	for i, c := range all {
		kind := condition.KindOf(c)
		seesArea := operator || (agent && kind.Area == "locks")
		subject, cause := operator, seesArea || (c.Node != "" && who.May(acl.Read, acl.Agent, c.Node))
		switch {
		case !kind.Private:
			publicArea := kind.Area == "quorum" || kind.Area == "links" || kind.Area == "versions"
			cause = cause || publicArea || condition.IsUnreachable(c) // as in /v1/sites
		case x.Root() != "":
			subject, cause = false, false
		case kind.Area == "limits": // the metrics name the same quotas and owners
			subject = operator || agent
		case kind.Area == "access", kind.Area == "settings":
			cause = who.May(acl.Read, acl.ACL, "") || (operator && kind == condition.SecurityChangesLost)
		default:
			cause = cause && everything
			subject = operator || (agent && (kind == condition.JournalFailing || kind == condition.RequiredJournalFailing))
		}
		visible[i] = condition.Redact(c)
		if subject {
			visible[i].Subject = c.Subject
		}
		if cause {
			visible[i].Cause = c.Cause
		} else if c.Cause != "" {
			visible[i].Cause = "the token may not read the details"
		}
	}
	return visible
}

const (
	// maxExportedConditions limits the series of each code. One more, with the subject moreSubjects, stands for the rest.
	maxExportedConditions = 20
	moreSubjects          = "(more)"
	// conditionsWait is how long a scrape waits for the leader's list.
	conditionsWait = 1500 * time.Millisecond
)

var (
	conditionMetric = MetricInfo{
		"holdfast_condition", "gauge", "1 for each current problem, as listed by /v1/conditions. Absent while there is none.",
		[]string{"code", "severity", "subject", "site"},
	}
	conditionDesc = prometheus.NewDesc(conditionMetric.Name, conditionMetric.Help, conditionMetric.Labels, nil)
)

// conditionCollector collects the conditions for one scrape, because their subjects depend on its token.
type conditionCollector struct{ x *Exchange }

// Describe implements prometheus.Collector.
func (conditionCollector) Describe(out chan<- *prometheus.Desc) { out <- conditionDesc }

// Collect implements prometheus.Collector.
func (cc conditionCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(cc.x.s.stopping, conditionsWait)
	defer cancel()
	counts, exported := map[string]int{}, map[[4]string]bool{}
	for _, c := range cc.x.visibleConditions(cc.x.s.cfg.Conditions.PassiveConditions(ctx)) {
		if counts[c.Code] >= maxExportedConditions {
			c.Subject, c.Site = moreSubjects, ""
		}
		if labels := [4]string{c.Code, string(c.Severity), strings.ToValidUTF8(c.Subject, "?"), c.Site}; !exported[labels] {
			exported[labels] = true
			counts[c.Code]++
			out <- prometheus.MustNewConstMetric(conditionDesc, prometheus.GaugeValue, 1, labels[:]...)
		}
	}
}
