package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
)

// snapshotFile waits until the member has caught up, and returns a snapshot file of its state.
func (m *member) snapshotFile() []byte {
	m.t.Helper()
	m.awaitCaughtUp()
	var b bytes.Buffer
	if err := m.n.Load().WriteSnapshot(m.t.Context(), func(uint64) io.Writer { return &b }); err != nil {
		m.t.Fatal(err)
	}
	return b.Bytes()
}

// awaitCaughtUp waits until the member has applied all acknowledged writes.
func (m *member) awaitCaughtUp() {
	m.t.Helper()
	if _, err := m.read("none", command.ReadOptions{Mode: command.ReadConsistent}); err != nil && !errors.Is(err, command.ErrKeyNotFound) {
		m.t.Fatal(err)
	}
}

func (m *member) restore(snapshotFile []byte) (uint64, error) {
	ctx, cancel := context.WithTimeout(m.t.Context(), 3*testTimeout)
	defer cancel()
	return m.n.Load().Restore(ctx, bytes.NewReader(snapshotFile))
}

func TestRestore_ReachesEveryMemberThroughLog(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		learner := c.add("e1", "east", command.RoleLearner)
		leader := c.leader()
		const keys = 300
		for i := range keys {
			leader.mustPut(fmt.Sprintf("key/%03d", i), strings.Repeat(fmt.Sprint(i), 2000))
		}
		snapshotFile := learner.snapshotFile()

		away := c.followers()[0]
		away.stop()
		leader = c.leader()
		leader.mustPut("key/000", "changed")
		last := leader.mustPut("later", "x")

		// Writes continue during the restore, and each is ordered either before or after it.
		var (
			writers sync.WaitGroup
			stop    = make(chan struct{})
			after   atomic.Uint64
		)
		writers.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				if res, err := leader.put("during", fmt.Sprint(i)); err != nil || !res.OK {
					t.Errorf("write %d: %+v, %v", i, res, err)
					return
				} else {
					after.Store(res.Revision)
				}
			}
		})
		rev, err := learner.restore(snapshotFile)
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "a write after the restore", func() bool { return after.Load() > rev })
		close(stop)
		writers.Wait()
		if rev <= last {
			t.Errorf("restored at revision %d, the last before was %d", rev, last)
		}
		away.start()
		for _, m := range c.members {
			m.awaitCaughtUp()
			for i := range keys {
				if got, err := m.read(fmt.Sprintf("key/%03d", i), command.ReadOptions{Mode: command.ReadStale}); err != nil || got != strings.Repeat(fmt.Sprint(i), 2000) {
					t.Fatalf("key %d on %s: %d bytes, %v", i, m.name, len(got), err)
				}
			}
			if _, err := m.read("later", command.ReadOptions{Mode: command.ReadStale}); !errors.Is(err, command.ErrKeyNotFound) {
				t.Errorf("a key that was not archived, on %s: %v", m.name, err)
			}
			eventually(t, m.name+" holds what the leader holds", func() bool {
				a, b := m.state.Head(), leader.state.Head()
				return a.Revision == b.Revision && a.Lineage == b.Lineage
			})
		}
	})
}

func TestRestore_InvalidFileChangesNothing(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.leader()
		leader.mustPut("a", "1")
		snapshotFile := leader.snapshotFile()
		before := leader.mustPut("a", "2")
		for what, bad := range map[string][]byte{
			"cut short": snapshotFile[:len(snapshotFile)-9],
			// A single flipped bit might not change the contents.
			"overwritten":    func() []byte { b := bytes.Clone(snapshotFile); copy(b[len(b)/2:], "damaged"); return b }(),
			"something else": []byte("hello"),
		} {
			if _, err := leader.restore(bad); !errors.Is(err, command.ErrSnapshotFile) {
				t.Errorf("%s: %v", what, err)
			}
		}
		if next := leader.mustPut("a", "3"); next != before+1 {
			t.Errorf("the refused archives took revisions %d to %d", before+1, next-1)
		}
	})
}

func TestRestore_CleansUpWhenCanceledDuringStaging(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		leader := c.leader()
		r := rand.New(rand.NewPCG(1, 2))
		value := make([]byte, 100<<10)
		for i := range 60 {
			for k := range value {
				value[k] = byte(r.Uint32())
			}
			leader.mustPut(fmt.Sprint("key/", i), string(value))
		}
		snapshotFile := leader.snapshotFile()
		before := leader.mustPut("a", "1")
		// The client disconnects once some chunks are staged.
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			if err := leader.state.WaitRevision(ctx, before+3); err != nil {
				t.Errorf("no pieces came: %v", err)
			}
			cancel()
		}()
		leader.abandon(ctx, snapshotFile)
		if got, err := leader.read("a", command.ReadOptions{}); err != nil || got != "1" {
			t.Errorf("%q, %v", got, err)
		}
	})
}

// abandon runs a restore whose context is canceled before it completes, and checks that it leaves
// no chunks behind.
func (m *member) abandon(ctx context.Context, snapshotFile []byte) {
	m.t.Helper()
	if _, err := m.n.Load().Restore(ctx, bytes.NewReader(snapshotFile)); !errors.Is(err, context.Canceled) {
		m.t.Fatalf("a restore that nobody waits for: %v", err)
	}
	v, err := m.state.View()
	if err != nil {
		m.t.Fatal(err)
	}
	defer v.Close()
	if err := v.ScanKeys(store.SpaceStage, "", func(key string, _ uint64) bool {
		m.t.Errorf("%q is left", key)
		return true
	}); err != nil {
		m.t.Fatal(err)
	}
	if id, at := m.state.Restored(); id != "" {
		m.t.Errorf("restored %q at %d", id, at)
	}
}

func TestRestore_CleansUpWhenCanceledDuringBuild(t *testing.T) {
	simulated(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		c := newClusterOf(t, nil, func(m *member) {
			m.wrapState = func(s node.State) node.State {
				return builder{s, func(_ context.Context, _ *command.Restore, build func() error) error {
					defer cancel()
					return build()
				}}
			}
		})
		leader := c.leader()
		leader.mustPut("a", "1")
		leader.abandon(ctx, leader.snapshotFile())
		for _, m := range c.members {
			eventually(t, m.name+" has dropped its files", func() bool {
				left, err := os.ReadDir(filepath.Join(m.dir, "archives"))
				return len(left) == 0 && (err == nil || errors.Is(err, fs.ErrNotExist))
			})
		}
	})
}

// An acknowledged restore has been applied exactly once, even if the leader changes during it.
func TestRestore_SurvivesLeaderChanges(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		learner := c.add("e1", "east", command.RoleLearner)
		random := bytes.Repeat([]byte("0123456789abcdef"), 4096)
		leader := c.leader()
		for i := range 40 {
			leader.mustPut(fmt.Sprint("key/", i), string(random))
		}
		snapshotFile := learner.snapshotFile()
		for round := range 3 {
			learner.mustPut("later", fmt.Sprint(round))
			done := make(chan error, 1)
			var rev uint64
			go func() {
				var err error
				rev, err = learner.restore(snapshotFile)
				done <- err
			}()
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			if err := c.leader().n.Load().StepDown(ctx); err != nil {
				t.Log("step down: ", err)
			}
			cancel()
			if err := <-done; err != nil {
				t.Fatal(err)
			}
			if _, at := learner.state.Restored(); at != rev {
				t.Errorf("round %d: restored at %d, it says %d", round, at, rev)
			}
			if _, err := learner.read("later", command.ReadOptions{Mode: command.ReadConsistent}); !errors.Is(err, command.ErrKeyNotFound) {
				t.Errorf("round %d: a key that was not archived: %v", round, err)
			}
		}
	})
}

// builder is a state that lets a test intercept BuildRestore.
type builder struct {
	node.State
	build func(ctx context.Context, c *command.Restore, build func() error) error
}

func (b builder) BuildRestore(ctx context.Context, c *command.Restore) error {
	return b.build(ctx, c, func() error { return b.State.BuildRestore(ctx, c) })
}

// awaitEqual waits until all members have the leader's state. It checks that they applied the
// restore at rev, and that the key "archived" has its restored value.
func (c *cluster) awaitEqual(rev uint64) {
	c.t.Helper()
	for _, m := range c.members {
		m.awaitCaughtUp()
		if _, at := m.state.Restored(); at != rev {
			c.t.Errorf("%s restored at %d, not %d", m.name, at, rev)
		}
		if got, err := m.read("archived", command.ReadOptions{Mode: command.ReadStale}); err != nil || got != "1" {
			c.t.Errorf("%s: %q, %v", m.name, got, err)
		}
		leader := c.leader()
		eventually(c.t, m.name+" holds what the leader holds", func() bool { return m.state.Head() == leader.state.Head() })
	}
}

// While one voter is still building, clients write and the leader changes. The restore is applied
// after all of that.
func TestRestore_WaitsForBuildsWhileWritesContinue(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var built atomic.Int32
		last := make(chan struct{})
		c := newClusterOf(t, nil, func(m *member) {
			m.wrapState = func(s node.State) node.State {
				return builder{s, func(ctx context.Context, _ *command.Restore, build func() error) error {
					if m.name == "n3" {
						select {
						case <-last:
						case <-ctx.Done():
							return ctx.Err()
						}
					}
					err := build()
					if err == nil {
						built.Add(1)
					}
					return err
				}}
			}
		})
		from := c.leader()
		from.mustPut("archived", "1")
		snapshotFile := from.snapshotFile()
		var rev uint64
		done := make(chan error, 1)
		go func() {
			var err error
			rev, err = from.restore(snapshotFile)
			done <- err
		}()
		eventually(t, "the other voters build", func() bool { return built.Load() >= 2 })
		ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
		defer cancel()
		if err := from.n.Load().StepDown(ctx); err != nil {
			t.Error(err)
		}
		var before uint64
		for i := range 10 {
			before = from.mustPut("archived", fmt.Sprint("later ", i))
		}
		if built.Load() != 2 {
			t.Errorf("%d voters have built", built.Load())
		}
		close(last)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if rev <= before || built.Load() != 3 {
			t.Errorf("it is restored at %d, the last write was at %d; %d voters have built", rev, before, built.Load())
		}
		c.awaitEqual(rev)
	})
}

// A voter that does not build the state in advance builds it when it applies the entry, with the
// same result.
func TestRestore_ProceedsIfVoterDoesNotBuildInAdvance(t *testing.T) {
	long.Skip(t)
	for what, build := range map[string]func(ctx context.Context, end <-chan struct{}) error{
		"it cannot": func(context.Context, <-chan struct{}) error {
			return errors.New("method 54 is not known to this build")
		},
		"it is silent":  func(_ context.Context, end <-chan struct{}) error { <-end; return nil },
		"it has no end": func(ctx context.Context, _ <-chan struct{}) error { <-ctx.Done(); return ctx.Err() },
		"it stops":      func(context.Context, <-chan struct{}) error { return command.ErrStopping },
	} {
		t.Run(what, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				end := make(chan struct{})
				c := newClusterOf(t, func(cfg *node.Config) {
					if what == "it has no end" {
						cfg.BuildTimeout = 3 * time.Second
					}
				}, func(m *member) {
					if m.name == "n3" {
						m.wrapState = func(s node.State) node.State {
							return builder{s, func(ctx context.Context, _ *command.Restore, _ func() error) error { return build(ctx, end) }}
						}
					}
				})
				t.Cleanup(func() { close(end) }) // before the members stop
				from := c.members["n1"]
				from.mustPut("archived", "1")
				snapshotFile := from.snapshotFile()
				from.mustPut("archived", "2")
				rev, err := from.restore(snapshotFile)
				if err != nil {
					t.Fatal(err)
				}
				c.awaitEqual(rev)
			})
		})
	}
}

// A voter with a full disk has no room for the build or the chunks, so the restore must not wait
// for it.
func TestRestore_DoesNotWaitForVoterWithFullDisk(t *testing.T) {
	for _, asked := range []string{"the leader", "the one that is full"} {
		t.Run("asked is "+asked, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c, disks := onFakeDisks(t)
				from := c.leader()
				from.mustPut("archived", "1")
				snapshotFile := from.snapshotFile()
				member := c.followersOf(from)[0]
				full := disks[member]
				full.work() // its log accepts no entries
				full.is(nodestatus.Disk{State: command.DiskFull})
				if asked != "the leader" {
					from = member
				}
				began := time.Now()
				rev, err := from.restore(snapshotFile)
				if took := time.Since(began); err != nil || took > testTimeout {
					t.Errorf("it took %v: %v", took, err)
				}
				full.answer()
				c.awaitEqual(rev)
			})
		})
	}
}

// If a majority has no space for the restored state, the restore's entry would stall the cluster
// until an operator frees some.
func TestRestore_FailsIfMajorityLacksSpace(t *testing.T) {
	for short := 1; short <= 3; short++ {
		t.Run(fmt.Sprint(short, " of 3 voters"), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newClusterOf(t, nil, func(m *member) {
					if m.name > fmt.Sprint("n", short) {
						return
					}
					m.wrapState = func(s node.State) node.State {
						return builder{s, func(context.Context, *command.Restore, func() error) error { return command.ErrDiskFull }}
					}
				})
				from := c.members["n1"]
				eventually(t, "one without the space leads", func() bool {
					return c.leader().n.Load().TransferLeader(t.Context(), from.id.ID) == nil
				})
				from.mustPut("archived", "1")
				snapshotFile := from.snapshotFile()
				from.mustPut("archived", "2")
				want := "2"
				var refusal error = command.ErrDiskFull
				if short == 1 {
					want, refusal = "1", nil
				}
				if rev, err := from.restore(snapshotFile); !errors.Is(err, refusal) {
					t.Errorf("restored at %d: %v, want %v", rev, err, refusal)
				}
				if short == 1 && from.n.Load().Raft().State() == raft.Leader {
					t.Error("one that has yet to find the space for the restored state leads")
				}
				from.mustPut("later", "v")
				c.awaitInSync()
				if got, err := from.read("archived", command.ReadOptions{Mode: command.ReadConsistent}); got != want || err != nil {
					t.Errorf("it reads %q, want %q: %v", got, want, err)
				}
			})
		})
	}
}
