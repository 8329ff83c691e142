package agent

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/feature/edges"

	"github.com/holdfast-db/holdfast/feature/backup"
	"github.com/holdfast-db/holdfast/feature/copying"
	"github.com/holdfast-db/holdfast/feature/rollouts"
	"github.com/holdfast-db/holdfast/feature/teams"
	"github.com/holdfast-db/holdfast/http"
)

const metricsIntro = `<!-- Generated from the code by cmd/holdfast/agent/metrics_reference_test.go. Run "make docs" to regenerate. -->

# Metrics

Every node serves Prometheus metrics at ~/metrics~ on its client port. Scrape all nodes. With ACLs enabled, the scraper
needs a token with ~agent:read~. [Monitor a cluster](../operate/monitor.md) explains the setup, and [Alerts](alerts.md)
lists the rules that use these metrics.

Besides the metrics below, a node exports the standard ~go_*~ and ~process_*~ metrics. There is no metric for the
lineage. To compare lineages, run ~holdfast nodes --wide~ and look at nodes that have the same revision.
`

// metricSections lists the sections of the page. A metric belongs to the first section that has a
// prefix of its name.
var metricSections = []struct{ title, prefixes, note string }{
	{"Conditions", "condition", "A voter exports the [conditions](api/status.md#conditions) of the whole cluster. A learner or an edge exports only those that it knows itself,\n" +
		"so a scrape causes no traffic between sites. After 20 series with one code, the subject ~(more)~ stands for the rest.\n" +
		"The subjects of jobs, rollouts and most backup problems are hidden unless the token also has operator read."},
	{"Node", "node_ ready degraded link_ start_time time_ clock_ revision", ""},
	{"Raft and leadership", "raft_ leadership_ replication_ read_index_", ""},
	{"Replica", "replica_ damaged_", "These metrics describe the replica of the node that is scraped."},
	{"Learners", "learner_", "The leader exports these metrics for each learner."},
	{"Edges", "edge", "The leader exports the counts of edges and sites. An edge exports the others."},
	{"State transfers", "copies_", ""},
	{"Disk", "disk_", "Of the slow, full, stalled and failed metrics, only the one for the most severe current condition is 1."},
	{"Store", "store_", ""},
	{"Shared resources", "usage_", "Every node exports its own [shared resources](shared-resources.md) and its ten costliest clients. The leader adds the resources of the cluster."},
	{"Quotas", "quota_", "Every member exports these metrics for each [quota](shared-resources.md#quotas)."},
	{"HTTP", "http_", ""},
	{"TLS", "tls_", "Only nodes that use TLS export these metrics. For alerts, prefer the timestamp to the number of days."},
	{"Jobs and mirrors", "jobs_ mirror_", "A job is reported by the node that runs it."},
	{"Rollouts", "rollout", ""},
	{"Backups and journals", "journal_ coverage_ backup_", "The ~source~ label is history, the backup or a journal. The ~backup_check~ metrics exist only while a backup is\n" +
		"configured. See [Backups](../operate/back-up.md) for journals and coverage."},
}

func TestReference_Metrics(t *testing.T) {
	all := slices.Concat(http.DescribeMetrics(), http.Describe(stateMetrics), http.Describe(diskMetrics), http.Describe(diskFaultMetrics),
		http.Describe(memberMetrics), http.Describe(transferMetrics("sent", "to other nodes")), http.Describe(transferMetrics("received", "from other nodes")),
		http.Describe(nodeMetrics), http.Describe(edgeMetrics), http.Describe(certificateMetrics), http.Describe(clockMetrics))
	all = append(all, http.Describe(backup.Metrics)...)
	all = append(all, http.Describe(teams.Metrics)...)
	all = append(all, http.Describe(copying.Metrics)...)
	all = append(all, http.Describe(rollouts.Metrics)...)
	all = append(http.Describe(edges.Metrics), all...) // before those that an edge exports
	var page strings.Builder
	page.WriteString(metricsIntro)
	for _, s := range metricSections {
		fmt.Fprintf(&page, "\n## %s\n\n", s.title)
		if s.note != "" {
			page.WriteString(s.note + "\n\n")
		}
		page.WriteString("| Metric | Type | Labels | Description |\n|---|---|---|---|\n")
		all = slices.DeleteFunc(all, func(m http.MetricInfo) bool {
			if !slices.ContainsFunc(strings.Fields(s.prefixes), func(p string) bool { return strings.HasPrefix(m.Name, "holdfast_"+p) }) {
				return false
			}
			labels := ""
			if len(m.Labels) > 0 {
				labels = "~" + strings.Join(m.Labels, "~, ~") + "~"
			}
			fmt.Fprintf(&page, "| ~%s~ | %s | %s | %s |\n", m.Name, m.Type, labels, m.Help)
			return true
		})
	}
	for _, m := range all {
		t.Errorf("%s belongs to no section of the page", m.Name)
	}

	const file = "../../../docs/reference/metrics.md"
	want := strings.ReplaceAll(page.String(), "~", "`") // a raw string cannot contain backticks
	if os.Getenv("UPDATE_DOCS") == "1" {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(file); err != nil || string(got) != want {
		t.Errorf("%s is out of date; run make docs (read error: %v)", file, err)
	}
}
