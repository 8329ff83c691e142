package pages

import "testing"

func TestSummaryCache_LimitsLeavesAndKeepsBranches(t *testing.T) {
	const branch = 1 << 40
	var cache summaryCache
	cache.put(branch, false, Summary{Keys: 7})
	for id := range uint64(maxLeafSummaries + 1) {
		cache.put(id, true, Summary{Keys: 1})
	}
	if len(cache.leaves) > maxLeafSummaries {
		t.Errorf("%d leaves are cached, want at most %d", len(cache.leaves), maxLeafSummaries)
	}
	if sum, ok := cache.get(branch); !ok || sum.Keys != 7 {
		t.Errorf("the summary of the branch is %+v, found %v", sum, ok)
	}
}
