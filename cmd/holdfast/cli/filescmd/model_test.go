package filescmd

import (
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// entries holds the contents of files by name. A folder has a final slash.
type entries map[string]string

func readEntries(dir string) entries {
	found := entries{}
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error { // A pull may be writing.
		if err == nil && e.IsDir() && name != "." {
			found[name+"/"] = ""
		} else if err == nil && !e.IsDir() {
			found[name] = string(clitest.ContentsOf(dir + "/" + name))
		}
		return nil
	})
	return found
}

// with returns e and the other entries, with all folders above them.
func (e entries) with(others entries) entries {
	all := maps.Clone(e)
	maps.Copy(all, others)
	for name := range maps.Clone(all) {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			all[dir+"/"] = ""
		}
	}
	return all
}

// randomRelease returns keys among which files and folders take each other's names.
func randomRelease(rng *rand.Rand, number int) entries {
	release := entries{"version": fmt.Sprint(number)}
	value := func() string { return strings.Repeat(fmt.Sprint(rng.IntN(2)), 1+200*rng.IntN(2)) }
	for _, choices := range [][]string{{"a", "a/x", "a/b/y", "a/b"}, {"c", "c/", "c/d/"}, {"theirs/k", "theirs/sub/k"}, {"z", "z/z"}} {
		if i := rng.IntN(len(choices) + 1); i < len(choices) && strings.HasSuffix(choices[i], "/") {
			release[choices[i]] = ""
		} else if i < len(choices) {
			release[choices[i]] = value()
		}
	}
	for i := range 30 * rng.IntN(3) { // They make a write long enough for a kill.
		release[fmt.Sprintf("many/%d/%d", i%(2+number%3), i)] = value()
	}
	for i := range smallDirectory * (number / 8 % 2) {
		release[fmt.Sprint("constant/", i)] = "same"
	}
	return release
}

// pulledHost is a directory with a watch, and the model of what it must hold.
type pulledHost struct {
	t     *testing.T
	site  *clitest.Site
	dir   string
	line  []string
	watch *clitest.Process
	local entries // what other programs have made
}

func (h *pulledHost) deploy(release entries) uint64 {
	d := client.DeployRequest{Prune: true}
	for name, value := range release {
		d.Keys = append(d.Keys, client.DeployKey{Key: name, Value: []byte(value)})
	}
	meta, err := h.site.Client.Deploy(client.AllowEffects(h.t.Context(), command.EffectMassDelete), "app/", d)
	must(h.t, err)
	return meta.Index
}

func (h *pulledHost) start() { h.watch = clitest.StartProcess(h.t, h.line...) }

func (h *pulledHost) kill() {
	must(h.t, syscall.Kill(-h.watch.Cmd.Process.Pid, syscall.SIGKILL))
	_ = h.watch.Cmd.Wait()
}

// await waits until ok accepts the directory, and checks meanwhile that nothing local is lost.
func (h *pulledHost) await(what string, ok func(entries) bool) {
	h.t.Helper()
	var now entries
	defer func() {
		if h.t.Failed() {
			maps.DeleteFunc(now, func(name, _ string) bool { return strings.HasPrefix(name, "constant/") })
			h.t.Logf("the directory has %.12q", now)
		}
	}()
	clitest.Eventually(h.t, what, func() bool {
		now = readEntries(h.dir)
		for name, want := range h.local {
			if got, exists := now[name]; !exists || got != want {
				h.t.Fatalf("the local entry %s is lost", name)
			}
		}
		return ok(now)
	})
}

// killDuringWrite kills the watch once it has made a random number of changes, or has finished.
func (h *pulledHost) killDuringWrite(rng *rand.Rand, before entries, finished func(entries) bool) {
	changes := rng.IntN(4)
	h.await("the write has begun", func(now entries) bool {
		if !maps.Equal(now, before) {
			changes, before = changes-1, now
		}
		return changes < 0 || finished(now)
	})
	h.kill()
}

func TestKVPull_WatchFollowsAModelThroughRandomHistoriesAndKills(t *testing.T) {
	long.Skip(t)
	for name, flags := range map[string][]string{
		"without hooks": nil,
		"with hooks":    {`--check=diff -r "$HOLDFAST_STAGED" "$WORK/expected"`, `--reload=! test -e "$WORK/conf/bad"`},
	} {
		t.Run(name, func(t *testing.T) {
			rng := seed.Rand(t)
			s, work := clitest.StartSite(t)
			h := &pulledHost{t: t, site: s, dir: work + "/conf", local: entries{"theirs/": "", "local": "own"}}
			h.line = append([]string{"kv", "pull", "--watch", "app/", h.dir}, flags...)
			h.local.writeTo(t, h.dir)
			h.start()
			good := entries{}
			for number := range 32 {
				release, fault := randomRelease(rng, number), rng.IntN(6)
				if number == 0 {
					fault = 0
				}
				want, isRejected := release.with(h.local), fault == 1 || (fault == 2 && flags != nil)
				switch {
				case fault == 1:
					release["local"] = "from a key"
				case isRejected:
					release["bad"], want["bad"] = "1", "1"
				case fault == 3:
					h.kill()
				}
				must(t, os.RemoveAll(work+"/expected"))
				want.writeTo(t, work+"/expected")
				before, index := readEntries(h.dir), h.deploy(release)
				if isRejected && flags != nil {
					want = good
				}
				isWanted := func(now entries) bool { return maps.Equal(now, want) }
				if fault > 3 || (fault == 2 && rng.IntN(2) == 0) {
					h.killDuringWrite(rng, before, isWanted)
				}
				if h.watch.Cmd.ProcessState != nil {
					h.start()
				}
				s.AwaitReport("app/", index, map[bool]string{true: " "}[isRejected])
				h.await(fmt.Sprintf("the directory is right after release %d with the fault %d", number, fault), isWanted)
				good = want
			}
		})
	}
}

func (e entries) writeTo(t *testing.T, dir string) {
	for name, contents := range e {
		must(t, os.MkdirAll(dir+"/"+path.Dir(name), 0o700))
		if !strings.HasSuffix(name, "/") {
			must(t, os.WriteFile(dir+"/"+name, []byte(contents), 0o600))
		}
	}
}
