// Package coretest assembles the layers of a node for tests that need no cluster. Most tests start with [Run].
package coretest

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Env returns the environment for a component that is tested without a node.
func Env(cfg core.Config) *core.Env {
	cfg.Clock, cfg.Log = virtualClock{time.Now()}, hclog.NewNullLogger()
	return core.NewEnv(cfg)
}

// virtualClock is a Clock for tests in virtual time. They must not use SystemClock, whose cached
// offset assumes real time.
type virtualClock struct{ began time.Time }

func (c virtualClock) Monotonic() time.Duration { return time.Since(c.began) }

func (virtualClock) Wall() time.Time { return time.Now() }

// Layer assembles the core layer on the parts that a test needs, with r in place of a Raft instance.
func Layer(e *core.Env, p core.Parts, r core.RaftState) *core.Layer {
	if p.Logs == nil {
		p.Logs = struct{ core.Logs }{}
	}
	l := &core.Layer{}
	l.Assemble(e, p, core.Callbacks{})
	l.Cluster.RaftState = r
	return l
}
