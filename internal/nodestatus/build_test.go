package nodestatus

import "testing"

func TestBuild_OrdersByProtocolAndThenByVersion(t *testing.T) {
	builds := []Build{{"1.0.0", 0}, {"1.0.0", 8}, {"0.1.0-dev", 9}, {"1.0.0-rc1", 10}, {"1.0.0", 10}, {"1.0.2+local", 10}, {"v1.0.10", 10}}
	for i, b := range builds[1:] {
		if builds[i].Compare(b) >= 0 || ParseBuild(b.String()) != b {
			t.Errorf("%v does not precede %v", builds[i], ParseBuild(b.String()))
		}
	}
}
