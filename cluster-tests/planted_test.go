package clustertests

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// plantedBug is a bug that is built into the binary on purpose, to show that the checkers detect it
// in a running cluster and not only in hand-written histories.
type plantedBug struct {
	name    string   // value of HOLDFAST_PLANTED, see package planted
	breaks  string   // what the bug does
	with    []option // further options for the cluster
	disturb func(c *cluster, w *traffic)
	// more creates the workload that must detect the bug, if the default traffic does not include
	// it.
	more func() workload.Workload
	// checker names the workload that must report an anomaly of one of the given kinds. If checker
	// is empty, the replicas must diverge instead.
	checker string
	kinds   []string
	// simulated means that the same checker must detect the bug in virtual time
	// (cluster-tests/sim), which is much cheaper. Such a bug is tested on real processes only with
	// -long.
	simulated bool
}

// plantedRounds lists how often a disturbance is repeated in each of up to four clusters, which are
// tried in turn until the bug is detected. Several clusters are needed because hitting a bug
// depends on timing, and some checkers work only once the cluster is idle and in sync.
var plantedRounds = []int{4, 8, 16, 32}

var plantedBugs = []plantedBug{
	{
		name:      "read-without-round",
		simulated: true,
		breaks:    "a consistent read is answered from the node's own state, without asking the leader",
		disturb: func(c *cluster, w *traffic) {
			c.cutOff("east")
			w.awaitWrites(200)
			w.awaitReads(c.node("e1"), 50)
			c.heal()
		},
		checker: "register", kinds: []string{"not linearizable"},
	},
	{name: "read-without-round", breaks: "the same, seen when a leader wakes", disturb: pausedLeader.disturb, checker: "register", kinds: []string{"not linearizable", "older than it says"}},
	{name: "read-without-round", breaks: "the same, seen on either side of a cut", disturb: leaderAndLearner.disturb, checker: "register", kinds: []string{"not linearizable", "older than it says"}},
	{name: "read-without-round", breaks: "the same, seen while leadership is handed on", disturb: leadershipTransferred.disturb, checker: "register", kinds: []string{"not linearizable"}},
	{
		name:    "late-certificate",
		breaks:  "a read takes its certificate after it has opened its view",
		disturb: pauseLearnerAndLeader,
		checker: "register",
		kinds:   []string{"older than it says"},
	},
	{
		name:    "certificate-from-the-answer",
		breaks:  "a certificate counts from the moment the leader's answer was read, not from the question",
		disturb: pauseLearnerAndLeader,
		checker: "register",
		kinds:   []string{"older than it says"},
	},
	{
		name:      "forgotten-marker",
		simulated: true,
		breaks:    "a node that starts does not apply its log up to the commit marker",
		disturb: func(c *cluster, w *traffic) {
			e1 := c.node("e1")
			w.awaitWrites(200)
			w.awaitReads(e1, 50)
			c.kill(e1)
			c.cutOff("east")
			c.start(e1)
			w.awaitReads(e1, 50)
			c.heal()
		},
		checker: "register",
		kinds:   []string{"went back"},
	},
	{
		name:      "cas-before-the-log",
		simulated: true,
		breaks:    "compare-and-set compares when it is asked for, not when it is applied",
		disturb:   func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		checker:   "register",
		kinds:     []string{"not linearizable"},
	},
	{
		name:      "min-index-ignored",
		simulated: true,
		breaks:    "a node whose copy is behind answers all the same",
		more:      func() workload.Workload { return workload.NewCausal() },
		disturb:   func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		checker:   "causal",
		kinds:     []string{"min_index ignored"},
	},
	{
		name:    "max-stale-before-the-answer",
		breaks:  "whether an answer is fresh enough is judged before it is made",
		disturb: pauseLearnerAndLeader,
		checker: "register",
		kinds:   []string{"broken answer", "older than max_stale"},
	},
	{
		name:      "time-of-the-leader",
		simulated: true,
		breaks:    "cluster time leaps with the leader, and results of writes with idempotency keys are forgotten early",
		more:      func() workload.Workload { return workload.NewCounter() },
		disturb:   transferUnderLoad,
		checker:   "counter",
		kinds:     []string{"another answer", "happened twice", "refused but there"},
	},
	{
		name:      "acknowledged-when-appended",
		simulated: true,
		breaks:    "a write that a majority never had is acknowledged",
		more:      func() workload.Workload { return workload.NewSet() },
		disturb:   leaderCutOff,
		checker:   "set",
		kinds:     []string{"lost"},
	},
	{
		name:      "time-of-the-leader",
		simulated: true,
		breaks:    "the same, seen by lock-delays that end with the leader",
		with:      []option{withFlags(shortSessions...)},
		more:      func() workload.Workload { return workload.NewLocks() },
		disturb:   transferUnderLoad,
		checker:   "locks",
		kinds:     []string{"lock delay"},
	},
	{
		name:    "token-not-stepped",
		breaks:  "a lock that is held anew keeps its LockIndex, so that nothing is fenced",
		with:    []option{withFlags(shortSessions...)},
		more:    func() workload.Workload { return workload.NewLocks() },
		disturb: func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		checker: "locks",
		kinds:   []string{"lock index"},
	},
	{
		name:    "rest-of-the-time-to-live",
		breaks:  "a new leader gives sessions less than their whole time",
		with:    []option{withFlags(shortSessions...)},
		more:    func() workload.Workload { return workload.NewLocks() },
		disturb: transferUnderLoad,
		checker: "locks",
		kinds:   []string{"session ended early"},
	},
	{
		name:    "cas-before-the-log",
		breaks:  "the same, seen by a semaphore that lets in one too many",
		with:    []option{withFlags(shortSessions...)},
		more:    func() workload.Workload { return workload.NewSemaphores() },
		disturb: func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		checker: "semaphores",
		kinds:   []string{"lost update", "too many"},
	},
	{
		name:    "index-of-the-newest",
		breaks:  "an answer has an index newer than what it tells",
		more:    func() workload.Workload { return workload.NewWatches() },
		disturb: func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		checker: "watches",
		kinds:   []string{"not the state it says"},
	},
	{
		name:    "rest-of-an-index-lost",
		breaks:  "a feed that is resumed inside an index goes on behind it",
		more:    func() workload.Workload { return workload.NewFeeds() },
		disturb: func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		checker: "feeds",
		kinds:   []string{"gap"},
	},
	{
		name:    "archive-one-short",
		breaks:  "an archive lacks the last of what it says it holds",
		more:    func() workload.Workload { return workload.NewRestores() },
		disturb: func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		checker: "restores",
		kinds:   []string{"not the state it says", "torn"},
	},
	{
		name:      "clock-in-apply",
		simulated: true,
		breaks:    "what an entry becomes depends on who applies it",
		disturb:   func(_ *cluster, w *traffic) { w.awaitWrites(100) },
	},
	{
		name:      "judged-before-the-log",
		simulated: true,
		breaks:    "the conditions of a transaction's writes are not judged again where it stands in the log",
		disturb:   func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		more:      func() workload.Workload { return workload.NewAppend() },
		checker:   "append",
		kinds:     []string{"lost", "incompatible order", "G-single", "G2"},
	},
	{
		name:    "view-per-operation",
		breaks:  "each operation of a transaction that reads opens a view of its own",
		disturb: func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		more:    func() workload.Workload { return workload.NewBank() },
		checker: "bank",
		kinds:   []string{"wrong total"},
	},
	{
		name:      "transaction-in-steps",
		simulated: true,
		breaks:    "each write of a transaction is a revision of its own",
		disturb:   func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		more:      func() workload.Workload { return workload.NewBank() },
		checker:   "bank",
		kinds:     []string{"wrong total"},
	},
	{
		name:    "revision-of-another-view",
		breaks:  "a read says the revision that the state has after it, not that of the view it read",
		disturb: func(_ *cluster, w *traffic) { w.awaitWrites(200) },
		more:    func() workload.Workload { return workload.NewLongFork() },
		checker: "longfork",
		kinds:   []string{"state of another revision"},
	},
	{
		name:    "time-from-the-wall-clock",
		breaks:  "the leader stamps entries by its wall clock",
		with:    []option{withClocks},
		disturb: disturbLeaderClock,
		more:    func() workload.Workload { return workload.NewCounter() },
		checker: "counter",
		kinds:   []string{"another answer", "happened twice", "refused but there"},
	},
	{
		name:    "age-by-gos-clock",
		breaks:  "ages are measured by Go's clock, which stands still while the host sleeps",
		with:    []option{withClocks},
		disturb: suspendedLearner,
		checker: "register",
		kinds:   []string{"older than it says"},
	},
	{
		name:    "age-by-gos-clock",
		breaks:  "the same, seen when a leader wakes",
		with:    []option{withClocks},
		disturb: suspendedLeader,
		checker: "register",
		kinds:   []string{"not linearizable", "older than it says"},
	},
}

// transferUnderLoad transfers leadership to another voter while writes continue.
func transferUnderLoad(c *cluster, w *traffic) {
	leader := c.waitLeader()
	w.awaitWrites(100)
	c.transfer(leader, without(c.voters(), leader)[0])
	w.awaitWrites(200)
}

// leaderCutOff isolates the leader until a new leader has acknowledged writes, and then heals the
// partition.
func leaderCutOff(c *cluster, w *traffic) {
	leader := c.waitLeader()
	c.split(leader)
	c.waitLeader(without(c.voters(), leader)...)
	w.awaitWrites(50)
	c.heal()
	w.awaitReads(leader, 50)
}

// shortSessions allows session TTLs as short as one second.
var shortSessions = []string{"--session-ttl-min", "1s"}

// The planted bugs in the code must be exactly those in the table in docs/contributing/testing.md, and some test
// must look for each of them.
func TestPlantedBugs_AreDocumentedAndTested(t *testing.T) {
	asked := regexp.MustCompile(`planted\.Bug\("([a-z-]+)"\)`)
	listed := regexp.MustCompile("(?m)^\\| `([a-z-]+)` \\|")
	inCode, inTests := map[string]bool{}, ""
	for _, files := range sources(t) {
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasSuffix(file, "_test.go") {
				inTests += string(text)
				continue
			}
			for _, found := range asked.FindAllSubmatch(text, -1) {
				inCode[string(found[1])] = true
			}
		}
	}
	text, err := os.ReadFile("../docs/contributing/testing.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "## Planted bugs")
	section, _, _ = strings.Cut(section, "\n## ")
	inDocs := map[string]bool{}
	for _, found := range listed.FindAllStringSubmatch(section, -1) {
		inDocs[found[1]] = true
	}
	if len(inCode) == 0 || !maps.Equal(inCode, inDocs) {
		t.Errorf("bugs in the code: %v\nbugs in docs/contributing/testing.md: %v", slices.Sorted(maps.Keys(inCode)), slices.Sorted(maps.Keys(inDocs)))
	}
	for bug := range inCode {
		if !strings.Contains(inTests, strconv.Quote(bug)) {
			t.Errorf("no test searches for %s", bug)
		}
	}
}

// buildPlanted builds the binary with the bugs of package plant.
var buildPlanted = sync.OnceValues(func() (string, error) {
	overlay, err := exec.Command("go", "run", "./plant").Output()
	if err != nil {
		return "", fmt.Errorf("plant the bugs: %w", err)
	}
	return build("holdfast-planted", "-overlay", strings.TrimSpace(string(overlay)))
})

func TestPlantedBugs_AreDetected(t *testing.T) {
	t.Parallel()
	bin, err := buildPlanted()
	if err != nil {
		t.Fatal(err)
	}
	for _, bug := range plantedBugs {
		t.Run(bug.name+": "+bug.breaks, func(t *testing.T) {
			if bug.simulated && !*longFlag {
				t.Skip("SKIPPED: searched for in virtual time; here with -long")
			}
			t.Parallel()
			found := false
			for _, rounds := range plantedRounds {
				t.Run(fmt.Sprint("rounds=", rounds), func(t *testing.T) { found = bug.foundWithin(t, bin, rounds) })
				if found || t.Failed() {
					return
				}
			}
			t.Errorf("clusters in which %s passed as sound", bug.breaks)
		})
	}
}

// foundWithin starts a new cluster with the bug, and reports whether the bug is detected within the
// given number of disturbances.
func (b *plantedBug) foundWithin(t *testing.T, bin string, rounds int) bool {
	c := startCluster(t, threeSites, append(b.with, withBinary(bin, "HOLDFAST_PLANTED="+b.name))...)
	var more []workload.Workload
	if b.more != nil {
		more = append(more, b.more())
	}
	w := c.load(more...)
	defer w.stop()
	w.awaitWrites(100)
	for range rounds {
		b.disturb(c, w)
		if b.found(c, w.run.Check()) {
			return true
		}
	}
	w.stop()
	c.finalCheck()
	all, err := w.run.Verify(t.Context())
	if b.found(c, all) {
		return true
	}
	t.Logf("not in %d rounds: %v, %v", rounds, all, err)
	return false
}

// found reports whether the bug has been detected. If so, it turns off the cluster's final check.
func (b *plantedBug) found(c *cluster, all []workload.Anomaly) bool {
	what := ""
	if b.checker == "" {
		ctx, cancel := context.WithTimeout(c.t.Context(), 5*time.Second)
		defer cancel()
		var d *workload.Divergence
		if _, err := workload.AwaitInSync(ctx, c.seenByClients(nil).Nodes); errors.As(err, &d) {
			what = d.Error()
		}
	}
	for _, a := range all {
		if a.Workload == b.checker && slices.Contains(b.kinds, a.Kind) {
			what = a.String()
			break
		}
	}
	if what != "" {
		c.t.Logf("found: %.600s", what)
		c.skipFinalCheck = true
	}
	return what != ""
}
