package page

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

var (
	all      = flag.Bool("all", false, "also run the tests that take minutes")
	pictures = flag.String("pictures", "", "directory for a picture of each view")
	variants = flag.Bool("variants", false, "with -pictures, also take each view on a phone and in the other theme")
	port     = flag.Int("port", 29000, "the first of twenty ports for the cluster")
	timeout  = flag.Duration("patience", 2*time.Minute, "how long anything may take")
)

var (
	program string          // path of the holdfast binary built for these tests
	browser context.Context // each person gets a separate profile in this browser
)

func TestMain(m *testing.M) {
	flag.Parse()
	if err := run(m); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(m *testing.M) error {
	chromium, err := findChromium()
	if err != nil {
		return fmt.Errorf("the tests of the web UI need Chromium: %w", err)
	}
	dir, err := os.MkdirTemp("", "page")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	program = filepath.Join(dir, "holdfast")
	if out, err := exec.Command("go", "build", "-C", "../..", "-trimpath", "-o", program, "./cmd/holdfast").CombinedOutput(); err != nil {
		return fmt.Errorf("build the program: %w\n%s", err, out)
	}
	// The default options include --headless, --disable-background-networking and --disable-sync.
	allocator, release := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(chromium), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-lcd-text", true), chromedp.WSURLReadTimeout(*timeout),
		chromedp.UserDataDir(filepath.Join(dir, "profile")), chromedp.Env("TMPDIR="+dir, "TZ="+zone))...)
	defer release()
	ctx, quit := chromedp.NewContext(allocator)
	defer quit()
	if err := chromedp.Do(ctx); err != nil {
		return fmt.Errorf("start Chromium: %w", err)
	}
	browser = ctx
	m.Run()
	return nil
}

// zone is the browser's time zone. It is not UTC, so that tests notice times shown in the wrong
// zone.
const zone = "Asia/Kolkata"

// findChromium returns the path of Chromium or Chrome.
func findChromium() (string, error) {
	for _, name := range []string{"chromium", "google-chrome", "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome"} {
		if path, err := exec.LookPath(name); err == nil {
			return path, nil
		}
	}
	return exec.LookPath("chromium")
}

func skipUnlessAll(t *testing.T) {
	if !*all {
		t.Attr("runs-in", "make soak") // as long.SoakOnly does in the main module
		t.Skip("make page-test-all runs it")
	}
}

// eventually calls try until it returns nil. It fails the test after the timeout set by -patience.
func eventually(t *testing.T, try func() error) {
	t.Helper()
	tick := time.Tick(100 * time.Millisecond)
	for deadline := time.Now().Add(*timeout); ; <-tick {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
