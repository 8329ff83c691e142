package teams

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

func TestConditions_NameTheirSubject(t *testing.T) {
	quota := func(prefix string, keys uint64) []command.Condition {
		q := command.Quota{Prefix: prefix}
		q.Keys, q.MaxKeys = keys, 100
		return QuotaConditions([]command.Quota{q})
	}
	usage := func(name, node string, used int64) []command.Condition {
		return UsageConditions(condition.Node(node, "hq"), command.Usage{Resources: []command.ResourceUsage{{Name: name, Node: node, Used: used, Capacity: 100}}})
	}
	for i, c := range []struct {
		got  []command.Condition
		want string
	}{
		{quota("a/", 79), ""},
		{quota("a/", 80), "quota_nearly_full:a/"},
		{quota("a/", 95), "quota_full:a/"},
		{quota("", 100), "quota_full:all keys"},
		{quota("a/{site}/", 0), "placeholder_literal:quotas"},
		{usage("history", "", 79), ""},
		{usage("history", "", 80), "history_nearly_full:history"},
		{usage(command.HourlyQuota+"a/", "", 90), "hourly_quota_nearly_full:a/"},
		{usage("connections", "n1", 90), "resource_nearly_full:n1"},
	} {
		var got string
		for _, one := range c.got {
			got += one.Code + ":" + one.Subject
			if strings.Contains(one.Cause, "%!") {
				t.Errorf("row %d: malformed cause %q", i, one.Cause)
			}
		}
		if got != c.want {
			t.Errorf("row %d: got %q, want %q", i, got, c.want)
		}
	}
}
