package filescmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/consistency"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/follow"
	"github.com/holdfast-db/holdfast/feature/delivery/source"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// This file decides when a fileSync takes keys from its source, and has the leader confirm them.

const (
	// idleInterval is the time after which a watch offers unchanged keys again, for retries and the repair of local edits.
	idleInterval = 15 * time.Second
	// minPause keeps a burst of writes from causing an update for each. It is also the first pause after errAgain.
	minPause, maxPause = 100 * time.Millisecond, 2 * time.Second
)

// errAgain makes a watch offer its keys again soon, even if they do not change.
var errAgain = errors.New("the update must be repeated")

// readOnce returns a source that does not follow the keys.
func (f *fileSync) readOnce(ctx context.Context) (*source.Source, error) {
	return source.Read(ctx, f.client, f.prefixes, f.opts...)
}

// read passes one version to update, or with --watch all of them.
func (f *fileSync) read(ctx context.Context) error {
	if f.watch {
		return f.follow(ctx)
	}
	s, err := f.readOnce(ctx)
	if err != nil {
		return err
	}
	if f.reads.Rev == 0 {
		return f.step(ctx, s)
	}
	keys, err := s.Next(ctx)
	if err != nil {
		return err
	}
	v := f.take(keys)
	f.installer.allowRetry(v)
	err = f.update(v)
	if f.written && f.bypasses {
		f.reportUntested(v, errors.New("--rev has installed this version without the hooks"))
	}
	return err
}

// openSource starts to follow the keys. The channel gets a value when that fails or works again.
func (f *fileSync) openSource(ctx context.Context) (*source.Source, <-chan struct{}, error) {
	if !f.reads.Stale {
		for _, prefix := range f.prefixes {
			if err := consistency.CatchUpUnderLock(ctx, f.client, prefix); err != nil {
				return nil, nil, err
			}
		}
	}
	// After a power cut, this command may start before its node does. A slow link may take any time.
	starting, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	deadline, health := time.Now().Add(follow.StartTimeout), make(chan struct{}, 1)
	s, err := source.Follow(starting, f.client, f.prefixes, client.CacheOptions{Partial: true, Read: f.opts, OnError: func(err error) {
		if err != nil && time.Now().After(deadline) {
			giveUp(err)
		}
		wake.TrySend(health, struct{}{})
	}})
	if err != nil {
		err = cmp.Or(context.Cause(starting), err)
	}
	return s, health, err
}

// follow handles the versions of the keys until an error ends the command.
func (f *fileSync) follow(ctx context.Context) error {
	s, health, err := f.openSource(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	for backoff := (retry.Backoff{Min: minPause, Max: maxPause}); ctx.Err() == nil; {
		switch outage := s.Err(); {
		case client.IsRejected(outage):
			return outage
		case outage == nil:
			err = f.step(ctx, s)
		}
		if errors.Is(err, errAgain) {
			retry.Sleep(ctx, backoff.Next())
			continue
		} else if err != nil {
			return err
		}
		backoff.Reset()
		retry.Sleep(ctx, minPause)
		select {
		case <-s.Changed():
		case <-health:
		case <-time.After(idleInterval):
		case <-ctx.Done():
		}
	}
	return context.Cause(ctx)
}

// step makes sure that the newest keys are current enough, and updates the target.
func (f *fileSync) step(ctx context.Context, s *source.Source) error {
	keys, err := s.Next(ctx)
	if err != nil {
		return f.again(err)
	}
	v := f.take(keys)
	confirm := func(ctx context.Context) error {
		keys, err := s.Confirm(ctx)
		if err == nil {
			v = f.take(keys)
			f.confirmed = v.digest
		}
		return err
	}

	if f.installer.allowRetry(v) {
		f.confirmed = ""
	}
	// Later keys are never older than those that were written.
	if !f.written && !f.reads.Consistent && !f.installer.hasRejected(v) {
		if err := f.protectNewerFiles(v, confirm); err != nil {
			if !f.watch || ctx.Err() != nil {
				return err
			}
			f.warnings.Warn(err)
			return nil
		}
	}
	if f.needsConfirmation(v) {
		if err := f.confirmer.Confirm(ctx, confirm); err != nil {
			return f.again(err)
		}
	}
	f.confirmed = v.digest
	return f.update(v)
}

// needsConfirmation reports whether v changes existing files, and may have been rolled back since it was written.
func (f *fileSync) needsConfirmation(v version) bool {
	acceptsStale := !f.watch && (f.installer == nil || f.reads.Stale)
	if f.reads.Consistent || v.digest == f.confirmed || f.installer.hasRejected(v) || acceptsStale {
		return false
	}
	return f.written || (f.target.populated() && len(f.target.changes()) > 0)
}

// again handles a failure that may pass without a change of the keys.
func (f *fileSync) again(err error) error {
	if !f.watch {
		return err
	}
	if f.cmd.Context().Err() == nil {
		f.warnings.Warn(err)
	}
	return errAgain
}
