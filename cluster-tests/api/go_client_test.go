package api

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
)

// Each write with client.Once is applied exactly once, even while leaders are killed.
func TestClientOnce_AppliesExactlyOnceAcrossFailovers(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	const writers = 4
	var done [writers]int
	killLeadersDuring(c, 3, 2*time.Second, func(ctx context.Context) {
		var wg sync.WaitGroup
		for w := range writers {
			api := harness.ClientOf(t, c.Voters()...)
			wg.Go(func() {
				// Each transaction creates a key that must not exist yet. A write that is applied
				// twice fails that check, and a lost write shows in the final key count.
				for i := 1; ctx.Err() == nil; i++ {
					for {
						res, _, err := api.Txn(context.Background(), []client.TxnOp{
							{Verb: command.VerbCheckNotExists, Key: fmt.Sprintf("chain/%d/%d", w, i)},
							{Verb: command.VerbSet, Key: fmt.Sprintf("chain/%d/%d", w, i), Value: []byte("v")},
						}, client.Once())
						if err == nil {
							if !res.OK {
								t.Errorf("write %d of %d: %+v", i, w, res.Errors)
								return
							}
							break
						}
						if !errors.Is(err, command.ErrNoLeader) && !isUnreachable(err) {
							t.Errorf("write %d of %d: %v", i, w, err)
							return
						}
					}
					done[w] = i
				}
			})
		}
		wg.Wait()
	})
	api := harness.ClientOf(t, c.WaitLeader())
	for w := range writers {
		keys, _, err := api.Keys(context.Background(), fmt.Sprintf("chain/%d/", w), "", client.Consistent())
		if err != nil || len(keys) != done[w] || done[w] == 0 {
			t.Errorf("writer %d: %d keys of %d writes, %v", w, len(keys), done[w], err)
		}
	}
	t.Logf("%v writes", done)
}

func isUnreachable(err error) bool {
	return errors.As(err, new(*client.UnreachableError))
}

// Only one client wins Campaign at a time, even while Raft leaders are killed.
func TestClientCampaign_ElectsOneLeaderAcrossFailovers(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	var inside atomic.Int32
	var terms atomic.Int64
	killLeadersDuring(c, 3, 3*time.Second, func(ctx context.Context) {
		var wg sync.WaitGroup
		for i := range 4 {
			api := harness.ClientOf(t, c.Nodes...)
			wg.Go(func() {
				var err error
				for ctx.Err() == nil {
					err = api.Campaign(ctx, "leader", fmt.Sprint(i), client.LockOptions{TTL: 10 * time.Second}, func(term context.Context) error {
						if inside.Add(1) != 1 {
							t.Error("two lead")
						}
						defer inside.Add(-1)
						terms.Add(1)
						select {
						case <-term.Done():
							return term.Err()
						case <-time.After(30 * time.Millisecond): // simulated work
							return errDone
						}
					})
					if !errors.Is(err, errDone) && ctx.Err() == nil {
						t.Logf("campaign: %v", err)
					}
				}
			})
		}
		wg.Wait()
	})
	if terms.Load() < 10 {
		t.Errorf("there were %d terms only", terms.Load())
	}
	t.Logf("%d terms of office", terms.Load())
}

var errDone = errors.New("done")

func TestClientDiscover_FindsOtherServers(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	api := harness.ClientOf(t, c.Node("n1"))
	ended := make(chan error, 1)
	go func() { ended <- api.Discover(ctx) }()
	c.Wait(20*time.Second, "the client knows all servers", func() bool { return len(api.Servers()) == len(c.Nodes) })
	c.Kill(c.Node("n1")) // the only configured address
	if !harness.Eventually(20*time.Second, func() bool {
		_, meta, err := api.Get(ctx, "none", client.Stale())
		return errors.Is(err, command.ErrKeyNotFound) && meta.Node != "n1"
	}) {
		t.Error("the client knows no other server")
	}
	stop()
	if err := <-ended; !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	c.Start(c.Node("n1"))
	c.WaitReady(c.Node("n1"))
}

func TestCLI_LockTxnAndOperatorCommands(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	e1 := c.Node("e1")
	out := func(want string, args ...string) {
		t.Helper()
		stdout, stderr, err := c.Run(30*time.Second, e1, args...)
		if err != nil || !strings.Contains(stdout, want) {
			t.Errorf("%q: %v\n%s%s", args, err, stdout, stderr)
		}
	}
	fails := func(want string, args ...string) {
		t.Helper()
		stdout, stderr, err := c.Run(30*time.Second, e1, args...)
		if err == nil || !strings.Contains(stderr, want) {
			t.Errorf("%q: %v\n%s%s", args, err, stdout, stderr)
		}
	}
	out("of locks/a", "lock", "locks/a", "--", "sh", "-c", "echo fence $HOLDFAST_LOCK_FENCE of $HOLDFAST_LOCK_KEY")
	fails("exited with status 7", "lock", "locks/a", "--", "sh", "-c", "exit 7")
	fails("needs a key, --, and a command", "lock", "locks/a", "true")
	// A held lock cannot be taken by a second client, and is lost when its session is destroyed.
	holder := make(chan string, 1)
	go func() {
		_, stderr, _ := c.Run(60*time.Second, e1, "lock", "locks/b", "--", "sleep", "60")
		holder <- stderr
	}()
	api := harness.ClientOf(t, e1)
	var session string
	c.Wait(20*time.Second, "the lock is held", func() bool {
		rec, _, err := api.Get(context.Background(), "locks/b", client.Consistent())
		session = rec.Session
		return err == nil && session != ""
	})
	fails("held by another session", "lock", "--try", "locks/b", "--", "true")
	out(session, "session", "list")
	out("destroyed session "+session, "session", "destroy", session)
	select {
	case stderr := <-holder:
		if !strings.Contains(stderr, "was lost while the command was running") {
			t.Error(stderr)
		}
	case <-time.After(30 * time.Second):
		t.Error("a command goes on though its lock is lost")
	}
	file := filepath.Join(t.TempDir(), "ops.json")
	write := func(ops string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(ops), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(`[{"KV":{"Verb":"set","Key":"t/a","Value":"MQ=="}},{"KV":{"Verb":"get","Key":"t/a"}}]`)
	out("2 operations committed", "txn", file)
	write(`[{"KV":{"Verb":"set","Key":"t/b"}},{"KV":{"Verb":"check-not-exists","Key":"t/a"}}]`)
	fails("1 operation failed", "txn", file)
	write(`[{"KV":{"Verb":"sett","Key":"t/b"}}]`)
	fails("did you mean set?", "txn", file)
	out("n2", "operator", "list-peers")
	out("is now the leader", "operator", "transfer-leader")
	out("max-trailing-logs", "operator", "autopilot", "get-config")
	out("300", "operator", "autopilot", "set-config", "--max-trailing-logs", "300")
	c.Wait(20*time.Second, "all members are healthy", func() bool {
		_, _, err := c.Run(30*time.Second, e1, "operator", "autopilot", "health")
		return err == nil
	})
	fails("not found", "operator", "remove-peer", "--id", "nobody")
	out("removed w1", "operator", "remove-peer", "--id", "w1")
	w1 := c.Node("w1")
	w1.Mu.Lock()
	w1.ExitExpected = true // a removed node exits by itself
	w1.Mu.Unlock()
	c.Wait(20*time.Second, "the removed member ends", func() bool { return !w1.Running() })
	c.Wipe(w1) // so that it can rejoin as a new member
	c.Start(w1)
	c.WaitReady(w1)
}
