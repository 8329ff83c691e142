package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// A voter that restarts under a new host name works even if that name leads nowhere, because it opens its connections
// itself. Two such voters cannot reach each other, though. The voter therefore reports that it is not ready until the
// name works, which pauses a rolling restart.

const (
	// newNameFile exists in the data directory until the new name has worked.
	newNameFile = ".new-name"
	// newNamePeriod is the time between attempts to connect, and the timeout of each.
	newNamePeriod = 2 * time.Second
	// negativeCacheTime is how long the other voters' resolvers may remember that the name did not exist.
	negativeCacheTime = 30 * time.Second
)

// watchNewName starts to wait for the voter's advertised name, if that is new. It must run before the node has
// announced its address.
//
// After another restart, the name only has to resolve. That releases a host that cannot connect to its own public address.
func (r *nodeRun) watchNewName() {
	self, path := r.info.self, filepath.Join(r.cfg.DataDir, newNameFile)
	if host, _, _ := net.SplitHostPort(self.RaftAddr); !r.cfg.Role.MayVote() || net.ParseIP(host) != nil {
		return
	}
	members := r.state.Members()
	changed := len(members) > 1 && slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == self.ID && m.RaftAddr != self.RaftAddr })
	if changed {
		_ = nofollow.WriteFile(path, nil, datadir.FileMode) // without it, only this run waits
	} else if _, err := os.Stat(path); err != nil {
		return
	}

	report := func(why any) {
		r.newName.Store(new(fmt.Sprintf("the other voters may not reach this node at its new address %s yet: %v", self.RaftAddr, why)))
	}
	report("it has not been tried")
	r.background.Go(func() {
		var wait time.Duration
		for err := r.dialSelf(); err != nil && (changed || errors.As(err, new(*net.DNSError))); err = r.dialSelf() {
			if wait == 0 {
				r.log.Warn("not ready until this node can connect to its new address", "address", self.RaftAddr, "error", err)
			}
			report(err)
			wait = negativeCacheTime
			if !retry.Sleep(r.ctx, newNamePeriod) {
				return
			}
		}
		report("it has only just begun to work")
		if retry.Sleep(r.ctx, wait) && r.ctx.Err() == nil {
			r.newName.Store(nil)
			_ = os.Remove(path) // the next start tries again
		}
	})
}

func (r *nodeRun) dialSelf() error {
	ctx, cancel := context.WithTimeout(r.ctx, newNamePeriod)
	defer cancel()
	conn, err := r.host.dial(ctx, r.info.self.RaftAddr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// explainNewName marks s as not ready while watchNewName waits.
func (r *nodeRun) explainNewName(s nodestatus.NodeStatus) nodestatus.NodeStatus {
	if why := r.newName.Load(); why != nil {
		s.Ready, s.NotReadyBecause = false, *why
	}
	return s
}
