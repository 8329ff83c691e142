package harness

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/releases"
)

// root is the module's directory, as seen from a package of cluster tests.
const root = "../.."

// Binary returns the path of the holdfast binary under test, which it builds on first use. Set
// HOLDFAST_BINARY to use an existing binary.
var Binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("HOLDFAST_BINARY"); path != "" {
		return path, nil
	}
	return Build("current")
})

// Build compiles cmd/holdfast with the given flags of go build, and returns the binary's path.
// Each set of flags needs its own name.
func Build(name string, flags ...string) (string, error) {
	return withOutput(name, func(path string) error { return compile(path, flags...) })
}

// BuildPlanted builds the binary with the bugs of package plant.
var BuildPlanted = sync.OnceValues(func() (string, error) {
	return withOutput("planted", func(path string) error {
		overlay, err := runInRoot("go", "run", "./cluster-tests/plant")
		if err != nil {
			return err
		}
		return compile(path, "-overlay", overlay)
	})
})

// Release returns the binary of an earlier commit, or skips the test if the checkout lacks that commit.
func Release(t testing.TB, commit string) string {
	t.Helper()
	if _, err := runInRoot("git", "cat-file", "-e", commit+"^{commit}"); err != nil {
		t.Skipf("this checkout has no history back to the release %s: %v", commit, err)
	}
	path, err := withOutput(commit, func(path string) error {
		if _, err := os.Stat(path); err == nil {
			return nil
		}
		const script = `git archive "$1" -- . ':!cluster-tests' | tar x -C "$2" &&
			go build -C "$2" -ldflags=-w -o "$3.new" ./cmd/holdfast && mv "$3.new" "$3"`
		_, err := runInRoot("sh", "-c", script, "sh", commit, t.TempDir(), path)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// lacksStrictFlag reports whether program is a Release from before the last one.
func lacksStrictFlag(program string) bool {
	commit, _, _ := strings.Cut(filepath.Base(filepath.Dir(program)), "-")
	return slices.ContainsFunc(releases.All, func(r releases.Release) bool { return r.Commit == commit && r != releases.Last() })
}

// withOutput calls build with the path of the named binary in bin/test, and returns that path. All
// test packages share these binaries. They take turns, and go build leaves a current binary alone, so
// each is linked once.
func withOutput(name string, build func(path string) error) (string, error) {
	if RaceDetector {
		name += "-race"
	}
	dir, err := filepath.Abs(filepath.Join(root, "bin", "test", name))
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return "", err
	}
	path := filepath.Join(dir, "holdfast")
	return path, build(path)
}

func compile(path string, flags ...string) error {
	args := append([]string{"build", "-ldflags=-w", "-o", path}, flags...)
	if RaceDetector {
		args = append(args, "-race")
	}
	_, err := runInRoot("go", append(args, "./cmd/holdfast")...)
	return err
}

// runInRoot runs a program in the module's directory, and returns its standard output.
func runInRoot(program string, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = root, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
