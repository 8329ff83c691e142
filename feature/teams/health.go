package teams

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// fullAt is the fraction at which a quota counts as full. A limit in bytes rejects writes before it is reached exactly.
const fullAt = 0.95

// sizeConditions returns the condition of a store that has reached its limit. A limit of 0 means none.
func sizeConditions(size, limit uint64) []command.Condition {
	var l condition.List
	if limit > 0 && size >= limit {
		l.Add(condition.DataFull, condition.Cluster, "it holds %s of %s", units.Bytes(size), units.Bytes(limit))
	}
	return l
}

// QuotaConditions returns the conditions of the quotas.
func QuotaConditions(all []command.Quota) []command.Condition {
	var l condition.List
	var literal []string
	for _, q := range all {
		if !q.PerSite && siterules.MentionsSite(q.Prefix) {
			literal = append(literal, q.Prefix)
		}
		if q.Used() >= fullAt {
			l.Add(condition.QuotaFull, condition.OfPrefix(q.Prefix), "%s", describeUse(q))
		} else if q.Used() >= accounting.ScarceAt {
			l.Add(condition.QuotaNearlyFull, condition.OfPrefix(q.Prefix), "%s", describeUse(q))
		}
	}
	l.AddFor(literal, condition.PlaceholderLiteral, condition.Named("quotas"), "it limits no site in %s")
	return l
}

func describeUse(q command.Quota) string {
	var used []string
	if q.MaxKeys > 0 {
		used = append(used, fmt.Sprintf("%s of %s", units.Count(q.Keys), units.Plural(q.MaxKeys, "key")))
	}
	if q.MaxBytes > 0 {
		used = append(used, units.Bytes(q.Bytes)+" of "+units.Bytes(q.MaxBytes))
	}
	return "the prefix holds " + strings.Join(used, " and ")
}

// UsageConditions returns the conditions of the shared resources that are running short, as the node self counts them.
func UsageConditions(self condition.Subject, u command.Usage) []command.Condition {
	var l condition.List
	for _, r := range u.Resources {
		if r.Ratio() < accounting.ScarceAt {
			continue
		}
		kind, subject := condition.ResourceNearlyFull, condition.Named(r.Name)
		if prefix, ok := strings.CutPrefix(r.Name, command.HourlyQuota); ok {
			kind, subject = condition.HourlyQuotaNearlyFull, condition.OfPrefix(prefix)
		} else if r.Name == accounting.ResourceHistory.String() {
			kind = condition.HistoryNearlyFull
		} else if r.Node != "" {
			subject = self
		}
		var user string
		if len(r.Owners) > 0 {
			user = ", and its largest user is " + r.Owners[0].String()
		}
		l.Add(kind, subject, "the resource %s is %d%% used%s", r.Name, int(100*r.Ratio()), user)
	}
	return l
}

// usageCountTime is how long a new leader may take to count the shared resources.
const usageCountTime = time.Minute

func (c clusterUsage) check(ctx context.Context, _ health.Facts) ([]command.Condition, error) {
	u, err := c.LocalUsage(ctx)
	if c.node.Leading() < usageCountTime {
		err = nil
	}
	return UsageConditions(condition.Node(c.node.Self().Name, c.node.Self().Site), u), err
}
