package http

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The time, in addition to four round trips, for which a learner or an edge tries to look up a token
// at the leader. The shorter one applies while it knows no leader, and is enough for an election.
const (
	lookupWait           = 2 * time.Second
	leaderlessLookupWait = time.Second
)

// lookUpTokens implements acl.Resolver.Read. It is like ReadTokens, but a learner or an edge soon gives
// up on the leader. Being cut off or behind is normal there, and most requests need no leader. So
// does a member whose disk has failed, because it cannot catch up.
func (s *Server) lookUpTokens(ctx context.Context, newest bool, fn func(command.View) error) error {
	if !newest {
		return s.ReadTokens(ctx, false, fn)
	}
	status := s.status.Status()
	if status.State != "Learner" && status.Disk.State != command.DiskFailed {
		// The token may be the initial one of a cluster that has only just formed.
		if s.storeInitialToken != nil {
			if err := s.storeInitialToken(ctx); err != nil {
				return err
			}
		}
		return s.ReadTokens(ctx, true, fn)
	}
	wait := lookupWait
	if status.LeaderID == "" {
		wait = leaderlessLookupWait
	}
	short, cancel := context.WithTimeout(ctx, wait+4*status.RoundTrip)
	defer cancel()
	err := s.ReadTokens(short, true, fn)
	if err != nil && short.Err() != nil && ctx.Err() == nil {
		return command.ErrNoLeader.With("this node is cut off from the leader, or behind it")
	}
	return err
}

// ExpectInitialToken declares that the cluster's first token comes from the configuration, so that no forwarded
// request may create it. The server calls store before it rejects an unknown token. Call it before Serve.
func (s *Server) ExpectInitialToken(store func(context.Context) error) { s.storeInitialToken = store }
