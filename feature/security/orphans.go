package security

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// orphanLife is how long an idle session without a TTL outlasts its owner. A program may keep a session while
	// its token is replaced, so this is long.
	orphanLife = 24 * time.Hour
	// orphanCheckEvery is how often the leader looks for such sessions.
	orphanCheckEvery = 10 * time.Minute
)

// sweepSessionsLoop ends the sessions that findOrphans has listed for orphanLife, until the server stops.
// All members keep track of that time, so that an election does not restart it.
func (s *Service) sweepSessionsLoop(ctx context.Context) {
	var since map[string]time.Time
	for retry.Sleep(ctx, orphanCheckEvery) {
		since = s.SweepSessions(ctx, since, time.Now())
	}
}

// SweepSessions is one round of sweepSessionsLoop. It takes and returns the times at which sessions were first listed.
func (s *Service) SweepSessions(ctx context.Context, since map[string]time.Time, now time.Time) map[string]time.Time {
	var orphans []string
	if !s.api.ChecksTokens() || s.api.ReadTokens(ctx, false, func(v command.View) (err error) {
		orphans, err = s.findOrphans(v)
		return err
	}) != nil {
		return nil
	}
	next, ended := map[string]time.Time{}, 0
	for _, id := range orphans {
		next[id] = cmp.Or(since[id], now)
		if now.Sub(next[id]) < orphanLife || s.api.Status().State != "Leader" {
			continue
		}
		var idle bool
		if s.api.ReadTokens(ctx, true, func(v command.View) error { idle = isIdle(v, id); return nil }) == nil && idle {
			if res, err := s.api.Unguarded().Propose(ctx, &command.SessionDestroy{ID: id, Revoke: true}); err == nil && res.OK {
				ended++
			}
		}
	}
	if ended > 0 {
		s.log.Info("ended idle sessions without a TTL whose tokens are gone or have lost their rights", "sessions", ended)
	}
	return next
}

// findOrphans returns the idle sessions without a TTL whose owner has no token left that may use them.
func (s *Service) findOrphans(v command.View) (ids []string, err error) {
	var endless []command.Session
	if err := v.Sessions(func(session command.Session) bool {
		if session.Lifetime() == 0 {
			endless = append(endless, session)
		}
		return true
	}); err != nil || len(endless) == 0 {
		return nil, err
	}
	tokens, err := acl.Tokens(v)
	accessors := map[command.Owner][]string{}
	for _, t := range tokens {
		owner := command.ParseUUID(t.Accessor).Owner()
		accessors[owner] = append(accessors[owner], t.Accessor)
	}
	for _, session := range endless {
		mayUse := func(accessor string) bool {
			who, err := s.api.Tokens().ByAccessor(v, accessor)
			if err != nil {
				return !errors.Is(err, acl.ErrNotFound)
			}
			return !who.Expired(s.api.Tokens().Time()) && (who.DependsOnSite() || who.May(acl.Write, acl.Session, session.Node))
		}
		if creator := acl.CreatorOf(v, session.ID); creator != nil && isIdle(v, session.ID) &&
			!slices.ContainsFunc(accessors[creator.Accessor.Owner()], mayUse) {
			ids = append(ids, session.ID)
		}
	}
	return ids, err
}

// isIdle reports whether a session is known to neither hold nor await a lock.
func isIdle(v command.View, id string) bool {
	details, idle := v.(acl.SessionDetails)
	if !idle {
		return false
	}
	err := details.ClaimsOf(id, func(string) bool { idle = false; return false })
	return idle && err == nil
}
