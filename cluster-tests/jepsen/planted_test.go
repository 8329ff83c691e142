package jepsen

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// plantedBug is a bug that is built into the binary on purpose, to show that the checkers detect it
// in a running cluster and not only in hand-written histories.
type plantedBug struct {
	name    string           // value of HOLDFAST_PLANTED, see package planted
	breaks  string           // what the bug does
	with    []harness.Option // further options for the cluster
	disturb func(c *harness.Cluster, w *harness.Traffic)
	// more creates the workload that must detect the bug, if the default traffic does not include
	// it.
	more func() workload.Workload
	// checker names the workload that must report an anomaly of one of the given kinds. If checker
	// is empty, the replicas must diverge instead.
	checker string
	kinds   []string
}

// plantedRounds lists how often a disturbance is repeated in each of up to four clusters, which are
// tried in turn until the bug is detected. Several clusters are needed because hitting a bug
// depends on timing, and some checkers work only once the cluster is idle and in sync.
var plantedRounds = []int{4, 8, 16, 32}

var plantedBugs = []plantedBug{
	{
		name:   "read-without-round",
		breaks: "a consistent read is answered from the node's own state, without asking the leader",
		disturb: func(c *harness.Cluster, w *harness.Traffic) {
			c.CutOff("east")
			w.AwaitWrites(200)
			w.AwaitReads(c.Node("e1"), 50)
			c.Heal()
		},
		checker: "register", kinds: []string{"not linearizable"},
	},
	{name: "read-without-round", breaks: "the same, seen when a leader wakes", disturb: harness.PausedLeader.Disturb, checker: "register", kinds: []string{"not linearizable", "older than it says"}},
	{name: "read-without-round", breaks: "the same, seen on either side of a cut", disturb: harness.LeaderAndLearner.Disturb, checker: "register", kinds: []string{"not linearizable", "older than it says"}},
	{name: "read-without-round", breaks: "the same, seen while leadership is handed on", disturb: harness.LeadershipTransferred.Disturb, checker: "register", kinds: []string{"not linearizable"}},
	{
		name:    "late-certificate",
		breaks:  "a read takes its certificate after it has opened its view",
		disturb: harness.PauseLearnerAndLeader,
		checker: "register",
		kinds:   []string{"older than it says"},
	},
	{
		name:    "certificate-from-the-answer",
		breaks:  "a certificate counts from the moment the leader's answer was read, not from the question",
		disturb: harness.PauseLearnerAndLeader,
		checker: "register",
		kinds:   []string{"older than it says"},
	},
	{
		name:   "forgotten-marker",
		breaks: "a node that starts does not apply its log up to the commit marker",
		disturb: func(c *harness.Cluster, w *harness.Traffic) {
			e1 := c.Node("e1")
			w.AwaitWrites(200)
			w.AwaitReads(e1, 50)
			c.Kill(e1)
			c.CutOff("east")
			c.Start(e1)
			w.AwaitReads(e1, 50)
			c.Heal()
		},
		checker: "register",
		kinds:   []string{"went back"},
	},
	{
		name:    "cas-before-the-log",
		breaks:  "compare-and-set compares when it is asked for, not when it is applied",
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		checker: "register",
		kinds:   []string{"not linearizable"},
	},
	{
		name:    "min-index-ignored",
		breaks:  "a node whose copy is behind answers all the same",
		more:    func() workload.Workload { return workload.NewCausal() },
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		checker: "causal",
		kinds:   []string{"min_index ignored"},
	},
	{
		name:    "max-stale-before-the-answer",
		breaks:  "whether an answer is fresh enough is judged before it is made",
		disturb: harness.PauseLearnerAndLeader,
		checker: "register",
		kinds:   []string{"broken answer", "older than max_stale"},
	},
	{
		name:    "time-of-the-leader",
		breaks:  "cluster time leaps with the leader, and results of writes with idempotency keys are forgotten early",
		more:    func() workload.Workload { return workload.NewCounter() },
		disturb: transferUnderLoad,
		checker: "counter",
		kinds:   []string{"another answer", "happened twice", "refused but there"},
	},
	{
		name:    "acknowledged-when-appended",
		breaks:  "a write that a majority never had is acknowledged",
		more:    func() workload.Workload { return workload.NewSet() },
		disturb: leaderCutOff,
		checker: "set",
		kinds:   []string{"lost"},
	},
	{
		name:    "time-of-the-leader",
		breaks:  "the same, seen by lock-delays that end with the leader",
		with:    []harness.Option{harness.WithFlags(harness.ShortSessions...)},
		more:    func() workload.Workload { return workload.NewLocks() },
		disturb: transferUnderLoad,
		checker: "locks",
		kinds:   []string{"lock delay"},
	},
	{
		name:    "token-not-stepped",
		breaks:  "a lock that is held anew keeps its LockIndex, so that nothing is fenced",
		with:    []harness.Option{harness.WithFlags(harness.ShortSessions...)},
		more:    func() workload.Workload { return workload.NewLocks() },
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		checker: "locks",
		kinds:   []string{"lock index"},
	},
	{
		name:    "rest-of-the-time-to-live",
		breaks:  "a new leader gives sessions less than their whole time",
		with:    []harness.Option{harness.WithFlags(harness.ShortSessions...)},
		more:    func() workload.Workload { return workload.NewLocks() },
		disturb: transferUnderLoad,
		checker: "locks",
		kinds:   []string{"session ended early"},
	},
	{
		name:    "cas-before-the-log",
		breaks:  "the same, seen by a semaphore that lets in one too many",
		with:    []harness.Option{harness.WithFlags(harness.ShortSessions...)},
		more:    func() workload.Workload { return workload.NewSemaphores() },
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		checker: "semaphores",
		kinds:   []string{"lost update", "too many"},
	},
	{
		name:    "index-of-the-newest",
		breaks:  "an answer has an index newer than what it tells",
		more:    func() workload.Workload { return workload.NewWatches() },
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		checker: "watches",
		kinds:   []string{"not the state it says"},
	},
	{
		name:    "rest-of-an-index-lost",
		breaks:  "a feed that is resumed inside an index goes on behind it",
		more:    func() workload.Workload { return workload.NewFeeds() },
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		checker: "feeds",
		kinds:   []string{"gap"},
	},
	{
		name:    "archive-one-short",
		breaks:  "an archive lacks the last of what it says it holds",
		more:    func() workload.Workload { return workload.NewRestores() },
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		checker: "restores",
		kinds:   []string{"not the state it says", "torn"},
	},
	{
		name:    "clock-in-apply",
		breaks:  "what an entry becomes depends on who applies it",
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(100) },
	},
	{
		name:    "judged-before-the-log",
		breaks:  "the conditions of a transaction's writes are not judged again where it stands in the log",
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		more:    func() workload.Workload { return workload.NewAppend() },
		checker: "append",
		kinds:   []string{"lost", "incompatible order", "G-single", "G2"},
	},
	{
		name:    "view-per-operation",
		breaks:  "each operation of a transaction that reads opens a view of its own",
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		more:    func() workload.Workload { return workload.NewBank() },
		checker: "bank",
		kinds:   []string{"wrong total"},
	},
	{
		name:    "transaction-in-steps",
		breaks:  "each write of a transaction is a revision of its own",
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		more:    func() workload.Workload { return workload.NewBank() },
		checker: "bank",
		kinds:   []string{"wrong total"},
	},
	{
		name:    "revision-of-another-view",
		breaks:  "a read says the revision that the state has after it, not that of the view it read",
		disturb: func(_ *harness.Cluster, w *harness.Traffic) { w.AwaitWrites(200) },
		more:    func() workload.Workload { return workload.NewLongFork() },
		checker: "longfork",
		kinds:   []string{"state of another revision"},
	},
	{
		name:    "time-from-the-wall-clock",
		breaks:  "the leader stamps entries by its wall clock",
		with:    []harness.Option{harness.WithClocks},
		disturb: harness.DisturbLeaderClock,
		more:    func() workload.Workload { return workload.NewCounter() },
		checker: "counter",
		kinds:   []string{"another answer", "happened twice", "refused but there"},
	},
	{
		name:    "age-by-gos-clock",
		breaks:  "ages are measured by Go's clock, which stands still while the host sleeps",
		with:    []harness.Option{harness.WithClocks},
		disturb: harness.SuspendedLearner,
		checker: "register",
		kinds:   []string{"older than it says"},
	},
	{
		name:    "age-by-gos-clock",
		breaks:  "the same, seen when a leader wakes",
		with:    []harness.Option{harness.WithClocks},
		disturb: harness.SuspendedLeader,
		checker: "register",
		kinds:   []string{"not linearizable", "older than it says"},
	},
}

// transferUnderLoad transfers leadership to another voter while writes continue.
func transferUnderLoad(c *harness.Cluster, w *harness.Traffic) {
	leader := c.WaitLeader()
	w.AwaitWrites(100)
	c.Transfer(leader, harness.Without(c.Voters(), leader)[0])
	w.AwaitWrites(200)
}

// leaderCutOff isolates the leader until a new leader has acknowledged writes, and then heals the
// partition.
func leaderCutOff(c *harness.Cluster, w *harness.Traffic) {
	leader := c.WaitLeader()
	c.Split(leader)
	c.WaitLeader(harness.Without(c.Voters(), leader)...)
	w.AwaitWrites(50)
	c.Heal()
	w.AwaitReads(leader, 50)
}

func TestPlantedBugs_AreDetected(t *testing.T) {
	long.SoakOnly(t)
	t.Parallel()
	bin, err := harness.BuildPlanted()
	if err != nil {
		t.Fatal(err)
	}
	for _, bug := range plantedBugs {
		t.Run(bug.name+": "+bug.breaks, func(t *testing.T) {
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
	c := harness.StartCluster(t, harness.ThreeSites, append(b.with, harness.WithBinary(bin, "HOLDFAST_PLANTED="+b.name))...)
	var more []workload.Workload
	if b.more != nil {
		more = append(more, b.more())
	}
	w := c.Load(more...)
	defer w.Stop()
	w.AwaitWrites(100)
	for range rounds {
		b.disturb(c, w)
		if b.found(c, w.Run.Check()) {
			return true
		}
	}
	w.Stop()
	c.FinalCheck()
	all, err := w.Run.Verify(t.Context())
	if b.found(c, all) {
		return true
	}
	t.Logf("not in %d rounds: %v, %v", rounds, all, err)
	return false
}

// found reports whether the bug has been detected. If so, it turns off the cluster's final check.
func (b *plantedBug) found(c *harness.Cluster, all []workload.Anomaly) bool {
	what := ""
	if b.checker == "" {
		ctx, cancel := context.WithTimeout(c.T.Context(), 5*time.Second)
		defer cancel()
		var d *workload.Divergence
		if _, err := workload.AwaitInSync(ctx, c.SeenByClients(nil).Nodes); errors.As(err, &d) {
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
		c.T.Logf("found: %.600s", what)
		c.SkipFinalCheck = true
	}
	return what != ""
}
