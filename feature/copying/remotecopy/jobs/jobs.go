// Package jobs runs sends, mirrors and comparisons as background jobs of a cluster.
//
// A job is stored as two replicated settings: its record, which describes the work, and its
// outcome. Every node watches these settings, and asks the leader for the task lease of each
// runnable job. The lease holder runs the job with package remotecopy, and reports its progress to
// the leader once a second. Progress reports do not go through the Raft log, and there are no
// checkpoints.
//
// Manager.Run starts one goroutine for each unfinished job (watchJob), which starts one more while
// this node holds the job's lease.
package jobs

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/tasklease"
)

// Node is the interface to the cluster member that a Manager runs in.
type Node interface {
	remotecopy.Node
	tasklease.Leader
	// AskMember calls a method on the given member, and returns its response.
	AskMember(ctx context.Context, member string, method uint8, question []byte) ([]byte, error)
}

// Config configures a Manager.
type Config struct {
	Node Node
	Self command.Member
	// Server returns a remotecopy.Server that accesses this cluster with the permissions of the
	// author's token.
	Server func(command.Author) *remotecopy.Server
	// MayRun, if set, reports whether this node may currently run a job. writes is true if the job
	// writes to this cluster.
	MayRun func(writes bool) bool
	// Dir is the directory for temporary files and for the keys that encrypt credentials.
	Dir string
	// Dial connects to remote stores. WANRate limits the traffic to and from each remote store, in
	// bytes per second; 0 means no limit.
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	WANRate int64
	Log     hclog.Logger
}

// Manager serves the job API on one node, and runs the jobs that are leased to that node.
type Manager struct {
	Config
	keys          keyring
	failedMirrors atomic.Int64

	mu   sync.Mutex
	runs []*run                     // active runs on this node, and the most recently finished ones
	wan  map[string][]*rate.Limiter // keyed by the store's lowest address
}

// New returns a Manager. It can serve requests immediately, but runs jobs only while Run is
// running.
func New(cfg Config) *Manager {
	m := &Manager{Config: cfg, wan: map[string][]*rate.Limiter{}}
	m.keys = keyring{dir: cfg.Dir, fetch: m.fetchKey}
	return m
}

func (m *Manager) members(ctx context.Context) ([]command.Member, error) {
	return command.ReadWith(ctx, m.Node, command.ReadStale, command.View.Members)
}
