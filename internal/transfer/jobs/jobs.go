// Package jobs runs sends, mirrors and comparisons in the background of a cluster.
//
// A job is two settings: what it is to do, and what came of it. Every node watches these, and asks the leader for the duty
// of each job that is to run; the holder runs it with package move, and reports once a second. Neither a report nor a
// checkpoint goes through the log.
//
// Goroutines: Run has one for each job that is to run (attend), and that has one while this node holds the duty.
package jobs

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/transfer"
)

// Node is what jobs need of the member they run in.
type Node interface {
	transfer.Node
	Claim(ctx context.Context, duty string, report []byte) (held bool, err error)
	Duties(ctx context.Context) ([]command.Duty, error)
	// AskJobs calls Manager.Answer on a member.
	AskJobs(ctx context.Context, member string, question []byte) ([]byte, error)
}

// Config is what a Manager works with.
type Config struct {
	Node Node
	Self command.Member
	// Server returns what reads and writes this cluster with the rights of an author's token.
	Server func(command.Author) *transfer.Server
	// MayRun, unless nil, says whether this node may run a job at present; writes is true if the job changes this cluster.
	MayRun func(writes bool) bool
	// Dir has the keys of credentials, and temporary files.
	Dir string
	// Dial reaches other stores, and WANRate bounds the bytes per second to and from each; 0 is no bound.
	Dial    func(ctx context.Context, address string) (net.Conn, error)
	WANRate int64
	Log     hclog.Logger
}

// Manager is the jobs as one node has to do with them.
type Manager struct {
	Config
	keys          keyring
	failedMirrors atomic.Int64

	mu   sync.Mutex
	runs []*run                     // those under way here, and the last that have ended
	wan  map[string][]*rate.Limiter // by a store's first address
}

// New returns a manager that answers at once, and runs jobs during Run.
func New(cfg Config) *Manager {
	m := &Manager{Config: cfg, wan: map[string][]*rate.Limiter{}}
	m.keys = keyring{dir: cfg.Dir, fetch: m.fetchKey}
	return m
}

// read returns the result of calling fn with a view of the node's state.
func read[T any](ctx context.Context, n Node, mode command.ReadMode, fn func(command.View) (T, error)) (result T, err error) {
	_, err = n.Read(ctx, command.ReadOptions{Mode: mode}, func(v command.View) (err error) {
		result, err = fn(v)
		return err
	})
	return result, err
}

func (m *Manager) members(ctx context.Context) ([]command.Member, error) {
	return read(ctx, m.Node, command.ReadStale, command.View.Members)
}
