package monitoring

import (
	"bytes"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil/promlint"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// formerMetrics maps old metric names that violate Prometheus's naming rules to their replacements.
// An old name is allowed as long as its replacement is exported too.
var formerMetrics = map[string]string{"holdfast_tls_certificate_days_left": "holdfast_tls_certificate_expires_timestamp_seconds"}

func TestMetrics_FollowPrometheusNamingRules(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, []harness.Spec{harness.Voters[0], harness.ThreeSites[3]}, harness.WithTLSOn)
	var text []byte
	c.Wait(time.Minute, "the leader has metrics of its learner", func() bool {
		var err error
		_, text, err = harness.Get(t.Context(), c.Node("n1"), "/metrics")
		return err == nil && bytes.Contains(text, []byte("holdfast_learner_lag_seconds"))
	})
	problems, err := promlint.New(bytes.NewReader(text)).Lint()
	c.Must(err)
	for _, p := range problems {
		if now, former := formerMetrics[p.Metric]; !former || !bytes.Contains(text, []byte(now)) {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
	}
}
