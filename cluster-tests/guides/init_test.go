package guides

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// initPrelude defines the functions that the scripts of these tests use.
const initPrelude = `
exec > script.log 2>&1
trap 'set +ex; kill $(jobs -p); wait' EXIT
top=$PWD
mkdir "Bob's files" hosts && cd "Bob's files"
# start copies the directories of nodes to their hosts, and runs them from another working directory.
start() {
	for n; do
		cp -Rp cluster/$n "$top/hosts/"
		(cd / && exec holdfast agent --config "$top/hosts/$n/holdfast.yaml") >> "$top/$n.log" 2>&1 &
		echo $! > $n.pid
	done
}
crash() { for n; do kill -KILL $(cat $n.pid); wait $(cat $n.pid) || true; done; }
eventually() { local end=$((SECONDS + 90)); until "$@"; do ((SECONDS < end)) || return 1; sleep 0.3; done; }
# fails TEXT COMMAND... expects the command to fail with the text.
fails() { local out; ! out=$("${@:2}" 2>&1) && [[ $out == *"$1"* ]]; }
# healthy runs doctor, but tolerates findings about the machine that runs the tests, and those that match $tolerated.
healthy() { holdfast doctor > doctor.txt || { cat doctor.txt; test -s doctor.txt && ! grep -iE '^ *[0-9]+\. (warning|critical)' doctor.txt | grep -vE "disk|clock|open_files|address_space${tolerated:+|$tolerated}"; }; }
voters() { test "$(holdfast operator list-peers | grep -cw true)" = $1; }
set -x
`

// guideHost matches the hosts of the voters (n1 is 10.0.0.1), the site east (e1 is 10.1.0.1) and the shops (s1 is 10.2.0.1).
var guideHost = regexp.MustCompile(`\b10\.[012]\.0\.\d+`)

// runInitScript runs a script after replacing the guide's hosts with free ports. $n1 and so on are their client addresses.
func runInitScript(t *testing.T, script string) {
	requireTools(t, "bash")
	names := map[string]string{"0": "n", "1": "e", "2": "s"}
	free, variables := map[string]string{}, ""
	script = guideHost.ReplaceAllStringFunc(script, func(host string) string {
		if free[host] == "" {
			client, parts := harness.FreePort(t), strings.Split(host, ".")
			free[host] = client + strings.TrimPrefix(harness.FreePort(t), "127.0.0.1")
			variables += fmt.Sprintf("%s%s=https://%s\n", names[parts[1]], parts[3], client)
		}
		return free[host]
	})
	dir := t.TempDir()
	if err := runTutorialScript(t, dir, variables+initPrelude+strings.ReplaceAll(script, "/mnt/backups", `"$top"`)); err != nil {
		logs, _ := filepath.Glob(filepath.Join(dir, "?[0-9]*.log"))
		for _, log := range logs {
			t.Logf("end of %s:\n%s", filepath.Base(log), harness.LastLines(log, 8))
		}
		t.Fatalf("%v:\n%s", err, harness.LastLines(filepath.Join(dir, "script.log"), 40))
	}
}

// startPageSteps returns the commands that a page in docs/start runs on the workstation.
func startPageSteps(t *testing.T, name string, want int) (steps []string) {
	page, err := os.ReadFile("../../docs/start/" + name)
	if err != nil {
		t.Fatal(err)
	}
	adapt := strings.NewReplacer("holdfast doctor", "eventually healthy", "https://10.1.0.1:8501", "$e1")
	for _, m := range fencedBlock.FindAllStringSubmatch(string(page), -1) {
		if m[1] == "sh" {
			steps = append(steps, adapt.Replace(m[2]))
		}
	}
	if len(steps) != want {
		t.Fatalf("%s has %d sh blocks, want %d", name, len(steps), want)
	}
	return steps
}

// runAClusterSteps returns the steps of the guide that sets up a cluster.
func runAClusterSteps(t *testing.T) (create, verify, add, renew string) {
	steps := startPageSteps(t, "run-a-cluster.md", 4)
	return "mkdir /mnt/backups/holdfast\n" + steps[0], steps[1], steps[2], steps[3]
}

func TestInit_FollowsTheGuide(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	create, verify, add, renew := runAClusterSteps(t)
	connect := strings.Join(startPageSteps(t, "connect-an-application.md", 5), "")
	maintain := strings.Join(startPageSteps(t, "keep-it-running.md", 3), "")
	runInitScript(t, create+"start n1 n2 n3\n"+verify+add+renew+`
start e1
eventually holdfast status --ready --http-addr $e1
# The learner takes the backup over, and its progress is unknown for a second.
taken_over() { local status; status=$(holdfast backup status --strict) && grep 'Written by  *e1' <<<"$status"; }
eventually taken_over
eventually holdfast kv put handed-over yes --journaled backup
`+connect+maintain+`
test "$(holdfast kv get --consistent app/colour)" = blue
fails denied holdfast kv get --token "$APP_TOKEN" config/greeting

holdfast init add --out cluster --edge s1=10.2.0.1 --site shop-1 --prefix config/ --write-prefix 'shops/{site}/'
holdfast init add --out cluster --renew s1
start s1
grep -F ",$e1" cluster/admin.env
for at in $e1 $s1; do eventually holdfast kv get --http-addr $at config/greeting; done
for at in $n1 $e1 $s1; do fails denied env -u HOLDFAST_TOKEN holdfast kv get --http-addr $at config/greeting; done
holdfast kv put --http-addr $s1 shops/shop-1/open yes
fails policy holdfast kv put --http-addr $s1 config/greeting changed
holdfast operator join-token list | grep revoked
fails '' grep -rF -e "$HOLDFAST_TOKEN" "$top/hosts"
fails '' grep -rFf cluster/tls-secret cluster/e1 cluster/s1
eventually healthy
holdfast backup status --strict

add() { holdfast init add --out cluster "$@"; }
fails 'no site policy' add --edge s2=127.0.0.1 --site shop-2
fails 'already has the policy' add --edge s2=127.0.0.1 --site shop-1 --prefix secrets/
fails 'existing nodes' add --edge s2=127.0.0.1 --site east --prefix config/
fails 'holds all keys' add --learner s2=127.0.0.1 --site shop-1
add --edge s2=127.0.0.1 --site shop-1 --prefix config/ --write-prefix 'shops/{site}/'
holdfast sites set '*' --no-keys
env -i PATH="$PATH" holdfast init add --out cluster --edge s3=127.0.0.1 --site shop-3 --prefix config/ | grep read-only

holdfast operator tls-secret rotated && cat cluster/tls-secret >> rotated
for n in n1 n2 n3; do cp rotated "$top/hosts/$n/tls-secret"; done
eventually fails 'current secret' add --renew s2
cp rotated cluster/tls-secret
eventually add --renew s2
`)
}

func TestInitAdd_GrowsAndReplacesVoters(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Parallel()
	runInitScript(t, `
add() { holdfast init add --out cluster "$@" && . cluster/admin.env; }
lose() { crash $1; rm -r "$top/hosts/$1"; }
holdfast init --out cluster --voter n1=10.0.0.1 --data-dir state
start n1
. cluster/admin.env
eventually holdfast kv put a b
add --learner e1=10.1.0.1 --site east
add --voter n2=10.0.0.2
add --voter n3=10.0.0.3
test $HOLDFAST_HTTP_ADDR = $n1,$n2,$n3,$e1
start e1 n2 n3
eventually voters 3
eventually holdfast kv get --http-addr $e1 a
ls "$top"/hosts/{e1,n2}/state
fails 'home site' add --voter e1=10.1.0.1

# The same name at a new address.
lose n1
echo 'log-level: debug' >> cluster/n1/holdfast.yaml
eventually add --voter n1=10.0.0.4
grep log-level cluster/n1/holdfast.yaml
[[ $HOLDFAST_HTTP_ADDR == *,$n4,$e1 && $HOLDFAST_HTTP_ADDR != *$n1* ]]
start n1
eventually holdfast kv get --http-addr $n4 a
eventually voters 3

# A new name at the same address.
lose n2
eventually fails remove-peer add --voter n5=10.0.0.2
eventually holdfast operator remove-peer --id n2 --yes
add --voter n5=10.0.0.2
start n5
eventually voters 3

# A learner moves with its data.
crash e1
fails 'address of' add --learner e1=10.0.0.3 --site east
add --learner e1=10.1.0.2 --site east
[[ $HOLDFAST_HTTP_ADDR == *,$e2 && $HOLDFAST_HTTP_ADDR != *$e1* ]]
start e1
eventually holdfast kv get --consistent --http-addr $e2 a
eventually healthy
`)
}

func TestInit_AppliesTheTokenAndTheBackupOnlyOnce(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Parallel()
	create, _, _, _ := runAClusterSteps(t)
	runInitScript(t, create+`
start n1 n2 n3
. cluster/admin.env
initial=$HOLDFAST_TOKEN
bootstrap() { env -u HOLDFAST_TOKEN holdfast acl bootstrap --http-addr $n1 --json; }
field() { sed -n "s/.*\"$1\": *\"\([^\"]*\)\".*/\1/p"; }
eventually fails 'no longer allowed' bootstrap
holdfast kv put a b
accessor=$(holdfast acl token list --json | field AccessorID | grep -v ^00000000-)

holdfast acl reset --data-dir "$top/hosts/n1/data"
HOLDFAST_TOKEN=$(bootstrap | field SecretID)
holdfast acl token delete $accessor --yes
eventually holdfast backup status --strict
holdfast backup off --allow weaken-backup
holdfast snapshot save after.snap
check() {
	for at in $n1 $n2 $n3; do
		eventually holdfast kv get --http-addr $at a
		HOLDFAST_TOKEN=$initial fails 'not found' holdfast kv get --http-addr $at a
	done
	fails 'no backup' holdfast backup status --strict
}

crash n1 n2 n3
rm -r "$top/hosts/n3"
start n1 n2 n3
check

crash n1 n2 n3
rm -r "$top"/hosts/*/data "$top"/n?.log
start n1 n2 n3
for n in n1 n2 n3; do
	eventually grep 'waiting to join the existing cluster' "$top/$n.log"
	eventually fails 'has not found a cluster' holdfast status --ready --http-addr ${!n}
done
fails started_without_data holdfast doctor

# The voters that are waiting join a restored one.
crash n1
mv "$top/hosts/n1/data" waiting
holdfast restore --from after.snap --data-dir "$top/hosts/n1/data" --node n1 --site home
start n1
check

# The rebuilt cluster warns that it has no backup, unless the operator has turned it off.
holdfast operator lock-pause end --yes
eventually fails backup_not_resumed holdfast doctor
holdfast backup set --to /mnt/backups/holdfast/rebuilt
holdfast backup off --allow weaken-backup
crash n1 n2 n3
start n1 n2 n3
check
eventually healthy

# A rebuild through a running cluster needs files without the initial settings.
crash n1 n2 n3
rm -r "$top"/hosts/*/data
sed -i.old '/^initial-/d' cluster/n?/holdfast.yaml
for n in n1 n2 n3; do echo 'strict: false' >> cluster/$n/holdfast.yaml; done
start n1 n2 n3
eventually bootstrap > temporary.json
temporary=$(field SecretID < temporary.json)
HOLDFAST_TOKEN=$temporary eventually holdfast operator tls required
HOLDFAST_TOKEN=$temporary holdfast restore --from after.snap --yes
check
`)
}

func TestInit_FormsASingleVoterOnlyOnce(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	runInitScript(t, `
holdfast init --out cluster --voter n1=10.0.0.1 --backup /mnt/backups/holdfast
start n1
. cluster/admin.env
eventually holdfast backup status --strict
eventually compgen -G "$top/hosts/n1/cluster-formed-*"
crash n1
rm -r "$top/hosts/n1/data"
fails cluster-formed- holdfast agent --config "$top/hosts/n1/holdfast.yaml"
fails 'the backup in' holdfast agent --config cluster/n1/holdfast.yaml --node n2

# The old marker does not affect new files. These keep their marker elsewhere, as the systemd service does.
rm -r cluster
holdfast init --out cluster --voter n1=10.0.0.1
export HOLDFAST_MARKER_DIR=$top
start n1
. cluster/admin.env
eventually holdfast kv put a b
eventually compgen -G "$top/cluster-formed-*"
fails '' grep HOLDFAST_MARKER_DIR "$top/n1.log"
crash n1
fails "$top/cluster-formed-" holdfast agent --config cluster/n1/holdfast.yaml
`)
}

func TestInit_ReportsABackupThatCannotStart(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	runInitScript(t, `
holdfast init --out cluster --voter n1=10.0.0.1 --backup /mnt/backups/unmounted/holdfast
start n1
. cluster/admin.env
eventually holdfast kv put a b
eventually fails journal_failing holdfast doctor
fails unmounted holdfast backup status
`)
}
