// Package hooks connects the delivery loop to the command line and the cluster. It runs the user's commands,
// confirms a change with the leader, and sends the loop's reports.
package hooks

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/bits"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/proctree"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// A program is unhealthy while maxFailures of the last healthWindow runs of --health have failed.
	maxFailures, healthWindow = 3, 10
	// maxInterval leaves time for several health checks before a report expires.
	maxInterval = reportTTL / 3
)

// Hooks holds the user's commands and their settings. A command that is not set always succeeds.
type Hooks struct {
	check, reload, health                  string
	timeout, grace, interval, revertWithin time.Duration
	// StateDir is the value of --state-dir.
	StateDir string

	env []string
	log io.Writer
	// failures has a bit for each run of --health in the window. The lowest is set if the latest run has failed.
	failures atomic.Uint32
}

// AddHealthFlags adds --health and its settings.
func (h *Hooks) AddHealthFlags(cmd *cobra.Command) {
	set := cmd.Flags()
	set.StringVar(&h.health, "health", "", "shell `command` that tests the program; three failures in ten runs restore the last good version")
	set.DurationVar(&h.grace, "health-grace", 5*time.Second, "time that the program has to start or reload before --health runs")
	set.DurationVar(&h.interval, "health-interval", reportInterval, "time between the runs of --health, at most 10s")
	set.DurationVar(&h.revertWithin, "revert-within", time.Hour, "time after a change in which a failure of --health restores the last good version")
	set.DurationVar(&h.timeout, "hook-timeout", 30*time.Second, "time after which a hook such as --health is killed and counts as failed")
	set.StringVar(&h.StateDir, "state-dir", "",
		"`directory` for the command's state (default: $STATE_DIRECTORY, or holdfast in $XDG_STATE_HOME or ~/.local/state)")
}

// AddFileFlags adds the hooks of a command that writes files.
func (h *Hooks) AddFileFlags(cmd *cobra.Command, target string) {
	h.AddHealthFlags(cmd)
	cmd.Flags().StringVar(&h.check, "check", "", "shell `command` that must accept the new "+target+", at $HOLDFAST_STAGED, before it is installed")
	cmd.Flags().StringVar(&h.reload, "reload", "", "shell `command` to run after the "+target+" has changed; a failure restores the last good version")
}

// Validate rejects flags that are empty, out of range or without effect. hasState is set if the command has a state without hooks.
func (h *Hooks) Validate(cmd *cobra.Command, hasState bool) error {
	given := cmd.Flags().Changed
	for _, name := range []string{"check", "reload", "health", "state-dir"} {
		if given(name) && strings.TrimSpace(cmd.Flag(name).Value.String()) == "" {
			return problem.New("set a value, or remove the flag", "--%s is empty", name)
		}
	}
	switch {
	case !h.HasHealth() && (given("health-grace") || given("health-interval") || given("revert-within")):
		return problem.New("add --health, or remove the flag", "--health-grace, --health-interval and --revert-within only apply to --health")
	case !h.Any() && given("hook-timeout"):
		return problem.New("add one, or remove the flag", "--hook-timeout only applies to a hook such as --health")
	case !h.Any() && given("state-dir") && !hasState:
		return problem.New("add one, or remove the flag", "--state-dir only applies to a hook such as --health")
	case min(h.grace, h.revertWithin) < 0:
		return problem.New("use a duration such as 5s", "--health-grace and --revert-within must not be negative")
	case h.timeout <= 0:
		return problem.New("use a duration such as 30s", "--hook-timeout must be positive")
	case h.interval <= 0 || h.interval > maxInterval:
		return problem.New("use a duration such as 2s", "--health-interval must be positive and at most %v", maxInterval)
	}
	return nil
}

// Any reports whether a hook is set.
func (h *Hooks) Any() bool { return h.HasCheck() || h.reload != "" || h.HasHealth() }

// HasCheck reports whether --check is set.
func (h *Hooks) HasCheck() bool { return h.check != "" }

// HasReload reports whether --reload is set.
func (h *Hooks) HasReload() bool { return h.reload != "" }

// HasHealth reports whether --health is set.
func (h *Hooks) HasHealth() bool { return h.health != "" }

// Fingerprint returns a text that changes with the settings that decide whether a version fails.
func (h *Hooks) Fingerprint() string {
	return fmt.Sprintf("%q %q %q %v %v %v", h.check, h.reload, h.health, h.timeout, h.grace, h.interval)
}

// Inherit gives the hooks the environment of this process, without its credentials, and a log for warnings.
func (h *Hooks) Inherit(token string, log io.Writer) {
	h.log = log
	proctree.HideMemory()
	h.env = slices.DeleteFunc(os.Environ(), func(entry string) bool { return IsCredential(entry, token) })
}

// credentialVariables hold or locate the credentials of this process.
var credentialVariables = []string{
	cliutil.EnvName("token"), cliutil.EnvName("client-cert"), cliutil.EnvName("client-key"),
	cliutil.EnvName("auth-method"), cliutil.EnvName("bearer-token-file"), cliutil.EnvName("fallback-token-file"),
	"CONSUL_HTTP_TOKEN", "CONSUL_HTTP_TOKEN_FILE", "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY",
}

// IsCredential reports whether an entry of the environment holds or locates the credentials of this process.
func IsCredential(entry, token string) bool {
	name, value, _ := strings.Cut(entry, "=")
	// A script may have passed the token from a variable of its own, as in --token "$SECRET".
	return slices.Contains(credentialVariables, name) || (token != "" && cliutil.TrimWord(value) == token)
}

// Check runs --check on the file or directory at staged.
func (h *Hooks) Check(ctx context.Context, staged string) error {
	return h.run(ctx, "--check", h.check, "HOLDFAST_STAGED="+staged)
}

// Reload runs --reload.
func (h *Hooks) Reload(ctx context.Context) error { return h.run(ctx, "--reload", h.reload) }

// Verdict runs --health until it has a verdict. After a failure, one success is not enough for that. If starting is
// set, it waits first, because an early success may come from a process that still has the old version.
func (h *Hooks) Verdict(ctx context.Context, starting bool) error {
	if starting && retry.Sleep(ctx, h.grace) {
		h.failures.Store(0)
	}
	for {
		err := h.Sample(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		window := (h.failures.Load() << 1) % (1 << healthWindow)
		if err != nil {
			window |= 1
		}
		count := bits.OnesCount32(window)
		if before := h.failures.Swap(window); err != nil && window != before { // A steady outage does not fill the log.
			fmt.Fprintf(h.log, "warning: %v (%d of the last %d runs)\n", err, count, healthWindow)
		}
		switch {
		case count >= maxFailures:
			return cmp.Or(err, fmt.Errorf("--health failed in %d of its last %d runs", count, healthWindow))
		case window&0b11 == 0:
			return nil
		}
		h.Pause(ctx)
	}
}

// Sample runs --health once.
func (h *Hooks) Sample(ctx context.Context) error { return h.run(ctx, "--health", h.health) }

// Pause waits for --health-interval, and returns false if ctx ends first.
func (h *Hooks) Pause(ctx context.Context) bool { return retry.Sleep(ctx, h.interval) }

// Policy returns the policy for a loop with these hooks.
func (h *Hooks) Policy(watches bool) loop.Policy {
	return loop.Policy{Watches: watches, Reloads: h.HasReload(), Monitors: h.HasHealth(), Probation: h.revertWithin}
}
