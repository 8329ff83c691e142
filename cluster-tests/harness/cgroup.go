package harness

import (
	"cmp"
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
)

var cgroupFlag = flag.String("cgroup", "", "directory of the cgroup beneath which tests limit the memory of nodes (default: the test's own)")

// WithMemoryLimit limits the memory of each node, including its file cache. The test is skipped if it
// may not create cgroups.
func WithMemoryLimit(bytes int) Option {
	return func(c *Cluster) { c.memoryLimit = bytes }
}

// cgroup is the directory of a control group.
type cgroup string

// newMemoryCgroup creates a cgroup with a memory limit and no swap, and removes it when the test ends.
func newMemoryCgroup(t testing.TB, bytes int) cgroup {
	t.Helper()
	parent := cmp.Or(*cgroupFlag, ownMemoryCgroup())
	if parent == "" {
		t.Skip("cannot limit memory: this system has no cgroups")
	}
	dir, err := os.MkdirTemp(parent, "holdfast-test-")
	if err == nil {
		t.Cleanup(func() {
			if err := os.Remove(dir); err != nil {
				t.Error(err)
			}
		})
		err = cgroup(dir).limitMemory(bytes)
	}
	if err != nil {
		t.Skipf("cannot limit memory: %v; set -cgroup to a writable cgroup whose children have the memory controller", err)
	}
	return cgroup(dir)
}

// ownMemoryCgroup returns the directory of this process's memory cgroup, or "" if it has none.
func ownMemoryCgroup() (dir string) {
	list, _ := os.ReadFile("/proc/self/cgroup")
	for line := range strings.SplitSeq(string(list), "\n") {
		if _, path, v1 := strings.Cut(line, ":memory:"); v1 {
			return filepath.Join("/sys/fs/cgroup/memory", path)
		}
		if path, v2 := strings.CutPrefix(line, "0::"); v2 {
			dir = filepath.Join("/sys/fs/cgroup", path)
		}
	}
	return dir
}

// limitMemory sets the limit through the files of cgroup v1 or, if those are missing, of v2.
func (g cgroup) limitMemory(bytes int) error {
	if err := g.set("memory.limit_in_bytes", bytes); !errors.Is(err, os.ErrNotExist) {
		return cmp.Or(err, g.set("memory.swappiness", 0))
	}
	return cmp.Or(g.set("memory.max", bytes), g.set("memory.swap.max", 0))
}

// set writes to an existing control file.
func (g cgroup) set(name string, value int) error {
	f, err := os.OpenFile(filepath.Join(string(g), name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(strconv.Itoa(value))
	return cmp.Or(err, f.Close())
}

// command returns a command that joins the cgroup and then execs the program, so that all of the
// program's memory counts.
func (g cgroup) command(program string, args []string) (string, []string) {
	return "sh", append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, string(g), program}, args...)
}
