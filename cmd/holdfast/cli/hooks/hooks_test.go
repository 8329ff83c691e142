package hooks

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

func TestHooks_FailureHasTheEndOfTheOutputAndNoToken(t *testing.T) {
	t.Setenv("HOLDFAST_TOKEN", "secret")
	t.Setenv("MINE", "secret")
	h := Hooks{timeout: time.Minute, check: `seq 5000; echo "[$HOLDFAST_TOKEN$MINE] $HOLDFAST_STAGED" >&2; exit 3`}
	h.Inherit("secret", io.Discard)
	got := fmt.Sprint(h.Check(t.Context(), "/new"))
	if !strings.HasPrefix(got, "--check failed (exit status 3): ") || !strings.HasSuffix(got, "5000 [] /new") || len(got) > command.MaxReportReason {
		t.Error(got)
	}
}

// newPipe creates a named pipe, and returns hooks that find it in $PIPE.
func newPipe(t *testing.T, reload string) (*Hooks, string) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	return &Hooks{timeout: time.Minute, reload: reload, env: append(os.Environ(), "PIPE="+pipe)}, pipe
}

func TestHooks_KillAllProcessesOfAnUnfinishedHook(t *testing.T) {
	h, pipe := newPipe(t, `$(command -v setsid) sh -c 'sleep 3600 >"$PIPE"' & wait`)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error)
	go func() { result <- h.Reload(ctx) }()
	f, err := os.Open(pipe)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	cancel()
	if _, err := io.ReadAll(f); err != nil || <-result == nil { // The read ends when sleep has died.
		t.Errorf("the hook has succeeded, or the read has failed: %v", err)
	}
	h.reload, h.timeout = "sleep 3600", 10*time.Millisecond
	if got := fmt.Sprint(h.Reload(t.Context())); !strings.Contains(got, "--hook-timeout") {
		t.Error(got)
	}
}

func TestHooks_DaemonSurvivesTheReload(t *testing.T) {
	h, pipe := newPipe(t, `(exec 4>"$PIPE"; echo log && echo alive >&4) &`)
	if err := h.Reload(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(pipe); string(got) != "alive\n" {
		t.Errorf("got %q and %v", got, err)
	}
}

func TestReporter_RepeatsOnlyWhatHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var down atomic.Bool
		sent := make(chan string, 100)
		r := NewReporter(t.Context(), func(_ context.Context, _ string, r command.Report) (command.ReportReceipt, error) {
			if down.Load() {
				return command.ReportReceipt{}, context.DeadlineExceeded
			}
			sent <- fmt.Sprintf("%s %d,", r.State, r.Index)
			return command.ReportReceipt{}, nil
		}, "test", true)
		defer r.Close()
		expect := func(want string) {
			t.Helper()
			synctest.Sleep(reportInterval)
			got := ""
			for len(sent) > 0 {
				got += <-sent
			}
			if got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		}
		r.Set(loop.Indexes{"a/": 1}, nil)
		expect("applied 1,applied 1,")
		r.Healthy(loop.Indexes{"a/": 2})
		expect("applied 2,")
		expect("")
		r.Busy()
		expect("applied 2,")
		down.Store(true)
		r.Set(loop.Indexes{"a/": 3}, io.EOF)
		r.Set(loop.Indexes{"a/": 4}, nil)
		expect("")
		down.Store(false)
		expect("failed 3,applied 4,")
	})
}

func TestConfirmer_HoldsAChangeBackOnlyIfRequired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, required := range []bool{false, true} {
			confirmer, began := Confirmer{Required: required}, time.Now()
			err := confirmer.Confirm(t.Context(), func(ctx context.Context) error {
				<-ctx.Done()
				return ctx.Err()
			})
			if took := time.Since(began); (err != nil) != required || (!required && took > time.Second) {
				t.Errorf("required %v: %v after %v", required, err, took)
			}
		}
	})
}

func TestReporter_CloseSilencesAWatchWithoutHidingAFailure(t *testing.T) {
	for _, c := range []struct {
		watching, losesFailures bool
		results                 []error
		want                    string
	}{
		{true, false, nil, ""},
		{true, false, []error{nil}, "applied,silent,"},
		{false, false, []error{nil}, "applied,"},
		{true, false, []error{io.EOF}, "failed,"},
		{true, false, []error{io.EOF, nil}, "failed,applied,silent,"},
		{true, true, []error{io.EOF, nil}, ""},
	} {
		got := ""
		r := NewReporter(t.Context(), func(_ context.Context, _ string, r command.Report) (command.ReportReceipt, error) {
			if c.losesFailures && r.State == command.SiteFailed {
				return command.ReportReceipt{}, context.DeadlineExceeded
			}
			got += fmt.Sprint(r.State, ",")
			return command.ReportReceipt{}, nil
		}, "test", c.watching)
		for _, result := range c.results {
			r.Set(loop.Indexes{"a/": 1}, result)
		}
		r.Close()
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
