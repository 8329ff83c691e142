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
	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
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

	// caches and mirrors have an element for each prefix.
	caches  []*client.Cache
	mirrors []consistency.MirrorStatus
	// counts has the number of each prefix's keys in the last environment, or 0 if it had none at the start.
	counts    []int
	countedAt uint64 // the revision of counts
	started   bool   // the keys have been read once

	confirmer hooks.Confirmer
	// views, indexes and layers describe the last read. The views are nil if that read must be repeated.
	views   []*client.CacheView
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
	s.caches, s.mirrors = make([]*client.Cache, len(s.flags.prefixes)), make([]consistency.MirrorStatus, len(s.flags.prefixes))
	if err := s.eachPrefix(ctx, s.openPrefix); err != nil {
		if err == context.Cause(ctx) && !s.needsLeader { // No attempt has ended, so err names no cause.
			if _, loginErr := s.c.Secret(ctx); loginErr != nil {
				err = fmt.Errorf("%w: the login has not completed, and no node has accepted --fallback-token-file", err)
			}
		}
		return nil, err
	}
	if limit := s.flags.maxStale; limit > 0 {
		if age, known := s.age(); age > limit {
			return nil, problem.New("check the node with holdfast status",
				"%w", command.ErrTooStale.With("%s, and --max-stale is %v", describeKeyAge(age, known), limit))
		}
	}
	return s.read(ctx, 0)
}

// eachPrefix calls do with the position of each prefix, concurrently. It returns the error of the first prefix that has one.
func (s *envSource) eachPrefix(ctx context.Context, do func(ctx context.Context, i int) error) error {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make([]chan error, len(s.flags.prefixes))
	for i := range results {
		results[i] = make(chan error, 1)
		calls.Go(func() { results[i] <- do(ctx, i) })
	}
	for _, result := range results {
		if err := <-result; err != nil {
			return err
		}
	}
	return nil
}

// openPrefix loads the keys of one prefix, and meanwhile asks for its mirrors.
func (s *envSource) openPrefix(ctx context.Context, i int) (err error) {
	prefix := s.flags.prefixes[i]
	if err := consistency.CatchUpUnderLock(ctx, s.c, prefix); err != nil {
		return err
	}
	var asking sync.WaitGroup
	var unanswered error
	asking.Go(func() { s.mirrors[i], unanswered = consistency.ReadMirrorStatus(ctx, s.c, prefix) })
	s.caches[i], err = s.c.Cache(ctx, prefix, client.CacheOptions{})
	asking.Wait()
	if err != nil {
		return err
	}
	if unanswered != nil { // The cache may have waited for the node to start.
		s.mirrors[i], _ = consistency.ReadMirrorStatus(ctx, s.c, prefix)
	}
	return s.mirrors[i].CheckFinished()
}

func (s *envSource) close() {
	for _, cache := range s.caches {
		if cache != nil {
			cache.Close()
		}
	}
}

// read returns the environment for the current keys. All prefixes are read at the same revision, so
// the command never gets half of a transaction. That revision is not below atLeast.
func (s *envSource) read(ctx context.Context, atLeast uint64) ([]string, error) {
	views, revisions := make([]*client.CacheView, len(s.caches)), make([]uint64, len(s.caches))
	for i, cache := range s.caches {
		views[i] = cache.View()
		revisions[i] = views[i].Revision()
	}
	revision := max(slices.Max(revisions), atLeast)
	records, err := s.recordsAt(ctx, views, revision)
	if err != nil && !s.started { // A node that is cut off may be the only one that serves a prefix.
		revision = slices.Min(revisions)
		records, err = s.recordsAt(ctx, views, revision)
	}
	if err != nil {
		return nil, err
	}
	s.started, s.views, s.indexes = true, views, loop.Indexes{}
	s.layers = make([]string, len(records))
	for i, prefix := range s.flags.prefixes {
		s.indexes[prefix], s.layers[i] = revision, hooks.LayerDigest(records[i])
	}
	// A command that uses Holdfast itself must get the keys of the same site.
	if site := s.c.RootSite(); site != "" && (s.flags.passToken || !s.flags.clean) {
		s.inherited[cliutil.EnvName("root-site")] = site
	}
	env, err := s.flags.environment(records, s.inherited, s.line)
	if err != nil || s.flags.allowEmpty {
		return env, err
	}
	return env, s.checkEmpty(ctx, records, revision)
}

// readConfirmed is like read, but skips the versions that the node may still be replaying.
func (s *envSource) readConfirmed(ctx context.Context) change {
	s.views = nil
	var current uint64
	if err := s.confirmer.Confirm(ctx, func(ctx context.Context) error {
		_, meta, err := s.c.Keys(ctx, s.flags.prefixes[0], "", client.Consistent(), client.Limit(1))
		if err == nil {
			current = meta.Applied
		}
		return err
	}); err != nil {
		return change{err: fmt.Errorf("%w: %w", errKeysUnavailable, err)}
	}
	env, err := s.read(ctx, current)
	return change{env, s.indexes, s.layers, err}
}

// isOutdated reports whether the keys must be read again.
func (s *envSource) isOutdated() bool {
	for _, view := range s.views {
		select {
		case <-view.Changed():
			return true
		default:
		}
	}
	return s.views == nil
}

// recordsAt returns the records of each prefix at a revision. It uses the views that have that revision.
func (s *envSource) recordsAt(ctx context.Context, views []*client.CacheView, revision uint64) ([]iter.Seq[command.Record], error) {
	records := make([]iter.Seq[command.Record], len(views))
	return records, s.eachPrefix(ctx, func(ctx context.Context, i int) error {
		records[i] = views[i].List("")
		if views[i].Revision() == revision {
			return nil
		}
		listed, meta, err := s.c.List(ctx, s.flags.prefixes[i], client.AtRevision(revision, 0))
		if err == nil && meta.Filtered {
			err = command.ErrForbidden
		}
		if err != nil {
			return fmt.Errorf("%w: %w", errKeysUnavailable, err)
		}
		records[i] = slices.Values(listed)
		return nil
	})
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
	changed := make(chan struct{}, 1)
	for _, cache := range s.caches {
		go func() {
			// The first report covers the changes since the last read.
			for view, err := cache.View(), error(nil); err == nil; view, err = cache.Wait(ctx, view) {
				wake.TrySend(changed, struct{}{})
			}
		}()
	}

	for {
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
			s.views = nil
		}
		debounce(ctx, changed, s.flags.debounce)
		if !s.isOutdated() {
			continue
		}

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
		if unavailable || (next.err != nil && cliutil.ExitStatus(next.err) > execFailed) {
			s.views = nil
			retry.Sleep(ctx, execRetryDelay)
			wake.TrySend(changed, struct{}{})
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

// age returns the age of the oldest cache.
func (s *envSource) age() (oldest time.Duration, known bool) {
	known = true
	for _, cache := range s.caches {
		age, ok := cache.Age()
		oldest, known = max(oldest, age), known && ok
	}
	return oldest, known
}

func describeKeyAge(age time.Duration, known bool) string {
	if !known {
		return "the age of the keys is unknown"
	}
	return fmt.Sprintf("the keys may be %v old", age.Round(time.Millisecond))
}
