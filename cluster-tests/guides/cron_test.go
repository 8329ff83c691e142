package guides

import (
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestLocksGuide_RunsACronJobOncePerDay(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	t.Parallel()
	page, err := os.ReadFile("../../docs/use/locks.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "## Run a cron job on only one host\n")
	blocks := fencedBlock.FindAllStringSubmatch(section, 2)
	if len(blocks) != 2 {
		t.Fatal("the guide lacks the script or the crontab")
	}
	fields := strings.SplitN(strings.ReplaceAll(blocks[1][2], `\%`, "%"), " ", 6) // as cron reads the line
	files := "cat > once <<'EOF'\n" + blocks[0][2] + "EOF\ncat > cron-command <<'EOF'\n" + fields[5] + "EOF\n"
	runInitScript(t, strings.ReplaceAll(files, "/usr/local/bin/", "./")+`
holdfast init --out cluster --voter n1=10.0.0.1
start n1
. cluster/admin.env
eventually holdfast kv put a 1
HOLDFAST_TOKEN=$(holdfast acl token create --write-prefix locks/ --sessions --json | sed -n 's/.*"SecretID": *"\([^"]*\)".*/\1/p')
mkdir clock
printf '#!/bin/sh\necho "$TODAY"\n' > clock/date
printf '#!/bin/sh\necho "$TODAY" >> runs\nexit ${STATUS-0}\n' > nightly-report
chmod +x once clock/date nightly-report
# cron DAY runs the crontab's command on a host whose clock shows that day.
cron() { TODAY=$1 PATH="$PWD/clock:$PATH" sh cron-command > output.$BASHPID 2>&1; }

cron 2030-01-01 & a=$!
cron 2030-01-01 & b=$!
cron 2030-01-01 & c=$!
wait $a; wait $b; wait $c
cron 2030-01-01 # this host's clock is behind, so the job has long finished
cron 2030-01-02
cron 2030-01-01 # or even by more than a day
test -z "$(cat output.*)" # cron would send mail

# A failure is reported, but not repeated.
STATUS=7 cron 2030-01-03 && false
cron 2030-01-03
# A host without access does not run the job.
HOLDFAST_TOKEN= cron 2030-01-04 && false
test "$(xargs < runs)" = "2030-01-01 2030-01-02 2030-01-03"
`)
}
