// Onebinary runs the tests of many packages as go test does, but compiles each package once, and links one binary.
//
// go test compiles a package a second time with its tests, compiles its importers again if those tests use them, and
// links a binary for each package. That takes longer than most of our tests. Onebinary instead adds the test files
// to their packages through an overlay, and runs the binary once for each package, in that package's directory.
//
// Run it in the module's root:
//
//	go run ./cluster-tests/onebinary [FLAGS] PACKAGE[=TESTS]... [-- TEST-FLAGS]
//
// TESTS is a pattern for -test.run. The TEST-FLAGS are those of a test binary, such as -test.short.
package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/cluster-tests/onebinary/suite"
)

var (
	asJSON   = flag.Bool("json", false, "print the events of go test -json")
	parallel = flag.Int("p", runtime.NumCPU(), "the number of packages whose tests run at once")
	race     = flag.Bool("race", false, "build with the race detector")
	gcflags  = flag.String("gcflags", "", "flags for the compiler, as for go build")
	testEnv  = flag.String("env", "", "environment variables for the tests alone, separated by spaces")
)

func main() {
	log.SetFlags(0)
	flag.Parse()
	patterns, testFlags := flag.Args(), []string(nil)
	if i := slices.Index(patterns, "--"); i >= 0 {
		patterns, testFlags = patterns[:i], patterns[i+1:]
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, patterns, testFlags)
	stop()
	if err != nil {
		log.Fatal(err)
	}
}

// testedPackage is a package with tests, as go list describes it.
type testedPackage struct {
	ImportPath, Name, Dir     string
	Match                     []string
	TestGoFiles, XTestGoFiles []string
	only                      string // the pattern for -test.run, or empty
}

func (p testedPackage) isMain() bool { return p.Name == "main" }

// run builds the tests of the packages, and starts them in the given order. It returns an error unless all pass.
func run(ctx context.Context, patterns, testFlags []string) error {
	packages, err := list(ctx, patterns)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "onebinary")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := build(ctx, packages, dir); err != nil {
		return err
	}

	var (
		group    errgroup.Group
		printing sync.Mutex
	)
	group.SetLimit(*parallel)
	for _, p := range packages {
		group.Go(func() error {
			report, err := test(ctx, p, filepath.Join(dir, suite.FileName(p.ImportPath)), testFlags)
			printing.Lock()
			defer printing.Unlock()
			_, printErr := os.Stdout.Write(report)
			return cmp.Or(err, printErr)
		})
	}
	return group.Wait()
}

func goCommand(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = os.Stderr
	return cmd
}

// list returns the packages with tests that the arguments name.
func list(ctx context.Context, patterns []string) (packages []testedPackage, err error) {
	args := []string{"list", "-json=ImportPath,Name,Dir,Match,TestGoFiles,XTestGoFiles", fmt.Sprint("-race=", *race)}
	only := map[string]string{}
	for _, pattern := range patterns {
		name, tests, _ := strings.Cut(pattern, "=")
		args, only[name] = append(args, name), tests
	}
	out, err := goCommand(ctx, args...).Output()
	for d := json.NewDecoder(bytes.NewReader(out)); err == nil && d.More(); {
		var p testedPackage
		if err = d.Decode(&p); err == nil && len(p.TestGoFiles)+len(p.XTestGoFiles) > 0 {
			p.only = only[p.Match[0]]
			packages = append(packages, p)
		}
	}
	if err == nil && len(packages) == 0 {
		err = errors.New("the packages have no tests")
	}
	return packages, err
}

// build puts a test binary for each package into dir. All but those of main packages are links to the same file.
func build(ctx context.Context, packages []testedPackage, dir string) error {
	const mergedPackage = "./cluster-tests/onebinary/merged" // exists only in the overlay
	source, err := filepath.Abs(mergedPackage)
	if err != nil {
		return err
	}
	files, err := merge(packages, source)
	if err != nil {
		return err
	}
	index, err := files.write(dir)
	if err != nil {
		return err
	}

	args := []string{"test", "-c", "-o", dir + "/", "-vet=off", "-ldflags=-s -w", "-overlay", index, "-gcflags", *gcflags, fmt.Sprint("-race=", *race), mergedPackage}
	for _, p := range packages {
		if p.isMain() {
			args = append(args, p.ImportPath)
		}
	}
	if err := goCommand(ctx, args...).Run(); err != nil {
		return fmt.Errorf("build the tests: %w", err)
	}

	for _, p := range packages {
		built := mergedPackage
		if p.isMain() {
			built = p.ImportPath
		}
		if err := os.Link(filepath.Join(dir, filepath.Base(built)+".test"), filepath.Join(dir, suite.FileName(p.ImportPath))); err != nil {
			return err
		}
	}
	return nil
}

// test runs the tests of one package, and returns their output in the format of go test.
func test(ctx context.Context, p testedPackage, binary string, flags []string) (report []byte, err error) {
	args := append([]string{binary, "-test.paniconexit0"}, flags...)
	if p.only != "" {
		args = append(args, "-test.run", p.only)
	}
	if *asJSON {
		args = slices.Concat([]string{"go", "tool", "test2json", "-t", "-p", p.ImportPath}, args, []string{"-test.v=test2json"})
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.WaitDelay = p.Dir, time.Minute
	cmd.Env = append(cmd.Environ(), strings.Fields(*testEnv)...)

	began := time.Now()
	out, err := cmd.CombinedOutput()
	if err == nil && p.only != "" && bytes.Contains(out, []byte("no tests to run")) {
		err = fmt.Errorf("no test matches %s", p.only)
	}
	summary := fmt.Sprintf("%s\t%.3fs\n", p.ImportPath, time.Since(began).Seconds())
	switch {
	case *asJSON:
		report = out
	case err != nil:
		report = append(out, "FAIL\t"+summary...)
	default:
		report = []byte("ok  \t" + summary)
	}
	if err != nil {
		err = fmt.Errorf("the tests of %s have failed: %w", p.ImportPath, err)
	}
	return report, err
}
