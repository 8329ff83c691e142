package execcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

const (
	// execRetryDelay is the time after which exec retries a failed read.
	execRetryDelay = time.Second
	// maxDebounces limits the delay that constant changes cause, as a multiple of --debounce.
	maxDebounces = 10
)

// errKeysUnavailable marks a failure to read the keys, as opposed to keys that cannot be used.
var errKeysUnavailable = errors.New("cannot read the keys")

// envSource builds the environment of a command from keys, and follows their changes.
type envSource struct {
	c           *client.Client
	flags       *execFlags
	inherited   map[string]string
	line        []string
	log         io.Writer
	warnings    follow.RetryWarner
	needsLeader bool // the client gets its token from a login, and has no fallback

	keys    *source.Source
	mirrors []consistency.MirrorStatus // for each prefix
	// counts has the number of each prefix's keys in the last environment, or 0 if it had none at the start.
	counts    []int
	countedAt uint64 // the revision of counts

	confirmer hooks.Confirmer
	// indexes and layers describe the last read.
	indexes loop.Indexes
	layers  []string
}

// change is a version of the keys, with its environment or the reason why it has none.
type change struct {
	env     []string
	indexes loop.Indexes
	layers  []string // see loop.Version.Layers
	err     error
}

// open loads the keys, and returns the first environment.
func (s *envSource) open(ctx context.Context) ([]string, error) {
	if timeout := s.flags.timeout; timeout > 0 {
		var cancel context.CancelFunc
		late := fmt.Errorf("the keys could not be read within --timeout %v", timeout)
		if s.needsLeader {
			late = fmt.Errorf("%w; a login works only while the node can reach the leader (see --fallback-token-file)", late)
		}
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, late)
		defer cancel()
	}
	if err := s.load(ctx); err != nil {
		if err == context.Cause(ctx) && !s.needsLeader { // No attempt has ended, so err names no cause.
			if _, loginErr := s.c.Secret(ctx); loginErr != nil {
				err = fmt.Errorf("%w: the login has not completed, and no node has accepted --fallback-token-file", err)
			}
		}
		return nil, err
	}
	keys, err := s.keys.Next(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errKeysUnavailable, err)
	}
	for _, view := range keys {
		if age, known := view.Age(); s.flags.maxStale > 0 && age > s.flags.maxStale {
			return nil, problem.New("check the node with holdfast status",
				"%w", command.ErrTooStale.With("%s, and --max-stale is %v", describeKeyAge(age, known), s.flags.maxStale))
		}
	}
	return s.environment(ctx, keys)
}

// load starts to follow the keys, and meanwhile asks for their mirrors.
func (s *envSource) load(ctx context.Context) (err error) {
	prefixes := s.flags.prefixes
	for _, prefix := range prefixes {
		if err := consistency.CatchUpUnderLock(ctx, s.c, prefix); err != nil {
			return err
		}
	}
	var asking sync.WaitGroup
	s.mirrors = make([]consistency.MirrorStatus, len(prefixes))
	unanswered := make([]error, len(prefixes))
	for i, prefix := range prefixes {
		asking.Go(func() { s.mirrors[i], unanswered[i] = consistency.ReadMirrorStatus(ctx, s.c, prefix) })
	}
	s.keys, err = source.Follow(ctx, s.c, prefixes, client.CacheOptions{})
	asking.Wait()
	for i, prefix := range prefixes {
		if err == nil && unanswered[i] != nil { // The source may have waited for the node to start.
			s.mirrors[i], _ = consistency.ReadMirrorStatus(ctx, s.c, prefix)
		}
		err = cmp.Or(err, s.mirrors[i].CheckFinished())
	}
	return err
}

func (s *envSource) close() { s.keys.Close() }

// environment returns the environment for the keys.
func (s *envSource) environment(ctx context.Context, keys source.Snapshot) ([]string, error) {
	records := make([]iter.Seq[command.Record], len(keys))
	s.indexes, s.layers = loop.Indexes{}, make([]string, len(keys))
	for i, prefix := range s.flags.prefixes {
		records[i] = keys[i].List("")
		s.indexes[prefix], s.layers[i] = keys[i].Meta().Index, hooks.LayerDigest(records[i])
	}
	// A command that uses Holdfast itself must get the keys of the same site.
	if site := s.c.RootSite(); site != "" && (s.flags.passToken || !s.flags.clean) {
		s.inherited[cliutil.EnvName("root-site")] = site
	}
	env, err := s.flags.environment(records, s.inherited, s.line)
	if err != nil || s.flags.allowEmpty {
		return env, err
	}
	return env, s.checkEmpty(ctx, records, keys.Index())
}

// readConfirmed returns the newest version, and skips those that the node may still be replaying.
func (s *envSource) readConfirmed(ctx context.Context) change {
	var keys source.Snapshot
	err := s.confirmer.Confirm(ctx, func(ctx context.Context) (err error) {
		keys, err = s.keys.Confirm(ctx)
		return err
	})
	if err == nil && keys == nil {
		keys, err = s.keys.Next(ctx)
	}
	if err != nil {
		return change{err: fmt.Errorf("%w: %w", errKeysUnavailable, err)}
	}
	env, err := s.environment(ctx, keys)
	return change{env, s.indexes, s.layers, err}
}

// checkEmpty guards against running the command without its keys. At the start, at least one prefix must have keys.
// A prefix that had keys at the start must not become empty, except by a rollout's rollback. A prefix that was empty
// at the start counts as optional.
func (s *envSource) checkEmpty(ctx context.Context, records []iter.Seq[command.Record], revision uint64) error {
	counts := make([]int, len(records))
	for i, prefix := range s.flags.prefixes {
		for r := range records[i] {
			if setsVariable(r, prefix) {
				counts[i]++
			}
		}
		switch {
		case s.counts == nil:
		case s.counts[i] == 0:
			counts[i] = 0 // the prefix stays optional
		case counts[i] == 0 && hooks.EndsInRollback(ctx, s.c, prefix, s.countedAt, revision):
		case counts[i] == 0:
			return problem.New("restore them, or start again with --allow-empty", "there are no keys under %q any more", prefix)
		}
	}
	if s.counts == nil && slices.Max(counts) == 0 {
		return problem.New("check --prefix, or add --allow-empty", "there are no keys under %q", cmp.Or(strings.Join(s.flags.prefixes, " or "), "/"))
	}
	s.counts, s.countedAt = counts, revision
	return nil
}

// follow sends each new version of the keys to updates, until ctx is done. A signal on again makes it confirm and
// send the newest version once more.
func (s *envSource) follow(ctx context.Context, updates chan<- change, again <-chan struct{}) {
	for retry := (<-chan time.Time)(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-s.keys.Changed():
		case <-again:
		case <-retry:
		}
		debounce(ctx, s.keys.Changed(), s.flags.debounce)

		next := s.readConfirmed(ctx)
		if next.err == nil {
			_, next.err = findCommand(s.line[0])
		}
		switch {
		case ctx.Err() != nil:
			return
		case next.err != nil:
			s.warnings.Warn(next.err)
		default:
			s.warnings.Succeeded()
		}

		unavailable := errors.Is(next.err, errKeysUnavailable)
		if !unavailable { // An outage is no failure of a version.
			select {
			case updates <- next:
			case <-ctx.Done():
			}
		}

		// Nothing else announces that the cluster or the program is back.
		retry = nil
		if unavailable || (next.err != nil && cliutil.ExitStatus(next.err) > execFailed) {
			retry = time.After(execRetryDelay)
		}
	}
}

// debounce returns when changed has been silent for the given time, but after maxDebounces times
// that at the latest.
func debounce(ctx context.Context, changed <-chan struct{}, quiet time.Duration) {
	for limit := time.After(max(maxDebounces*quiet, quiet)); ; { // The product can overflow.
		select {
		case <-changed:
			continue
		case <-time.After(quiet):
		case <-limit:
		case <-ctx.Done():
		}
		return
	}
}

func describeKeyAge(age time.Duration, known bool) string {
	if !known {
		return "the age of the keys is unknown"
	}
	return fmt.Sprintf("the keys may be %v old", age.Round(time.Millisecond))
}
