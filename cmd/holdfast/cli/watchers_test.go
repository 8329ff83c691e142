package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// runningWatcher is one watcher of the key of a followedCluster.
type runningWatcher struct {
	version  func() int // the value that it uses, or 0
	messages func() string
}

// lastNumber returns the number in the last match of pattern, or 0.
func lastNumber(pattern, text string) (n int) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		n, _ = strconv.Atoi(match[1])
	}
	return n
}

func versionInFile(path string) func() int {
	return func() int {
		text, _ := os.ReadFile(path)
		return lastNumber(`(\d+)`, string(text))
	}
}

var allWatchers = map[string]func(t *testing.T, c *followedCluster, addresses string) runningWatcher{
	"kv pull": func(t *testing.T, _ *followedCluster, addresses string) runningWatcher {
		dir := t.TempDir()
		p := clitest.StartProcess(t, "kv", "pull", "--http-addr", addresses, "--watch", "--prune", "app/", dir)
		return runningWatcher{versionInFile(filepath.Join(dir, "version")), p.Printed}
	},
	"kv render": func(t *testing.T, _ *followedCluster, addresses string) runningWatcher {
		file := filepath.Join(t.TempDir(), "app.env")
		p := clitest.StartProcess(t, "kv", "render", "--http-addr", addresses, "--watch", "--mode", "0600", "--output", file, "app/")
		return runningWatcher{versionInFile(file), p.Printed}
	},
	"kv watch": func(t *testing.T, _ *followedCluster, addresses string) runningWatcher {
		p := clitest.StartProcess(t, "kv", "watch", "--http-addr", addresses, "--init", "app/")
		return runningWatcher{func() int { return lastNumber(`version = (\d+)`, p.Printed()) }, p.Printed}
	},
	"exec": func(t *testing.T, _ *followedCluster, addresses string) runningWatcher {
		p := clitest.StartExec(t, "--prefix app/ --restart --debounce 1ms --http-addr "+addresses, "sh", "-c", "echo version=$VERSION; exec sleep 60")
		return runningWatcher{func() int { return lastNumber(`version=(\d+)`, p.Printed()) }, p.Printed}
	},
	"lock": func(t *testing.T, c *followedCluster, addresses string) runningWatcher {
		p := clitest.StartProcess(t, "lock", "--http-addr", addresses, "--ttl", "1m", "app/version", "--", "sh", "-c", "echo running; exec sleep 60")
		return runningWatcher{func() int {
			if !strings.Contains(p.Printed(), "running\n") {
				return 0 // A read before the command starts is not the watcher's.
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.lockSaw
		}, p.Printed}
	},
	"Cache": func(t *testing.T, _ *followedCluster, addresses string) runningWatcher {
		var messages atomic.Value
		messages.Store("")
		c, err := client.New(client.Config{Addresses: strings.Split(addresses, ","), OnHealth: func(h client.FollowerHealth) {
			var line strings.Builder
			follow.ReportKeys(&line)(h)
			messages.Store(fmt.Sprint(messages.Load(), &line))
		}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Close)
		cache, err := c.Cache(t.Context(), "app/", client.CacheOptions{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cache.Close)
		return runningWatcher{func() int {
			r, _ := cache.View().Get("app/version")
			return lastNumber(`(\d+)`, string(r.Value))
		}, func() string { return messages.Load().(string) }}
	},
}

// situation lets a test change a cluster, and check how a watcher reacts.
type situation struct {
	*testing.T
	*followedCluster
	runningWatcher
	start func(...*followedNode)
	least int // the version that the watcher has reached
}

// await waits until ok returns true, and checks meanwhile that the watcher does not go back in time.
func (s *situation) await(what string, ok func() bool) {
	s.Helper()
	clitest.Eventually(s.T, what, func() bool {
		done := ok()
		if v := s.version(); 0 < v && v < s.least {
			s.Fatalf("the watcher uses version %d, and must not be before %d", v, s.least)
		}
		return done
	})
}

func (s *situation) reaches(version int) {
	s.Helper()
	s.await(fmt.Sprint("the watcher has version ", version), func() bool { return s.version() == version })
	s.least = version
}

func (s *situation) warns() {
	s.Helper()
	s.await("the watcher warns", func() bool { return strings.Contains(s.messages(), "warning: ") })
}

func (s *situation) recovers() {
	s.Helper()
	s.await("the watcher reports its recovery", func() bool { return strings.Contains(s.messages(), " again\n") })
}

func (s *situation) hasNotWarned() {
	s.Helper()
	if strings.Contains(s.messages(), "warning") {
		s.Errorf("the watcher has printed:\n%s", s.messages())
	}
}

func TestWatchers_BehaveAlike(t *testing.T) {
	long.Skip(t)
	startsAtNext := func(state nodeState) func(*situation) {
		return func(s *situation) {
			s.set(s.a, state)
			s.write()
			s.least = 2
			s.start(s.a, s.b)
			s.reaches(2)
			s.hasNotWarned()
		}
	}
	movesToNext := func(state nodeState) func(*situation) {
		return func(s *situation) {
			s.start(s.a, s.b)
			s.reaches(1)
			s.set(s.a, state)
			s.write()
			s.reaches(2)
			s.hasNotWarned()
		}
	}
	waitsForItsNode := func(state nodeState) func(*situation) {
		return func(s *situation) {
			s.start(s.a)
			s.reaches(1)
			s.set(s.a, state)
			s.write()
			s.warns()
			s.reaches(1)
			s.set(s.a, healthy)
			s.reaches(2)
			s.recovers()
		}
	}
	startsFromReplica := func(state nodeState) func(*situation) {
		return func(s *situation) {
			s.set(s.a, state)
			s.set(s.b, down)
			s.write()
			s.start(s.a, s.b)
			s.reaches(1)
			s.warns()
			s.set(s.a, healthy)
			s.reaches(2)
			s.recovers()
		}
	}
	waitsForFirst := func(second nodeState) func(*situation) {
		return func(s *situation) {
			s.set(s.b, second)
			s.write()
			s.start(s.a, s.b)
			s.reaches(2)
			s.set(s.a, down)
			s.warns()
			s.set(s.a, healthy)
			s.set(s.b, healthy)
			s.write()
			s.reaches(3)
			s.recovers()
		}
	}
	for _, c := range []struct {
		name     string
		noLeader bool // a lock cannot be acquired or kept
		run      func(*situation)
	}{
		{name: "skips a node that is cut off", run: startsAtNext(cutOff)},
		{name: "skips an edge without the key", run: startsAtNext(outsideSubset)},
		{name: "skips another site", run: startsAtNext(otherSite)},
		{name: "leaves a node that is cut off", run: movesToNext(cutOff)},
		{name: "leaves a node that is down", run: movesToNext(down)},
		{name: "leaves an edge that loses the key", run: movesToNext(outsideSubset)},
		{name: "leaves a site that rejects its token", run: movesToNext(otherSite)},
		{name: "stays at its only learner", run: waitsForItsNode(cutOff)},
		{name: "stays at its only voter", run: waitsForItsNode(cutOffVoter)},
		{name: "outlasts an outage", run: waitsForItsNode(down)},
		{name: "waits for an edge to hold the key again", noLeader: true, run: waitsForItsNode(outsideSubset)},
		{name: "does not go back to an older node after an edge loses the key", noLeader: true, run: func(s *situation) {
			s.set(s.b, cutOff)
			s.write()
			s.start(s.a, s.b)
			s.reaches(2)
			s.set(s.a, outsideSubset)
			s.warns()
			s.set(s.b, healthy)
			s.write()
			s.reaches(3)
		}},
		{name: "names a rejected token as the cause", noLeader: true, run: func(s *situation) {
			s.set(s.b, down)
			s.start(s.a, s.b)
			s.reaches(1)
			s.set(s.a, otherSite)
			s.warns()
			if text := s.messages(); !strings.Contains(text, "access is denied") || strings.Contains(text, "waiting for the cluster") {
				s.Errorf("the watcher has printed:\n%s", text)
			}
		}},
		{name: "starts at a learner that is cut off", noLeader: true, run: startsFromReplica(cutOff)},
		{name: "starts at a voter that is cut off", noLeader: true, run: startsFromReplica(cutOffVoter)},
		{name: "does not go back to an older node", run: waitsForFirst(cutOff)},
		{name: "does not take another site's refusal as final", run: waitsForFirst(otherSite)},
		{name: "takes the fresher of two nodes that are cut off", noLeader: true, run: func(s *situation) {
			s.set(s.a, cutOff)
			s.write()
			s.set(s.b, cutOff)
			s.least = 2
			s.start(s.a, s.b)
			s.reaches(2)
			s.warns()
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			// The watchers mostly wait, so they run at once, whatever the number of CPUs.
			var running sync.WaitGroup
			defer running.Wait()
			for name, start := range allWatchers {
				if c.noLeader && name == "lock" {
					continue
				}
				running.Go(func() {
					t.Run(name, func(t *testing.T) {
						s := &situation{T: t, followedCluster: newFollowedCluster(t)}
						s.start = func(nodes ...*followedNode) {
							var addresses []string
							for _, n := range nodes {
								addresses = append(addresses, n.address)
							}
							s.runningWatcher = start(t, s.followedCluster, strings.Join(addresses, ","))
						}
						c.run(s)
					})
				})
			}
		})
	}
}

func TestKVFiles_KeepsFilesThatMayBeNewerThanTheKeys(t *testing.T) {
	for _, command := range []string{"pull app/ DIR", "pull --prune app/ DIR", "render --format env --output DIR/version app/"} {
		for _, state := range []nodeState{cutOff, justCutOff, cutOffVoter} {
			c, dir := newFollowedCluster(t), t.TempDir()
			file := filepath.Join(dir, "version")
			args := func(flags string) []string {
				return strings.Fields("kv " + strings.ReplaceAll(command, "DIR", dir) + " --http-addr " + flags)
			}
			want := func(flags string, status, version int, message string) {
				t.Helper()
				r := clitest.Run(t, "", args(flags)...)
				if got := versionInFile(file)(); r.Status != status || got != version || !strings.Contains(r.Err, message) {
					t.Errorf("%q in state %d: the file has version %d, want %d: %+v", args(flags), state, got, version, r)
				}
			}
			c.set(c.a, state)
			c.write()
			want(c.a.address, 0, 1, "")
			want(c.a.address, 0, 1, "")
			want(c.b.address, 0, 2, "")
			want(c.a.address, cliutil.ExitUnavailable, 2, "add --stale")
			want(c.a.address+","+c.b.address, 0, 2, "")
			want(c.a.address+" --stale", 0, 1, "may be older than "+file)

			want(c.b.address, 0, 2, "")
			if state == cutOff {
				p := clitest.StartProcess(t, args(c.a.address+" --watch")...)
				p.Await("nothing was written")
				_ = p.Cmd.Process.Kill()
			}
		}
	}
}

func TestKVFiles_WatchWaitsForANodeAtItsStart(t *testing.T) {
	for _, command := range []string{"pull app/ DIR", "render --format env --output DIR/version app/"} {
		c, dir := newFollowedCluster(t), t.TempDir()
		c.set(c.a, down)
		p := clitest.StartProcess(t, strings.Fields("kv "+strings.ReplaceAll(command, "DIR", dir)+" --watch --http-addr "+c.a.address)...)
		p.Await("warning: waiting for the cluster")
		c.set(c.a, healthy)
		clitest.Eventually(t, "the file is written", func() bool { return versionInFile(filepath.Join(dir, "version"))() == 1 })
	}
}

func TestKVWatch_WaitsForANodeAtItsStart(t *testing.T) {
	long.Skip(t)
	c := newFollowedCluster(t)
	c.set(c.a, down)
	args := []string{"kv", "watch", "--init", "app/", "--http-addr", c.a.address}
	clitest.WantParts(t, clitest.Run(t, "", args...), cliutil.ExitUnavailable)
	p := clitest.StartProcess(t, args...)
	p.Await("warning: waiting for the cluster")
	c.set(c.a, healthy)
	p.Await("version = 1")
}

func TestKVPull_DoesNotPruneFilesThatMayBeNewerThanTheKeys(t *testing.T) {
	c, dir := newFollowedCluster(t), clitest.DirWith(t, map[string]string{"version": "1", "added": "later"})
	clitest.NeedExtendedAttributes(t)
	c.set(c.a, cutOff)
	c.write()
	clitest.Succeed(t, "kv", "pull", "--http-addr", c.b.address, "app/", dir)
	r := clitest.Run(t, "", "kv", "pull", "--http-addr", c.a.address, "--prune", "--yes", "app/", dir)
	if r.Status != cliutil.ExitUnavailable || !clitest.FileEquals(filepath.Join(dir, "added"), []byte("later")) {
		t.Errorf("%+v", r)
	}
}

func TestKVPull_DoesNotRecreateFilesThatMayHaveBeenDeleted(t *testing.T) {
	c := newFollowedCluster(t)
	c.set(c.a, cutOff)
	pull := func(dir string, status, version int, flags ...string) {
		t.Helper()
		r := clitest.Run(t, "", append([]string{"kv", "pull", "--http-addr", c.a.address, "app/", dir}, flags...)...)
		if got := versionInFile(filepath.Join(dir, "version"))(); r.Status != status || got != version {
			t.Errorf("the file has version %d, want %d: %+v", got, version, r)
		}
	}
	pull(filepath.Join(t.TempDir(), "missing"), 0, 1)
	pull(clitest.DirWith(t, map[string]string{".git/HEAD": "skipped", "empty": ""}), 0, 1)

	dir := clitest.DirWith(t, map[string]string{"sub/other": "kept", "app.pid": "1"})
	pull(dir, 0, 1)

	clitest.NeedExtendedAttributes(t)
	remove := func() {
		if err := os.Remove(filepath.Join(dir, "version")); err != nil {
			t.Fatal(err)
		}
	}
	remove()
	pull(dir, 0, 1) // No later revision has been pulled.

	c.write()
	clitest.Succeed(t, "kv", "pull", "--http-addr", c.b.address, "app/", dir)
	remove()
	_ = unix.Removexattr(dir, origin.Attribute) // as a pull of another prefix would replace it
	pull(dir, cliutil.ExitUnavailable, 0)
	pull(dir, 0, 1, "--stale")
}

func TestKVFiles_ReplacesItsOwnFilesWithALaterRevisionWhileCutOff(t *testing.T) {
	if unix.Setxattr(t.TempDir(), origin.Attribute, []byte("1"), 0) != nil {
		t.Skip("the file system has no extended attributes")
	}
	for _, command := range []string{"pull app/ DIR", "render --format env --output DIR/version app/"} {
		c, dir := newFollowedCluster(t), t.TempDir()
		file, args := filepath.Join(dir, "version"), strings.Fields("kv "+strings.ReplaceAll(command, "DIR", dir)+" --http-addr "+c.a.address)
		clitest.Run(t, "", args...)
		c.write()
		c.set(c.a, cutOff)
		r := clitest.Run(t, "", args...)
		if versionInFile(file)() != 2 {
			t.Errorf("%s: %+v", command, r)
		}
	}
}
