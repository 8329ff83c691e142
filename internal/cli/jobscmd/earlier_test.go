package jobscmd

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestJobs_RememberWhatAnEarlierJobLeftOut(t *testing.T) {
	long.Skip(t)
	clitest.StartStrictWithACLs(t, "app/a", "app/b", "app/secret/pw")
	const mirror = "mirror app/ --to here/copy/ --except app/secret/ --replace --yes"
	clitest.SucceedLines(t, mirror+" --id m", "kv cp app/a app/c")
	clitest.WantLine(t, "kv cp app/secret/pw app/old", 1, "mirror m leaves out")
	clitest.WantLine(t, "kv mv --recurse app/ other/", 1, "would delete its copy")
	clitest.EditFile(t, "rules", `key_prefix "" {policy="read"} key "app/b" {policy="deny"}`)
	clitest.WantLine(t, "acl policy put team rules", 0, "mirror m copies it")
	clitest.SucceedLines(t, "acl policy delete team --yes", "jobs switch m --yes", "kv put app/db/x 1", "send app/db/ --to here/copy/db/", "kv export app/ -o file")
	clitest.WantLine(t, "send app/ --file file --to here/copy/", 1, "job m left out")
	clitest.WantLine(t, mirror, 1, "was switched over")
	clitest.WantLine(t, "send app/ --to here/copy/", 1, "job m left out")
	clitest.WantLine(t, "mirror copy/ --to here/app/ --replace --yes", 1, "never copied")
	clitest.WantLine(t, "compare here/app/ here/copy/ --repair b-to-a --yes", 1, "never copied")
	clitest.SucceedLines(t, "send copy/ --to here/app/ --except copy/secret/ --mode repair --yes")
}

func TestKVMove_GuardsLeavingARequiredPrefix(t *testing.T) {
	long.Skip(t)
	clitest.StartStrictWithACLs(t, "tf/a")
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "backup require tf/", "kv mv tf/a tf/b")
	clitest.WantLine(t, "kv mv --recurse tf/ terraform/", 1, "--allow-narrower")
}

func TestKVMove_GuardsRequirementsAndMirrorsThatItsTokenCannotList(t *testing.T) {
	long.Skip(t)
	clitest.StartStrictWithACLs(t, "team/x/a", "team/x/tf/a", "team/x/z", "team/m/a", "team/m/secret/k")
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "backup require team/x/tf/", "mirror team/m/ --to here/copy/ --except team/m/secret/")
	t.Setenv("CONSUL_HTTP_TOKEN", clitest.TokenFrom(t, "acl", "token", "create", "--root", "team/", "--write-prefix", "team/").SecretID)
	clitest.SucceedLines(t, "kv mv x/tf/a x/tf/b", "kv mv x/a x/b", "kv cp m/a m/b")
	clitest.WantLine(t, "kv mv --recurse x/ y/", 1, `"x/tf/b" wait for a backup`)
	clitest.WantLine(t, "kv cp m/secret/k m/k", 1, "a mirror")
}

func TestMirror_DoesNotOverwriteAReleasedTarget(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/a")
	const mirror = "mirror app/ --to here/copy/ --replace --yes"
	clitest.SucceedLines(t, mirror+" --id m")
	clitest.WantLine(t, "acl mode off --yes", 1, "a mirror keeps copying")
	var mirrors []struct{ ID string }
	if err := json.Unmarshal([]byte(clitest.SucceedLines(t, "mirrors --json")), &mirrors); err != nil {
		t.Fatal(err)
	}
	clitest.SucceedLines(t, "mirrors release --yes "+mirrors[0].ID, "kv put app/a 2")
	clitest.WantLine(t, "jobs follow m", 1, "released")
	clitest.WantLine(t, mirror, 1, "was switched over or released")
}

func TestJobs_GuardAnExclusionThatIsReplacedByAnother(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/a", "app/tmp/x", "app/secret/pw")
	clitest.SucceedLines(t, "send app/ --to here/copy/ --except app/secret/")
	clitest.WantLine(t, "send app/ --to here/copy/ --except app/tmp/", 1, "left out")
}

func TestSend_GuardsMovingMirroredKeysToAnotherCluster(t *testing.T) {
	other := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, other, "a")
	clitest.StartLocalMirror(t)
	t.Setenv(cliutil.StrictVariable, "1")
	move := "send app/ --mode move --yes --to " + other.Config.HTTP
	clitest.WantLine(t, move, 1, "mirror m")
	clitest.SucceedLines(t, move+" --allow-narrower")
}

func TestJobs_AreComparedWithEndedOnesAtBothClusters(t *testing.T) {
	b := "http://" + clitest.StartMirrorPair(t, "g/a g/b g/secret/k m/a m/b m/old/k")
	a := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.SucceedLines(t, "mirror g/ --except g/secret/ --id g --to "+b, "jobs end g --yes")
	clitest.WantLine(t, "mirror g/ --replace --yes --to "+b, 1, "left out")
	clitest.WantLine(t, "mirror g/ --replace --yes --http-addr "+b+" --to "+a, 1, "never copied")
	clitest.SucceedLines(t, "kv put g/a newer --http-addr "+b)
	clitest.WantLine(t, "mirror g/ --except g/secret/ --replace --yes --to "+b, 1, "after an earlier mirror")
	clitest.SucceedLines(t, "send m/ --to "+b, "send m/old/ --mode move --yes --id m --to "+b, "jobs end m")
	clitest.WantLine(t, "compare here "+b+" --prefix m/ --repair a-to-b --yes", 1, "may have moved")
}

func TestMirror_FailbackKeepsWritesThatWereNeverDelivered(t *testing.T) {
	long.Skip(t)
	b := "http://" + clitest.StartMirrorPair(t, "g/a g/b")
	clitest.SucceedLines(t, "mirror g/ --id g --to "+b, "jobs switch g", "kv put g/late 1", "kv put g/a newer --http-addr "+b)
	failback := "mirror g/ --replace --yes --from " + b
	clitest.WantLine(t, failback, 1, `"g/late" would be overwritten or deleted`)
	clitest.WantNoWarning(t, "kv put g/late 1 --http-addr "+b, failback)
}

func TestJobs_GuardADroppedExclusionAtANewPrefixOfTheTarget(t *testing.T) {
	b := "http://" + clitest.StartMirrorPair(t, "g/a g/secret/k")
	clitest.SucceedLines(t, "send g/ --except g/secret/ --to "+b+"/v1/")
	clitest.WantLine(t, "send g/ --to "+b+"/v2/", 1, "left out")
}

func TestJobs_KeepMovedKeysOnEveryRoute(t *testing.T) {
	b := "http://" + clitest.StartMirrorPair(t, "m/a m/b m/c m/old/k")
	a := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.SucceedLines(t, "send m/ --to "+b, "send m/old/ --mode move --yes --to "+b)
	clitest.WantLine(t, "send m/ --first-rev 3 --mode overwrite --yes --to "+b, 1, "may have moved")
	clitest.WantLine(t, "mirror m/ --replace --yes --from "+a+" --http-addr "+b, 1, "may have moved")
	clitest.WantLine(t, "compare "+a+" here --prefix m/ --repair a-to-b --yes --http-addr "+b, 1, "may have moved")
	clitest.WantLine(t, "mirror m/ --replace --yes --allow-wider --from "+a+" --http-addr "+b, 1, "may have moved")
	t.Setenv(cliutil.StrictVariable, "0")
	clitest.WantLine(t, "mirror m/ --replace --yes --from "+a+" --http-addr "+b, 0, "may have moved")
}

func TestJobs_RememberTheExclusionsOfCopiesWithoutAJob(t *testing.T) {
	b := "http://" + clitest.StartMirrorPair(t, "f/a f/secret/k r/a r/secret/k")
	t.Chdir(t.TempDir())
	clitest.SucceedLines(t, "kv export f/ -o file")
	for prefix, line := range map[string]string{"f/": "send f/ --file file --to " + b, "r/": "compare here " + b + " --prefix r/ --repair a-to-b --yes"} {
		clitest.SucceedLines(t, line+" --except "+prefix+"secret/")
		clitest.WantLine(t, line, 1, "left out")
		clitest.SucceedLines(t, line+" --allow-wider", line)
	}
}

func TestSend_GuardsMovingRequiredKeysToAnotherCluster(t *testing.T) {
	long.Skip(t)
	b := "http://" + clitest.StartMirrorPair(t, "tf/a other/a")
	clitest.SucceedLines(t, "backup set --to "+t.TempDir(), "backup require tf/", "send other/ --mode move --yes --to "+b)
	move := "send tf/ --mode move --yes --allow-wider --to " + b
	clitest.WantLine(t, move, 1, "wait for a backup")
	clitest.SucceedLines(t, move+" --allow-narrower")
}

func TestJobs_GuardATargetWhoseSourceWasRebuilt(t *testing.T) {
	long.Skip(t)
	b := "http://" + clitest.StartMirrorPair(t, "m/a m/b m/old/k p/a p/b p/late p/secret/k")
	clitest.SucceedLines(t, "send m/old/ --mode move --yes --to "+b, "send m/ --to "+b, "mirror p/ --except p/secret/ --id p --to "+b, "jobs switch p")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "m/a", "m/b", "p/a", "p/b", "p/secret/k")
	clitest.WantLine(t, "send m/ --mode repair --yes --to "+b, 1, "has moved it")
	clitest.WantLine(t, "send p/ --to "+b, 1, "left out")
	const mirror = "mirror p/ --except p/secret/ --replace --yes --to "
	clitest.WantLine(t, mirror+b, 1, "a rebuild has lost")
	clitest.SucceedLines(t, mirror+b+" --force")
}

func TestJobs_AreComparedWithThoseThatTheTokenCannotList(t *testing.T) {
	other := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, other)
	clitest.StartStrictWithACLs(t, "x/y/a", "x/y/b", "x/y/c", "x/y/secret/k")
	clitest.EditFile(t, "token", clitest.TokenFrom(t, "acl", "token", "create", "--write-prefix", "x/y/").SecretID)
	clitest.SucceedLines(t, "send x/ --except x/y/secret/ --allow-wider --to http://"+other.Config.HTTP, "kv put x/y/new 1")
	back := "send x/y/ --mode repair --yes --to-token-file token --to " + os.Getenv("HOLDFAST_HTTP_ADDR") + " --http-addr " + other.Config.HTTP
	clitest.WantLine(t, back, 1, "never copied")
	clitest.WantLine(t, back+" --except x/y/secret/", 0, "1 deleted")
}

func TestJobs_GuardTheFirstCopyAfterARebuild(t *testing.T) {
	long.Skip(t)
	b := " --to http://" + clitest.StartMirrorPair(t, "a/1 a/secret/k n/1 n/2")
	clitest.SucceedLines(t, "send a/ --except a/secret/"+b, "snapshot save s.snap", "kv put n/late 1", "send n/"+b)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.SucceedLines(t, "restore --from s.snap --yes --allow-foreign", "kv put new/1 1", "send new/"+b)
	clitest.WantLine(t, "send a/secret/"+b, 1, "on purpose")
	clitest.WantLine(t, "send a/"+b, 1, "on purpose")
	clitest.WantLine(t, "send a/ --file s.snap"+b, 1, "on purpose")
	clitest.SucceedLines(t, "send n/"+b)
	repair := "send n/ --mode repair --yes" + b
	clitest.WantLine(t, repair, 1, "only copy")
	clitest.SucceedLines(t, repair+" --force", "kv put n/1 changed", repair)
}

func TestJobs_TakeNoConfirmationFromBeforeARecovery(t *testing.T) {
	long.Skip(t)
	b := "http://" + clitest.StartMirrorPair(t, "n/1 n/2 n/3 n/secret/k")
	repair := "send n/ --except n/secret/ --mode repair --yes --to " + b
	clitest.SucceedLines(t, repair)
	for range 2 {
		clitest.SucceedLines(t, "kv put n/lost 1 --http-addr "+b, "operator advance-revision --yes")
		clitest.WantLine(t, repair, 1, "only copy")
		clitest.SucceedLines(t, repair+" --force", "kv incr n/count", repair)
	}
}

func TestJobs_GuardCopiesThatTheSourceHasLost(t *testing.T) {
	long.Skip(t)
	for name, lose := range map[string]func(t *testing.T, rollBack func()){
		"restore":     func(t *testing.T, _ func()) { clitest.SucceedLines(t, "snapshot restore s.snap --yes") },
		"new cluster": func(t *testing.T, _ func()) { clitest.StartNodeWithKeys(t, clitest.NewNode(t), "n/1", "n/2") },
		"rollback":    func(_ *testing.T, rollBack func()) { rollBack() },
	} {
		t.Run(name, func(t *testing.T) {
			repair := "send n/ --mode repair --yes --to http://" + clitest.StartMirrorPair(t, "other")
			source := clitest.NewNode(t)
			clitest.StartNodeWithKeys(t, source, "k", "n/1", "n/2")
			rollBack := clitest.SaveDisk(clitest.KeyStager{T: t}, source)
			saved := time.Now()
			clitest.SucceedLines(t, "snapshot save s.snap", "kv put n/1 newer", "kv put n/new 1", repair)
			clitest.Eventually(t, "the lost period is long enough to count as an outage", func() bool { return time.Since(saved) > time.Second })
			lose(t, rollBack)
			clitest.EditFile(t, "keys", "n/1\n")
			clitest.WantLine(t, repair, 1, "--force")
			clitest.WantLine(t, repair+" --keys keys", 1, "--force")
			clitest.WantLine(t, repair+" --except n/1", 1, "n/new")
			clitest.SucceedLines(t, repair+" --force", "kv put n/2 changed", repair)
		})
	}
}

func TestSend_StopsIfThePreviewHasLostItsResults(t *testing.T) {
	b := "http://" + clitest.StartMirrorPair(t, "n/1 n/2")
	clitest.SucceedLines(t, "kv put n/1 newer --http-addr "+b)
	mux := http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")}))
	mux.HandleFunc("/v1/jobs/{id}/results", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusGone) })
	proxy := httptest.NewServer(mux)
	defer proxy.Close()
	repair := "send n/ --mode repair --yes --to " + b + " --http-addr " + proxy.URL
	clitest.WantLine(t, repair, 1, "preview is incomplete")
	clitest.SucceedLines(t, repair+" --force")
}

func TestNoteUnknownJobs_GuardsTheExclusionsOfAClusterWhoseJobsAreUnreadable(t *testing.T) {
	t.Setenv("HOLDFAST_STRICT", "1")
	for _, confirmed := range []bool{false, true} {
		cmd := &cobra.Command{}
		cmd.Flags().Bool("allow-wider", confirmed, "")
		for _, cause := range []error{errOnlyNodesReach, command.ErrForbidden} {
			if err := new(jobFlags).noteUnknownJobs(cmd, &command.JobSpec{}, jobStore{}, cause); (err == nil) != confirmed {
				t.Errorf("%v, --allow-wider=%t: %v", cause, confirmed, err)
			}
		}
	}
}
