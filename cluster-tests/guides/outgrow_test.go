package guides

import (
	"regexp"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TestSplitByPrefix_LosesNoAcknowledgedWrite runs the commands of the guide to outgrowing a cluster, with TLS and ACLs.
// The client of the prefix is never stopped: it writes to the old cluster for as long as that accepts its writes.
func TestSplitByPrefix_LosesNoAcknowledgedWrite(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Parallel()
	requireTools(t, "curl")
	steps := readTutorial(t, "../../docs/operate/outgrow-a-cluster.md")
	if len(steps) != 3 {
		t.Fatalf("the guide has %d sh blocks, want 3", len(steps))
	}
	mirror, switchOver, cleanUp := steps[0].commands, steps[1].commands, steps[2].commands
	mirror = regexp.MustCompile(`https://\S+`).ReplaceAllLiteralString(mirror, "$n2")
	runInitScript(t, `
holdfast init --out cluster --voter n1=10.0.0.1
holdfast init --out new --voter n2=10.0.0.2
cp -Rp new/n2 cluster/
start n1 n2
# A new cluster accepts writes before it has stored its ID, which a mirror needs.
formed() { curl -fsSi --cacert "$HOLDFAST_CA_FILE" -H "X-Consul-Token: $HOLDFAST_TOKEN" $HOLDFAST_HTTP_ADDR/v1/bulk/ | grep -i ^X-Holdfast-Cluster:; }
field() { awk -v name=$1 '$1 == name { print $2 }'; }
. new/admin.env
eventually formed
holdfast acl token create --write-prefix orders/ > created
new_token=$(field Secret < created)
. cluster/admin.env
eventually formed
holdfast acl token create --write-prefix orders/ > created
old_token=$(field Secret < created) ORDERS_ACCESSOR=$(field Accessor < created)

# old and new take a token, a path below /v1/kv/ and arguments for curl.
old() { curl -fsS --cacert cluster/ca.pem -H "X-Consul-Token: $1" "$n1/v1/kv/$2" "${@:3}"; }
new() { curl -fsS --cacert new/ca.pem -H "X-Consul-Token: $1" "$n2/v1/kv/$2" "${@:3}"; }
others() { for key in billing/a orders orders-archive/a; do "$@" $key; done; }
create() { holdfast kv put $1 "value of $1"; }
entry() { old $HOLDFAST_TOKEN $1; }
others create
others entry > others.before

# Each key has its name as its value. The files *.acked list the acknowledged writes.
touch {old,new,users}.acked
(
	set +x
	for ((i = 0; ; i++)); do
		test ! -e stop || break
		if old $old_token orders/$i -X PUT -d orders/$i; then echo orders/$i >> old.acked
		elif new $new_token orders/$i -X PUT -d orders/$i; then echo orders/$i >> new.acked
		fi
		old $HOLDFAST_TOKEN users/$i -X PUT -d users/$i # another prefix must never fail
		echo users/$i >> users.acked
	done > /dev/null 2> "$top/w1.log"
) &
writer=$!
has() { (($(wc -l < $1.acked) >= $2)); }
progress() { eventually has $1 $(($(wc -l < $1.acked) + 5)); }

progress old
`+mirror+`progress old
`+switchOver+`progress new
`+cleanUp+`progress new
touch stop
wait $writer

# missing prints the lines of the files that are not in the cluster.
missing() { holdfast kv get --recurse "$1" > stored; cat "${@:2}" | sed 's/.*/&:&/' | sort | comm -23 - <(sort stored); }
others entry | cmp - others.before
missing users/ users.acked | cmp - /dev/null
old $HOLDFAST_TOKEN '?keys' > keys
fails '' grep '"orders/' keys
. new/admin.env
missing orders/ old.acked new.acked | cmp - /dev/null
test "$(new $HOLDFAST_TOKEN '?keys&separator=/')" = '["orders/"]'
`)
}
