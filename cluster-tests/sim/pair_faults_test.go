//go:build linux

package sim

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// Each of two clusters owns a prefix that the other mirrors, and one cluster moves a third prefix
// to the other. Meanwhile clients write and faults hit both clusters. In the end each mirror must
// have exactly the history of its source: no change is lost, invented or reordered, and each keeps
// its flags, its time and its grouping into revisions.
func TestSimBetweenClusters(t *testing.T) {
	base := seed.Value()
	for i := range (*seeds + 39) / 40 {
		seed := base + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			p := plan{seed: seed, voters: 3, edit: func(c *agent.Config) {
				if seed%3 == 0 { // force members to catch up by state transfer
					c.LogRetention = 4 << 10
				}
			}}
			home := p
			home.sites = map[string]int{"east": 1}
			withPair(t, home, p, func(t *testing.T, a, b *side) { mirrorUnderFaults(rand.New(rand.NewPCG(seed, 2)), a, b) })
		})
	}
}

func mirrorUnderFaults(r *rand.Rand, a, b *side) {
	a.begin(jobTo(command.JobMirror, "out", b.at("a/")))
	if r.IntN(2) == 0 {
		b.begin(jobTo(command.JobMirror, "back", a.at("b/")))
	} else {
		a.begin(command.JobSpec{ID: "back", Kind: command.JobMirror, From: b.at("b/"), To: []command.Endpoint{{Prefix: "b/"}}})
	}
	a.fill("moved/", 64)
	cargo, move := a.keys("moved/"), jobTo(command.JobSend, "move", b.at("moved/"))
	move.Mode, move.Rate = command.ModeMove, 128<<10
	a.begin(move)

	ctx, cancel := context.WithTimeout(a.ctx, 3**length)
	var writers sync.WaitGroup
	defer writers.Wait()
	defer cancel()
	for range 2 {
		writers.Go(a.writer(ctx, r.Uint64(), "a/"))
		writers.Go(b.writer(ctx, r.Uint64(), "b/"))
	}
	for ctx.Err() == nil {
		injectFault(r, a, b)
		injectFault(r, b, a)
		time.Sleep(between(r, time.Second, 10*time.Second))
		a.net.Block(nil)
		a.startAll()
		b.startAll()
		time.Sleep(between(r, 0, 5*time.Second))
	}
	writers.Wait()

	a.awaitJob("move", in(command.JobDone, ""))
	a.await(func() string {
		left := a.keys("moved/")
		return unless(left != nil && len(left) == 0 && maps.Equal(b.keys("moved/"), cargo), "the move has left %d keys, or lost some", len(left))
	})
	a.must(a.awaitInSync(recoverTime))
	b.must(b.awaitInSync(recoverTime))
	for _, folder := range []string{"a/", "b/"} {
		a.await(func() string { return sameHistory(a.history(folder), b.history(folder)) })
		a.t.Logf("%d changes in %s", len(a.history(folder)), folder)
	}
}

// injectFault injects one random fault into the cluster s, often at a node that runs a job.
func injectFault(r *rand.Rand, s, other *side) {
	victim := s.members[r.IntN(len(s.members))]
	ctx, cancel := context.WithTimeout(s.ctx, time.Second)
	defer cancel()
	if jobs, _ := s.kv.Jobs(ctx); len(jobs) > 0 && r.IntN(2) == 0 {
		victim = s.member(cmp.Or(jobs[r.IntN(len(jobs))].Node, victim.Name))
	}
	switch r.IntN(7) {
	case 0:
		s.must(s.kill(victim))
	case 1:
		s.must(s.kill(s.members...))
	case 2:
		if leader, ok := s.Leader(ctx); ok {
			s.must(s.Kill(ctx, leader))
		}
	case 3:
		victim.run.process.Pause()
	case 4: // the victim can still reach the other cluster
		s.net.Block(apart([]*member{victim}, s.members))
	case 5:
		s.net.Block(apart(s.members, other.members))
	case 6: // requests arrive, but responses are dropped
		s.net.Block(slices.DeleteFunc(apart(s.members, other.members), func(d simnet.Direction) bool { return d.From[0] == victim.Name[0] }))
	}
}

// writer writes one key under a prefix, and returns a function that keeps changing a few more keys
// there until ctx is done. Write errors are ignored, because the test compares the clusters'
// histories.
func (s *side) writer(ctx context.Context, seed uint64, folder string) func() {
	c, r := s.as(""), rand.New(rand.NewPCG(seed, 3))
	s.write(folder + "first=1")
	return func() {
		for ctx.Err() == nil {
			var ops []client.TxnOp
			for range 1 + r.IntN(3) {
				op := client.TxnOp{Verb: command.VerbDelete, Key: fmt.Sprint(folder, r.IntN(6))}
				if r.IntN(4) > 0 {
					op.Verb, op.Value, op.Flags = command.VerbSet, fmt.Append(nil, r.Uint64()), r.Uint64()
				}
				ops = append(ops, op)
			}
			_, _, _ = c.Txn(ctx, ops)
			time.Sleep(between(r, 0, 400*time.Millisecond))
		}
	}
}

// history lists the changes under a prefix in a form that can be compared between clusters. It
// returns nil if they cannot be read.
func (s *side) history(folder string) (all []string) {
	var last uint64
	if _, _, err := s.kv.Changes(s.ctx, folder, client.Span{From: 1}, func(c client.Change) error {
		if c.Author != nil {
			c.Time = c.Author.Written
		}
		all = append(all, fmt.Sprintf("%s %s=%s, flags %d, at %d, with the one before: %v", c.Op, c.Record.Key, c.Record.Value, c.Record.Flags, c.Time.UnixNano(), c.Index == last))
		last = c.Index
		return nil
	}, client.Consistent()); err != nil {
		return nil
	}
	return all
}

func sameHistory(a, b []string) string {
	for i := range min(len(a), len(b)) {
		if a[i] != b[i] {
			return fmt.Sprintf("change %d is\n%s\nin a, and in b\n%s", i, a[i], b[i])
		}
	}
	return unless(len(a) == len(b) && len(a) > 0, "a has %d changes, b %d", len(a), len(b))
}
