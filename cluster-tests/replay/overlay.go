package main

import (
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

//go:embed runtime.go.txt
var runtimeSource string

// edit replaces text in Go's source.
type edit struct {
	file     string // a path or a pattern; test files are skipped
	matches  int    // the exact number of times that old must occur
	old, new string // in new, @ stands for old
}

const hashDeclaration = "\n//go:linkname replayHash\nfunc replayHash(t *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr\n"

var edits = []edit{
	// The seed chooses among the runnable goroutines.
	{"runtime/synctest.go", 1, "\tgp.bubble = bubble\n\tdefer func() {\n", "\treplayBegin(gp, bubble)\n@\t\treplayEnd(bubble)\n"},
	{"runtime/proc.go", 1, "func runqput(pp *p, gp *g, next bool) {\n", "@\tif replayHolds(gp) {\n\t\treturn\n\t}\n"},
	{"runtime/proc.go", 1, "\t// Try to schedule the trace reader.\n", "\treplayChoose(pp)\n@"},
	{"runtime/proc.go", 1, "\tif bubble != nil {\n\t\tbubble.decActive()\n\t}\n\n\tschedule()\n", "\treplayPark(gp)\n@"},
	{"runtime/proc.go", 1, "func gosched_m(gp *g) {\n", "@\tif replayYield(gp) {\n\t\tgoyield_m(gp)\n\t}\n"},
	{"runtime/proc.go", 1, "func goexit0(gp *g) {\n", "@\treplayYield(gp)\n"},
	{"runtime/coro.go", 1, "\tsetGNoWB(&mp.curg, gnext)\n", "\tif bubble != nil {\n\t\treplay.turn.set(gnext)\n\t}\n@"},
	{"runtime/sema.go", 1, "func internal_sync_nanotime() int64 {\n", "@\tif b := getg().bubble; b != nil {\n\t\treturn b.now\n\t}\n"},

	// The seed supplies all random numbers.
	{"runtime/rand.go", 1, "\tglobalRand.state.Init(*seed)\n", "\t*seed = [32]byte{1}\n@"},
	{"runtime/rand.go", 1, "\tmp.cheaprand = uint32(rand())\n\tmp.cheaprand64 = rand()\n", "\tmp.cheaprand = uint32(bootstrapRand())\n\tmp.cheaprand64 = bootstrapRand()\n"},
	{"runtime/rand.go", 1, "func rand() uint64 {\n", "@\treturn replayCurrent().next()\n"},
	{"runtime/select.go", 1, "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"},
	{"runtime/time.go", 1, "t.rand = cheaprand()", "t.rand = uint32(replay.inside.next())"},
	{"crypto/internal/sysrand/rand.go", 1, "func Read(b []byte) {\n", "@\tfor i := range b {\n\t\tb[i] = byte(replayRand())\n\t}\n\treturn\n"},
	{"crypto/internal/sysrand/rand.go", 1, "var firstUse atomic.Bool\n", "@\n//go:linkname replayRand runtime.rand\nfunc replayRand() uint64\n"},

	// The order of a map does not depend on addresses.
	{"internal/runtime/maps/*.go", 12, "typ.Hasher(", "replayHash(typ, "},
	{"internal/runtime/maps/runtime_fast64.go", 3, "if memHashAESImplemented && UseAeshash {\n",
		"if typ.Key.Pointers() {\n\t\thash = replayHash(typ, abi.NoEscape(unsafe.Pointer(&key)), m.seed)\n\t} else @"},
	{"internal/runtime/maps/*.go", 0, ".Hasher", ""}, // A remaining use would hash the same key differently, and corrupt maps.
	{"internal/runtime/maps/runtime.go", 1, "func rand() uint64\n", "@" + hashDeclaration},
	{"internal/sync/hashtriemap.go", 1, "ht.keyHash = mapType.Hasher",
		"ht.keyHash = func(key unsafe.Pointer, seed uintptr) uintptr { return replayHash(mapType, key, seed) }"},
	{"internal/sync/hashtriemap.go", 1, "func runtime_rand() uint64\n", "@" + hashDeclaration},

	// Nor does the order in which a select starts the timers of its channels.
	{"runtime/chan.go", 1, "\tlock mutex\n", "@\tnumber uintptr\n"},
	{"runtime/chan.go", 1, "\tlockInit(&c.lock, lockRankHchan)\n", "@\treplay.channels++\n\tc.number = replay.channels\n"},
	{"runtime/select.go", 1, "\treturn uintptr(unsafe.Pointer(c))\n", "\treturn c.number\n"},

	// Garbage collection empties no cache.
	{"runtime/mgc.go", 1, "if poolcleanup != nil {", "if false {"},
	{"runtime/mheap.go", 1, "func internal_weak_runtime_registerWeakPointer(p unsafe.Pointer) unsafe.Pointer {\n", "@\treplayID(p)\n"},

	// Files have no times, and only the simulated disks (FUSE) have a real amount of free space.
	{"os/stat_linux.go", 1, "time.Unix(fs.sys.Mtim.Unix())", "time.Unix(0, 0)"},
	{"syscall/syscall_linux.go", 1, "\tr1, r2, err = RawSyscall6(trap, a1, a2, a3, 0, 0, 0)\n", `@	if trap == SYS_STATFS && err == 0 {
		if s := (*Statfs_t)(unsafe.Pointer(a2)); s.Type != 0x65735546 {
			s.Blocks, s.Bfree, s.Bavail = 1<<24, 1<<24, 1<<24
		}
	}
`},
}

// errMisfit means that the edits need an update for this version of Go.
var errMisfit = errors.New("the source of this Go version does not fit the edits in cluster-tests/replay/overlay.go; " +
	"update them, or use make sim, which needs none")

// applyEdits returns the changed files of the source tree src, by their paths.
func applyEdits(src string, edits []edit) (map[string]string, error) {
	changed := map[string]string{filepath.Join(src, "runtime", "replay.go"): runtimeSource}
	for _, e := range edits {
		paths, _ := filepath.Glob(filepath.Join(src, e.file))
		found := 0
		for _, path := range paths {
			if strings.HasSuffix(path, "_test.go") {
				continue
			}
			text, ok := changed[path]
			if !ok {
				b, err := os.ReadFile(path)
				if err != nil {
					return nil, err
				}
				text = string(b)
			}
			if n := strings.Count(text, e.old); n > 0 {
				found += n
				changed[path] = strings.ReplaceAll(text, e.old, strings.ReplaceAll(e.new, "@", e.old))
			}
		}
		if found != e.matches {
			return nil, fmt.Errorf("%s has %q %d times, not %d: %w", e.file, e.old, found, e.matches, errMisfit)
		}
	}
	return changed, nil
}

// overlay is the file that go build -overlay reads.
type overlay struct{ Replace map[string]string }

// contains reports whether one of the overlay's files contains text.
func (o overlay) contains(text string) bool {
	for _, path := range o.Replace {
		if b, _ := os.ReadFile(path); strings.Contains(string(b), text) {
			return true
		}
	}
	return false
}

// writeOverlay writes the edited files of the Go installation goroot to dir, and returns the path of an overlay
// with them and with those of base.
func writeOverlay(goroot, dir string, base overlay) (string, error) {
	changed, err := applyEdits(filepath.Join(goroot, "src"), edits)
	o := overlay{map[string]string{}}
	maps.Copy(o.Replace, base.Replace)
	put := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		err = errors.Join(err, atomicfile.Write(path, fmt.Sprint(path, ".", os.Getpid()), data, 0o644))
		return path
	}
	for path, text := range changed {
		// The suffix hides the copies from gofmt.
		o.Replace[path] = put(strings.ReplaceAll(strings.TrimPrefix(path, goroot), "/", "_")+".txt", []byte(text))
	}
	b, _ := json.Marshal(o)
	return put(fmt.Sprintf("overlay-%d.json", len(base.Replace)), b), err
}
