package guides

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

const shops = 20

// recoveryGuide holds the commands of the guide to disaster recovery.
type recoveryGuide struct{ rehearse, promote, rebuild, accept, verify, addVoters string }

// readRecoveryGuide also checks that each of a recovery's three steps is one command.
func readRecoveryGuide(t *testing.T) recoveryGuide {
	page, err := os.ReadFile("../../docs/recover/disaster-recovery.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := slices.DeleteFunc(fencedBlock.FindAllStringSubmatch(string(page), -1), func(b []string) bool { return b[1] == "text" })
	if len(blocks) != 6 {
		t.Fatalf("the guide has %d blocks, want 6", len(blocks))
	}
	one := func(i int) string {
		line := strings.TrimSpace(blocks[i][2])
		if strings.ContainsAny(line, "\n;&|") {
			t.Fatalf("want one command, got %q", line)
		}
		return strings.ReplaceAll(line, "/etc/holdfast", `"$top/hosts/n1"`)
	}
	const yes = " --yes\n"
	return recoveryGuide{
		promote:   one(0) + yes,
		rebuild:   one(1) + yes,
		accept:    one(2) + yes,
		verify:    strings.Replace(one(3), "holdfast doctor", "eventually healthy", 1),
		addVoters: blocks[4][2],
		rehearse:  one(5) + "\n",
	}
}

// loseHome starts a cluster with TLS and ACLs, and destroys its voters. The learner e1 and the edge s20 are off by then.
// The backup has a write that e1 lacks, all edges have one that the backup lacks, and s20 has one of its own.
func (g recoveryGuide) loseHome(t *testing.T) string {
	create, verify, _, _ := runAClusterSteps(t)
	var edges strings.Builder
	for i := 1; i <= shops; i++ {
		fmt.Fprintf(&edges, "eventually holdfast init add --out cluster --edge s%d=10.2.0.%[1]d --site shop-%[1]d\nstart s%[1]d\n", i)
	}
	return create + "start n1 n2 n3\n" + verify + `
# has KEY VALUE NODE... waits until the nodes' own replicas have the value.
has() { local n; for n in "${@:3}"; do eventually reads $1 $2 ${!n}; done; }
reads() { test "$(holdfast kv get --stale --http-addr $3 $1)" = $2; }
# same PREFIX NODE compares the node's keys, with their revisions, to the leader's.
same() { local want; want=$(holdfast kv get --recurse --json --consistent $1) && test "$(holdfast kv get --recurse --json --stale --http-addr ${!2} $1)" = "$want"; }

holdfast sites set 'shop-*' --prefix config/ --prefix 'shops/{site}/' --write-prefix 'shops/{site}/'
holdfast init add --out cluster --learner e1=10.1.0.1 --site east
start e1
` + edges.String() + `
. cluster/admin.env
has config/greeting hello e1 s{1..20}
for i in {1..20}; do eventually holdfast kv put shops/shop-$i/till open; done
has shops/shop-20/till open e1
eventually ` + g.rehearse + `
fails '' ` + g.promote + `
crash e1
eventually holdfast kv put config/price 12 --journaled backup
copy_backup() { rm -rf earlier && cp -Rp /mnt/backups/holdfast/prod earlier && holdfast backup journal verify "$PWD/earlier"; }
eventually copy_backup
eventually holdfast kv put config/greeting goodbye
eventually holdfast kv put --http-addr $s20 shops/shop-20/till closed
has config/greeting goodbye s{1..20}
has shops/shop-20/till closed s20
kill $(cat s20.pid) && wait $(cat s20.pid)
crash n1 n2 n3
rm -r "$top"/hosts/n? /mnt/backups/holdfast/prod
mv earlier /mnt/backups/holdfast/prod
has config/price 12 s{1..19}
`
}

// finish accepts the lost writes, brings back s20, and compares the data of the members and all edges.
func (g recoveryGuide) finish(members string) string {
	return `
eventually holdfast kv put config/recovered yes
has config/recovered yes ` + members + ` s{1..19}
eventually fails changes_set_aside holdfast doctor
` + g.accept + `
has config/price 12 e1
has config/greeting goodbye e1
has shops/shop-20/till open e1
eventually holdfast lock --try job -- true
tolerated='s20|shop-20' ` + g.verify + `

start s20
has config/recovered yes s20
eventually fails 'holdfast recover' holdfast doctor
` + g.accept + g.verify + `
has shops/shop-20/till closed s20
eventually holdfast kv put --http-addr $s1 shops/shop-1/till closed
eventually holdfast kv put config/price 13 --journaled backup
for n in ` + members + `; do eventually same config/ $n; eventually same shops/ $n; done
for i in {1..20}; do eventually same config/ s$i; eventually same shops/shop-$i/ s$i; done
for at in $s1 $s20; do HOLDFAST_HTTP_ADDR=$at eventually healthy; done
for at in $e1 $s20; do fails denied env -u HOLDFAST_TOKEN holdfast kv get --http-addr $at config/price; done
`
}

func TestRecoveryGuide_PromotesALearner(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	g := readRecoveryGuide(t)
	runInitScript(t, g.loseHome(t)+`
start e1
has config/greeting hello e1
`+g.promote+g.finish("e1")+g.addVoters+`
test $HOLDFAST_HTTP_ADDR = $e1,$e2,$e3
start e2 e3
eventually voters 3
crash e1
start e1
eventually holdfast kv put config/voters 3
has config/voters 3 e{1..3} s{1..20}
`+g.verify)
}

func TestRecoveryGuide_RebuildsFromTheBackup(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	g := readRecoveryGuide(t)
	runInitScript(t, g.loseHome(t)+`
cp -Rp cluster/n1 "$top/hosts/"
env -i PATH="$PATH" `+g.rebuild+`
start n1 n2 n3 e1
eventually voters 3
`+g.finish("n1 n2 n3 e1"))
}

func TestPromotedLearner_FollowsItsNewSecretFileWithoutARestart(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Parallel()
	runInitScript(t, `
holdfast init --out cluster --voter n1=10.0.0.1
start n1
. cluster/admin.env
eventually holdfast kv put a 1
holdfast init add --out cluster --learner e1=10.1.0.1 --site east
start e1
. cluster/admin.env
eventually holdfast kv get a --max-stale 1m --http-addr $e1
crash n1
eventually holdfast recover --yes
holdfast init add --out cluster --voter e1=10.1.0.1
cp -p cluster/e1/* "$top/hosts/e1/"

holdfast operator tls-secret new-secret
holdfast operator ca --tls-secret-file new-secret > new-ca.pem
fails certificate holdfast kv get a --http-addr $e1 --ca-file new-ca.pem
cat new-secret cluster/tls-secret > "$top/hosts/e1/tls-secret"
eventually holdfast kv get a --http-addr $e1 --ca-file new-ca.pem
`)
}
