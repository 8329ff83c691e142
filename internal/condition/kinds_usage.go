package condition

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The kinds that concern quotas and shared resources.
var (
	DataFull = declare(Kind{
		Code: "data_full", Severity: command.SeverityCritical, Area: "limits",
		Summary: "the data has reached --max-data-size, so writes that add data fail",
		Remedy:  "delete keys, or raise --max-data-size on all voters",
	})
	QuotaFull = declare(Kind{
		Code: "quota_full", Severity: command.SeverityWarning, Area: "limits", Alert: "HoldfastQuotaNearlyFull", For: 5 * time.Minute, Private: true,
		Summary: "the quota is at least 95% used, so writes under the prefix fail or will soon fail",
		Remedy:  "delete keys, or raise the limit with holdfast quota set",
	})
	QuotaNearlyFull = declare(Kind{
		Code: "quota_nearly_full", Severity: command.SeverityNote, Area: "limits", Alert: "HoldfastQuotaNearlyFull", For: 5 * time.Minute, Private: true,
		Summary: "the quota is at least 80% used",
		Remedy:  "delete keys, or raise the limit with holdfast quota set",
	})
	HourlyQuotaNearlyFull = declare(Kind{
		Code: "hourly_quota_nearly_full", Severity: command.SeverityWarning, Area: "limits",
		Alert: "HoldfastSharedResourceNearlyFull", For: time.Minute, Private: true,
		Summary: "the writes under the prefix are close to their hourly quota",
		Remedy:  command.HourlyQuotaRemedy,
	})
	HistoryNearlyFull = declare(Kind{
		Code: "history_nearly_full", Severity: command.SeverityWarning, Area: "limits",
		Alert: "HoldfastSharedResourceNearlyFull", For: time.Minute, Private: true,
		Summary: "history is nearly full; at 100%, undo reaches back less far than --history-age",
		Remedy:  "limit the writer with holdfast quota set --bytes-per-hour, or raise --history-bytes",
	})
	ResourceNearlyFull = ofNode(Kind{
		Code: "resource_nearly_full", Severity: command.SeverityWarning, Area: "limits",
		Alert: "HoldfastSharedResourceNearlyFull", For: time.Minute, Private: true,
		Summary: "a resource that all clients share is running short",
		Remedy:  "see its users with holdfast top --all, and have the largest use less, or enlarge the resource",
	})
)
