package guides

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestAdminEnv_KeepsTheTokenAwayFromLearners(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	runInitScript(t, `
holdfast init --out cluster --voter n1=10.0.0.1
start n1
. cluster/admin.env
eventually holdfast kv put a 1
holdfast init add --out cluster --learner e1=10.1.0.1 --site east
start e1
. cluster/admin.env
eventually holdfast status --ready --http-addr $e1
# served lists e1's requests to the routes that need a token.
served() {
	curl -fsS --cacert cluster/ca.pem -H "X-Consul-Token: $HOLDFAST_TOKEN" $e1/metrics > metrics
	grep ^holdfast_http_request_seconds_count metrics | grep -vE 'readyz|healthz|status/leader|/metrics'
}
eventually holdfast recover --dry-run
id=$(holdfast operator list-peers | awk '$1 == "e1" { print $2 }')
curl -fsS --cacert cluster/ca.pem -H "X-Consul-Token: $HOLDFAST_TOKEN" "$n1/v1/operator/recovery?id=$id" | grep "\"Node\":\"$id\""
eventually healthy
holdfast support-bundle bundle.zip
grep -aq 'metrics/2-e1.txt' bundle.zip
holdfast bench --mix get --count 20 --warm-up 0s --keys 5
holdfast nodes --wide
holdfast lock job -- holdfast status
timeout 1 holdfast kv watch a || test $? = 124
test -z "$(served)"

crash n1
test "$(holdfast kv get a)" = 1
served
`)
}

func TestAdminEnv_WorksWithALoneVoter(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	runInitScript(t, `
holdfast init --out cluster --voter n1=10.0.0.1 --voter n2=10.0.0.2 --voter n3=10.0.0.3
start n1; start n2; start n3
. cluster/admin.env
eventually holdfast kv put a 1
holdfast init add --out cluster --learner e1=10.1.0.1 --site east
start e1
. cluster/admin.env
eventually healthy
crash n1; crash n2
test "$(holdfast kv get a)" = 1
holdfast support-bundle bundle.zip
grep -aq 'metrics/4-e1.txt' bundle.zip
`)
}
