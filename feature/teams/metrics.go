package teams

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
)

type scrape struct {
	quotas []command.Quota
	usage  command.Usage
}

// scrape returns the values for this node's metrics, as far as they are known soon.
func (a api) scrape() *scrape {
	quotas, _ := a.quotas() // other metrics report a state that cannot be read
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	usage, _ := a.usage.LocalUsage(ctx)
	return &scrape{exportedQuotas(quotas), usage}
}

// maxExportedAllowances limits the series of per-site quotas, because any client can create more
// allowances by writing keys.
const maxExportedAllowances = 2000

// exportedQuotas returns the quotas that have metrics: all that were set, and the fullest allowances.
func exportedQuotas(all []command.Quota) []command.Quota {
	var set, allowances []command.Quota
	for _, q := range all {
		if q.From == "" {
			set = append(set, q)
		} else {
			allowances = append(allowances, q)
		}
	}
	slices.SortStableFunc(allowances, func(a, b command.Quota) int { return cmp.Compare(b.Used(), a.Used()) })
	return append(set, allowances[:min(len(allowances), maxExportedAllowances)]...)
}

// perQuota returns a gauge that every member exports for each quota.
func perQuota(name, help string, value func(*command.Quota) float64) http.MetricOf[*scrape] {
	return http.LabeledGauge(name, help, []string{"prefix"}, func(s *scrape, put func(float64, ...string)) {
		for i := range s.quotas {
			put(value(&s.quotas[i]), s.quotas[i].Prefix)
		}
	})
}

// maxExportedClients limits the series of each metric about clients.
const maxExportedClients = 10

func perClient(name, help string, value func(*command.ClientUsage) float64) http.MetricOf[*scrape] {
	return http.LabeledGauge(name, help, []string{"owner"}, func(s *scrape, put func(float64, ...string)) {
		for i := range min(len(s.usage.Clients), maxExportedClients) {
			if c := &s.usage.Clients[i]; value(c) > 0 {
				put(value(c), c.String())
			}
		}
	})
}

// Metrics are the metrics of the feature.
var Metrics = []http.MetricOf[*scrape]{
	perQuota("quota_keys", "Number of keys under the prefix of a quota.", func(q *command.Quota) float64 { return float64(q.Keys) }),
	perQuota("quota_bytes", "Total size of the keys and values under the prefix of a quota.", func(q *command.Quota) float64 { return float64(q.Bytes) }),
	perQuota("quota_max_keys", "The quota's limit on keys, or 0 if it has none.", func(q *command.Quota) float64 { return float64(q.MaxKeys) }),
	perQuota("quota_max_bytes", "The quota's limit on bytes, or 0 if it has none.", func(q *command.Quota) float64 { return float64(q.MaxBytes) }),
	perQuota("quota_used_ratio", "Fraction of the quota that is in use, by the limit that is closer.", (*command.Quota).Used),
	http.LabeledGauge("usage_ratio", "Fraction of a shared resource that is in use. Absent while it is unused.", []string{"resource"},
		func(s *scrape, put func(float64, ...string)) {
			for _, r := range s.usage.Resources {
				if r.Used > 0 {
					put(r.Ratio(), r.Name)
				}
			}
		}),
	http.LabeledGauge("usage_largest_ratio", "Fraction of a shared resource that its largest user holds.", []string{"resource", "owner"},
		func(s *scrape, put func(float64, ...string)) {
			for _, r := range s.usage.Resources {
				if name, used := r.Largest(); used > 0 {
					put(float64(used)/float64(max(r.Capacity, 1)), r.Name, name)
				}
			}
		}),
	perClient("usage_requests_per_second", "Recent request rate of a token or login subject.", func(c *command.ClientUsage) float64 { return c.Requests }),
	perClient("usage_cost_per_second", "Recent cost of its requests, measured in ordinary requests.", func(c *command.ClientUsage) float64 { return c.Cost }),
	perClient("usage_delayed_per_second", "Recent rate at which its operations were slowed down.", func(c *command.ClientUsage) float64 { return c.Delayed }),
	perClient("usage_rejected_per_second", "Recent rate at which its requests exceeded a rate, a quota or a share.",
		func(c *command.ClientUsage) float64 { return c.Rejected }),
}
