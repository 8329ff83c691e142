//go:build linux

package sim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/restore"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// TestSimSuccession loses the home site, and rebuilds it from a backup that some sites are behind and others beyond.
func TestSimSuccession(t *testing.T) {
	base := seed.Value()
	for i := range (*seeds + 14) / 15 {
		seed := base + uint64(i)
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			if out := simulate(t, successionScenario(t, seed)); len(out.failures) > 0 {
				t.Errorf("%s\nlogs: %s%s", out, out.dir, again("TestSimSuccession", seed))
			}
		})
	}
}

// successionScenario returns the links and disks of a seed, with three voters, two sites of learners and two of edges.
func successionScenario(t *testing.T, seed uint64) *scenario {
	faults, err := fault.Named("kill-all")
	if err != nil {
		t.Fatal(err)
	}
	s, r := newScenario(seed, options{faults: faults, edgesEvery: 1}), rand.New(rand.NewPCG(seed, 5))
	s.plan.voters, s.plan.spare, s.plan.shortHistory = 3, false, false
	s.plan.sites["west"], s.plan.edges.limited, s.plan.edges.open = 1, 2, 1
	s.script = func(ctx context.Context, c *Cluster, o *outcome) error {
		x := &succession{c: c, r: r, fromFile: seed%2 == 1, voters: c.members[:3], survivors: c.members[3:], had: map[*member]map[string]command.Record{}}
		x.clients = &successionClients{c: c, grants: map[string]lockGrant{}, found: map[string]string{}}
		sitesBehind := []string{[]string{"east", "west"}[r.IntN(2)], []string{workload.LimitedSite, openSite}[r.IntN(2)]}
		for _, m := range x.survivors {
			if slices.Contains(sitesBehind, m.Site) {
				x.behind = append(x.behind, m)
			} else {
				x.beyond = append(x.beyond, m)
			}
		}
		err := x.run(ctx)
		o.requests, o.failures = len(x.clients.writes), append(o.failures, x.clients.failures()...)
		return err
	}
	return s
}

// succession takes one cluster through the loss of its home site. The disk of the last voter survives.
type succession struct {
	c       *Cluster
	r       *rand.Rand
	clients *successionClients
	// fromFile makes the source a snapshot file. Otherwise it is a copy of the continuous backup.
	fromFile          bool
	voters, survivors []*member
	behind, beyond    []*member // the survivors, by their side of the fork

	file []byte
	fork uint64                                // the source's last revision
	had  map[*member]map[string]command.Record // the keys that each node served when the home site was lost
}

func (x *succession) run(ctx context.Context) error {
	if err := x.prepare(ctx); err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	clients.Go(func() { x.clients.write(running, x.voters) })
	for _, m := range x.survivors {
		clients.Go(func() { x.clients.read(running, m) })
	}
	for _, step := range []func(context.Context) error{x.takeBackup, x.loseHome, x.succeed, x.retakeLocks, x.replaceOldVoter} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	stop()
	clients.Wait()
	return x.verify(ctx)
}

func (x *succession) path(name string) string { return filepath.Join(x.c.dir, name) }

// prepare writes the key that every site must serve throughout, and starts the backup.
func (x *succession) prepare(ctx context.Context) error {
	kv := x.clients.at(x.voters...)
	err := eventually("the first writes", func() error {
		_, _, err := kv.Put(ctx, steadyKey, []byte(steadyKey))
		if err == nil && !x.fromFile {
			err = kv.SetBackup(ctx, &command.BackupSettings{To: x.path("backup")})
		}
		return err
	})
	return errors.Join(err, x.c.awaitInSync(formTime))
}

// takeBackup cuts some sites off, and then saves the source of the successor while a lock is held.
func (x *succession) takeBackup(ctx context.Context) error {
	time.Sleep(between(x.r, time.Second, 3*time.Second))
	x.c.net.Block(apart(x.behind, slices.Concat(x.voters, x.beyond)))
	time.Sleep(between(x.r, time.Second, 3*time.Second))
	if err := eventually("the lock before the fork", func() error { return x.clients.lock(ctx, x.voters, keptLock, 40*time.Second) }); err != nil {
		return err
	}
	return eventually("the backup", func() (err error) {
		if x.fromFile {
			x.file, err = x.c.Save(ctx)
			return err
		}
		if err := x.awaitBackup(ctx); err != nil {
			return err
		}
		synctest.Wait()
		return copyTree(x.path("backup"), x.path("copy"))
	})
}

// awaitBackup makes a write, and waits until the continuous backup has it.
func (x *succession) awaitBackup(ctx context.Context) error {
	_, _, err := x.clients.at(x.voters...).Put(ctx, "backed-up", []byte(time.Now().String()), client.Journaled(0, 5*time.Second, "backup"))
	return err
}

// loseHome grants a lock that outlasts all that the source knows of, and then cuts the voters' power.
func (x *succession) loseHome(ctx context.Context) error {
	if err := eventually("the lock after the fork", func() error { return x.clients.lock(ctx, x.voters, lostLock, 100*time.Second) }); err != nil {
		return err
	}
	time.Sleep(between(x.r, 2*time.Second, 5*time.Second))
	witnesses := append(slices.Clone(x.beyond), x.voters[2])
	for _, m := range witnesses {
		if err := eventually(m.Name+" passes the fork", func() error { _, _, err := x.clients.at(m).Get(ctx, lostLock, client.Stale()); return err }); err != nil {
			return err
		}
	}
	err := errors.Join(x.noteKeys(ctx, x.voters[2]), x.c.crash(true, x.voters, func(m *member) (string, error) {
		dir := x.path(m.Name + ".lost")
		return dir, copyTree(m.cfg.DataDir, dir)
	}))
	time.Sleep(between(x.r, 3*time.Second, 15*time.Second))
	return errors.Join(err, x.noteKeys(ctx, x.survivors...))
}

func (x *succession) noteKeys(ctx context.Context, members ...*member) (err error) {
	for _, m := range members {
		if x.had[m], err = x.clients.list(ctx, m, client.Stale()); err != nil {
			return err
		}
	}
	return nil
}

// succeed starts two new voters with the old configuration. The old voter returns before, between or
// after them, and one survivor crashes at about the time at which it hears of the successor.
func (x *succession) succeed(ctx context.Context) error {
	first, second, old := x.voters[0], x.voters[1], x.voters[2]
	first.cfg.DataDir, second.cfg.DataDir = x.path(first.Name+".new"), x.path(second.Name+".new")
	restored, err := x.restoreDir(ctx, restore.Target{Dir: first.cfg.DataDir, Node: first.Name, Site: home, Succeed: true})
	if err != nil {
		return err
	}
	x.fork = restored.Revision
	x.clients.succeeded.Store(true)
	x.c.net.Block(apart(x.behind, append(slices.Clone(x.beyond), old))) // otherwise an edge could still fetch the lost writes
	crashing := x.survivors[x.r.IntN(len(x.survivors))]
	for _, m := range slices.Insert([]*member{first, second}, x.r.IntN(3), old) {
		x.c.start(m)
		time.Sleep(between(x.r, 0, 20*time.Millisecond<<x.r.IntN(9)))
		if m == first {
			x.clients.off.Store(crashing)
			err = x.c.kill(crashing)
		}
	}
	x.c.start(crashing)
	defer x.clients.off.Store(nil)
	return errors.Join(err, eventually(crashing.Name+" restarts", func() error { return x.clients.readSteadyKey(ctx, crashing) }))
}

func (x *succession) restoreDir(ctx context.Context, to restore.Target) (restore.RestoredDir, error) {
	if x.fromFile {
		return store.RestoreDir(ctx, to, restore.Source{Replay: func(fn func(*command.Change) error) (snapfile.Info, error) {
			return snapfile.Replay(bytes.NewReader(x.file), fn)
		}})
	}
	r, err := journal.Open(ctx, journal.Dir(x.path("copy")), nil)
	if err != nil {
		return restore.RestoredDir{}, err
	}
	defer r.Close()
	newest, err := r.Newest()
	if err != nil {
		return restore.RestoredDir{}, err
	}
	return r.RestoreDir(ctx, newest, to)
}

// retakeLocks competes for both locks until the successor has granted them. A lock that an edge has
// reported may wait for the operator, who ends the pause once the old holders have stopped.
func (x *succession) retakeLocks(ctx context.Context) error {
	wanted, stopped := []string{keptLock, lostLock}, x.clients.grants[lostLock].until
	return eventually("the successor grants the locks", func() (err error) {
		if time.Now().After(stopped) {
			_, _ = x.clients.at(x.voters[0]).SetLockPause(ctx, 0) // the next round retries
		}
		wanted = slices.DeleteFunc(wanted, func(key string) bool {
			refused := x.clients.lock(ctx, x.voters[:1], key, 10*time.Second)
			err = errors.Join(err, refused)
			return refused == nil
		})
		return err
	})
}

// replaceOldVoter checks that the old voter is fenced and still has its keys, and then gives it an empty disk.
func (x *succession) replaceOldVoter(ctx context.Context) error {
	old := x.voters[2]
	if _, _, err := x.clients.at(old).Put(ctx, "fenced", nil); !errors.Is(err, command.ErrFenced) {
		x.clients.report("not fenced", "a write at %s returned %v", old.Name, err)
	}
	has, err := x.clients.list(ctx, old, client.Stale())
	if err != nil {
		return err
	}
	for key := range x.had[old] {
		if _, ok := has[key]; !ok {
			x.clients.report("lost", "the old voter no longer has %s", key)
		}
	}
	err = x.c.kill(old)
	old.cfg.DataDir = x.path(old.Name + ".new")
	x.c.start(old)
	x.c.net.Block(nil)
	return errors.Join(err, x.c.awaitInSync(recoverTime))
}

func (x *succession) verify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 2*recoverTime)
	defer cancel()
	if err := errors.Join(workload.CheckInSync(ctx, workload.Members(x.c.nodes())), x.c.checkEdges(x.c.nodes(), true)); err != nil {
		return err
	}
	final, err := x.clients.list(ctx, x.voters[0], client.Consistent())
	if err != nil {
		return err
	}
	x.clients.checkWrites(final, x.fork)
	for _, m := range x.survivors {
		err = errors.Join(err, x.clients.checkSetAside(m, x.had[m], x.fork, slices.Contains(x.beyond, m)))
	}
	if err != nil || x.fromFile {
		return err
	}
	return eventually("the backup continues", func() error { return x.awaitBackup(ctx) })
}

// eventually repeats try until it succeeds, or returns its last error after recoverTime.
func eventually(what string, try func() error) error {
	for end := time.Now().Add(recoverTime); ; time.Sleep(time.Second) {
		if err := try(); err == nil {
			return nil
		} else if time.Now().After(end) {
			return fmt.Errorf("%s: %w", what, err)
		}
	}
}
